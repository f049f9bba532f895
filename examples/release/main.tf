# Builds a package from an uploaded file, and deploys the package. `make demo` applies this
# configuration while hosts fail. It needs no provider plugin.

variable "release" {
  type    = number
  default = 1
}

resource "terraform_data" "build" {
  triggers_replace = filesha256("source.txt")

  provisioner "local-exec" {
    command = "tr a-z A-Z <source.txt >package.txt"
  }
}

resource "terraform_data" "deploy" {
  triggers_replace = var.release
  depends_on       = [terraform_data.build]

  provisioner "local-exec" {
    command = "echo deploying release ${var.release}; sleep 4; cat package.txt"
  }
}

# Builds and deploys a release, without any provider plugin. `make demo` applies this configuration
# while a host fails. To try it, run: anneal apply examples/release

variable "release" {
  type    = number
  default = 1
}

variable "banner" {
  type    = string
  default = "Welcome"
}

variable "directory" {
  description = "Where the release is deployed. A build waits while the file `pause` exists there."
  type        = string
  default     = "site"
}

resource "terraform_data" "build" {
  triggers_replace = var.release

  provisioner "local-exec" {
    quiet       = true
    environment = { DIRECTORY = var.directory }
    command     = <<-EOT
      echo "release ${var.release}" >package.txt
      while [ -e "$DIRECTORY/pause" ]; do sleep 0.1; done
    EOT
  }
}

resource "terraform_data" "deploy" {
  triggers_replace = "${var.directory}/release-${var.release}.txt"
  depends_on       = [terraform_data.build]

  provisioner "local-exec" {
    quiet       = true
    environment = { FILE = self.triggers_replace }
    command     = "install -D -m 644 package.txt \"$FILE\""
  }

  provisioner "local-exec" {
    when        = destroy
    quiet       = true
    environment = { FILE = self.triggers_replace }
    command     = "rm -f \"$FILE\""
  }
}

resource "terraform_data" "banner" {
  input = var.banner
}

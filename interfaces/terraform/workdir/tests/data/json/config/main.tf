variable "size" {
  type        = number
  description = "Given as text, and shown unconverted."

  validation {
    condition     = var.size > 0
    error_message = "The size must be positive."
  }
}

variable "settings" {
  type      = object({ token = string, port = optional(number, 80) })
  default   = { token = "<secret>" }
  sensitive = true
}

resource "terraform_data" "created" {
  count = var.size
  input = { big = 18446744073709551617, list = [count.index, var.settings.token, timestamp()] }

  provisioner "local-exec" {
    command = "echo ${self.id}"
  }
}

resource "terraform_data" "updated" {
  input      = module.net["eu/west"].zone
  depends_on = [terraform_data.renamed]
}

resource "terraform_data" "replaced" {
  triggers_replace = "new"

  lifecycle {
    postcondition {
      condition     = self.id != ""
      error_message = "The id is empty."
    }
  }
}

resource "terraform_data" "renamed" {}

moved {
  from = terraform_data.original
  to   = terraform_data.renamed
}

module "net" {
  source   = "./net"
  for_each = { "eu/west" = 1 }
  zone     = each.key
}

check "size" {
  assert {
    condition     = var.size > 2
    error_message = "The size is small."
  }
}

output "known" {
  value = module.net["eu/west"]
}

output "partly_unknown" {
  value = { ids = terraform_data.created[*].id, size = var.size }
}

output "unknown" {
  value = terraform_data.replaced.id
}

output "secret" {
  value     = var.settings.port
  sensitive = true
}

terraform {
  required_providers {
    random = { source = "hashicorp/random" }
  }
}

variable "settings" {
  type = object({
    replicas = optional(number, 1)
    ports    = optional(set(string), [])
    limits   = optional(object({ memory = optional(number, 0.5) }), {})
  })
  default = {}

  validation {
    condition     = var.settings.replicas < 5
    error_message = "At most four replicas are supported."
  }
}

variable "owner" {
  type     = string
  default  = "platform"
  nullable = false
}

data "local_file" "source" {
  filename = "${path.module}/main.tf"
}

resource "random_id" "replica" {
  count       = var.settings.replicas
  byte_length = 4
  keepers = {
    owner    = var.owner
    settings = jsonencode(var.settings)
    source   = data.local_file.source.content_md5
  }
}

output "ids" {
  value = random_id.replica[*].hex
}

output "owner" {
  value = var.owner
}

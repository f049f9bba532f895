terraform {
  required_providers {
    random = { source = "registry.terraform.io/hashicorp/random" }
  }
}

variable "names" {
  type    = set(string)
  default = ["a"]
}

variable "public" {
  type    = bool
  default = false
}

resource "random_id" "server" {
  for_each    = var.names
  prefix      = "${terraform.workspace}-"
  byte_length = 4
}

resource "terraform_data" "firewall" {
  input = { public = var.public }
}

output "names" {
  value = sort(var.names)
}

output "ids" {
  value     = { for name, server in random_id.server : name => server.hex }
  sensitive = true
}

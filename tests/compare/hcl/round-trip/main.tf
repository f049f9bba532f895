provider "aws" {
  region = "us-east-1"
}

variable "zones" {
  type    = map(number)
  default = { a = 1, b = 2 }
}

resource "random_password" "token" {
  length = 12
}

module "network" {
  source = "./network"
  zones  = var.zones
}

resource "terraform_data" "settings" {
  input = tomap({ subnets = join(",", module.network.subnet_ids), token = random_password.token.result })
}

output "subnet_ids" {
  value = module.network.subnet_ids
}

output "token" {
  value     = random_password.token.result
  sensitive = true
}

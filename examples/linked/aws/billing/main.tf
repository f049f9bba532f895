terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

provider "aws" {
  region = "us-east-1"
}

data "terraform_remote_state" "network" {
  backend = "anneal"
  config  = { stack = "network" }
}

# A new subnet replaces this interface, and so changes the address.
resource "aws_network_interface" "database" {
  subnet_id = data.terraform_remote_state.network.outputs.subnet
}

output "address" {
  value = aws_network_interface.database.private_ip
}

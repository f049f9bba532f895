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

# A new range only updates this setting, and leaves the output as it is.
resource "aws_ssm_parameter" "trusted_range" {
  name           = "/shop/trusted-range"
  type           = "String"
  insecure_value = data.terraform_remote_state.network.outputs.cidr
}

output "address" {
  value = "192.0.2.10"
}

provider "aws" {
  region = "us-east-1"
}

variable "day" { default = 1 }

resource "aws_vpc" "main" { cidr_block = "10.0.0.0/16" }

module "sg" {
  source  = "terraform-aws-modules/security-group/aws"
  version = "5.3.1"

  name                    = "web"
  description             = "day ${var.day}"
  vpc_id                  = aws_vpc.main.id
  ingress_cidr_blocks     = ["10.0.0.0/16"]
  ingress_rules           = var.day == 1 ? ["https-443-tcp", "ssh-tcp"] : ["https-443-tcp"]
  egress_rules            = ["https-443-tcp"]
  egress_ipv6_cidr_blocks = []
}

output "id" { value = module.sg.security_group_id }

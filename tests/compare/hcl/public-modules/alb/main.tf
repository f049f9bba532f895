provider "aws" {
  region = "us-east-1"
}

variable "day" { default = 1 }

resource "aws_vpc" "main" { cidr_block = "10.0.0.0/16" }

resource "aws_subnet" "a" {
  for_each          = { a = 1, b = 2 }
  vpc_id            = aws_vpc.main.id
  availability_zone = "us-east-1${each.key}"
  cidr_block        = cidrsubnet(aws_vpc.main.cidr_block, 8, each.value)
}

module "alb" {
  source  = "terraform-aws-modules/alb/aws"
  version = "10.5.0"

  name                         = "web"
  vpc_id                       = aws_vpc.main.id
  subnets                      = [for s in aws_subnet.a : s.id]
  enable_deletion_protection   = false
  security_group_ingress_rules = { http = { from_port = 80, to_port = 80, cidr_ipv4 = "10.0.0.0/16" } }
  listeners                    = { http = { port = 80, protocol = "HTTP", forward = { target_group_key = "app" } } }
  target_groups                = { app = { name_prefix = "app", protocol = "HTTP", port = 8080, target_type = "ip", create_attachment = false, tags = { Day = var.day } } }
}

output "dns" { value = module.alb.dns_name }
output "groups" { value = { for name, group in module.alb.target_groups : name => group.arn } }

provider "aws" {
  region = "us-east-1"
}

variable "day" { default = 1 }

data "aws_availability_zones" "all" {}

module "vpc" {
  source  = "terraform-aws-modules/vpc/aws"
  version = "6.6.0"

  name                       = "demo"
  cidr                       = "10.0.0.0/16"
  azs                        = slice(data.aws_availability_zones.all.names, 0, 2)
  public_subnets             = var.day == 1 ? ["10.0.1.0/24", "10.0.2.0/24"] : ["10.0.1.0/24"]
  private_subnets            = var.day == 1 ? ["10.0.11.0/24"] : ["10.0.21.0/24", "10.0.12.0/24"]
  enable_nat_gateway         = true
  single_nat_gateway         = true
  manage_default_network_acl = false
  vpc_tags                   = { Day = var.day }
}

output "vpc_id" { value = module.vpc.vpc_id }
output "private" { value = module.vpc.private_subnets }
output "cidrs" { value = module.vpc.private_subnets_cidr_blocks }
output "subnets" { value = module.vpc.public_subnet_objects }

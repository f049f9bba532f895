# The configuration that beside.py applies. Each environment has 50 objects.

terraform {
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 5.0"
    }
  }
}

provider "aws" {
  region = "us-east-1"

  default_tags {
    tags = { Project = "beside" }
  }
}

variable "environments" {
  type    = number
  default = 4
}

data "aws_availability_zones" "available" {
  state = "available"
}

data "aws_caller_identity" "current" {}

locals {
  services = { api = 8080, auth = 8443, billing = 9000, search = 9200, web = 80 }

  environments = {
    for index in range(var.environments) : (index == 0 ? "production" : "test${index}") => {
      cidr     = "10.${index}.0.0/16"
      releases = index == 0 ? { api = "release-0" } : {}
    }
  }
}

module "environment" {
  source   = "./environment"
  for_each = local.environments

  name     = each.key
  cidr     = each.value.cidr
  releases = each.value.releases
  services = local.services
  zones    = slice(data.aws_availability_zones.available.names, 0, 3)
  account  = data.aws_caller_identity.current.account_id
}

output "vpc_ids" {
  value = { for name, environment in module.environment : name => environment.vpc_id }
}

# The first of four linked stacks: `billing` and `shop` read its outputs, and `dns` reads theirs.
# Apply the directories in that order on a cluster, and then run
# `anneal plan network -var cidr=10.2.0.0/16 --downstream`.

terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

provider "aws" {
  region = "us-east-1"
}

variable "cidr" {
  default = "10.1.0.0/16"
}

resource "aws_vpc" "main" {
  cidr_block = var.cidr
}

resource "aws_subnet" "private" {
  vpc_id     = aws_vpc.main.id
  cidr_block = cidrsubnet(var.cidr, 8, 1)
}

output "subnet" {
  value = aws_subnet.private.id
}

output "cidr" {
  value = var.cidr
}

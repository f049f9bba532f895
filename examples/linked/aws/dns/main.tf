terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

provider "aws" {
  region = "us-east-1"
}

data "terraform_remote_state" "billing" {
  backend = "anneal"
  config  = { stack = "billing" }
}

data "terraform_remote_state" "shop" {
  backend = "anneal"
  config  = { stack = "shop" }
}

resource "aws_route53_zone" "main" {
  name = "example.com"
}

resource "aws_route53_record" "application" {
  for_each = {
    billing = data.terraform_remote_state.billing.outputs.address
    shop    = data.terraform_remote_state.shop.outputs.address
  }

  zone_id = aws_route53_zone.main.zone_id
  name    = "${each.key}.example.com"
  type    = "A"
  ttl     = 60
  records = [each.value]
}

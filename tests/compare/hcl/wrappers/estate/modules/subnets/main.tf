variable "environment" {
  type = string
}

variable "vpc_id" {
  type = string
}

variable "zones" {
  type = map(number)
}

module "tags" {
  source      = "../tags"
  environment = var.environment
}

resource "aws_subnet" "zone" {
  for_each   = var.zones
  vpc_id     = var.vpc_id
  cidr_block = cidrsubnet("10.0.0.0/16", 8, each.value)
  tags       = module.tags.tags
}

output "ids" {
  value = { for zone, subnet in aws_subnet.zone : zone => subnet.id }
}

variable "zones" {
  type = map(number)
}

resource "aws_vpc" "main" {
  cidr_block = "10.0.0.0/16"
  tags       = { Zones = join("", keys(var.zones)) }
}

resource "aws_subnet" "zone" {
  for_each          = var.zones
  vpc_id            = aws_vpc.main.id
  availability_zone = "us-east-1${each.key}"
  cidr_block        = cidrsubnet(aws_vpc.main.cidr_block, 8, each.value)
}

output "subnet_ids" {
  value = toset([for subnet in aws_subnet.zone : subnet.id])
}

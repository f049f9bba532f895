variable "environment" {
  type = string
}

variable "subnet_ids" {
  type = map(string)
}

module "tags" {
  source      = "../tags"
  environment = var.environment
}

resource "aws_network_interface" "app" {
  for_each  = var.subnet_ids
  subnet_id = each.value
  tags      = module.tags.tags
}

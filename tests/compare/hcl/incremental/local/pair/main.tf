variable "left" {}
variable "right" {}

locals {
  sides = { left = var.left, right = var.right }
}

resource "terraform_data" "side" {
  for_each = local.sides
  input    = each.value
}

module "inner" {
  source = "../leaf"
  value  = terraform_data.side["left"].output
}

resource "terraform_data" "join" {
  input            = module.inner.id
  triggers_replace = "first"
}

output "id" {
  value = terraform_data.join.id
}

output "value" {
  value = [terraform_data.side["left"].output, module.inner.value]
}

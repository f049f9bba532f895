variable "endpoint" {}
variable "outage" {}

variable "secret" {
  sensitive = true
}

variable "stage" {
  default = "prod"
}

provider "rehearsal" {
  endpoint = var.endpoint
}

locals {
  sizes  = { api = 2, "web/ui" = 1, jobs = 3 }
  domain = "example"
}

data "rehearsal_thing" "outside" {
  name = "outside"
}

resource "terraform_data" "gate" {
  count = 2
  input = "open"
}

resource "terraform_data" "base" {
  input            = local.domain
  triggers_replace = 1
}

module "label" {
  source     = "./terraform-null-label"
  namespace  = "acme"
  stage      = var.stage
  attributes = ["blue"]
  tags       = { team = "core" }
}

module "subnets" {
  source          = "./terraform-cidr-subnets"
  count           = 2
  base_cidr_block = cidrsubnet("10.0.0.0/8", 4, count.index)
  networks        = [for name, size in local.sizes : { name = name, new_bits = size + 2 }]
}

module "service" {
  source   = "./service"
  for_each = local.sizes
  name     = each.key
  size     = each.value
  context  = module.label.context
  network  = module.subnets[0].network_cidr_blocks[each.key]
  outage   = var.outage
}

module "user" {
  source   = "./leaf"
  for_each = module.service
  value    = each.value.id
}

module "secret" {
  source = "./leaf"
  value  = [var.secret, data.rehearsal_thing.outside.value]
}

module "ordered" {
  source     = "./pair"
  count      = 3
  left       = count.index == 1 ? "one" : terraform_data.base.output
  right      = module.secret.id
  depends_on = [terraform_data.gate]
}

module "chained" {
  source = "./pair"
  left   = module.ordered[0].id
  right  = module.label.probe
}

resource "terraform_data" "collector" {
  input      = [module.chained.id, module.subnets[1].probe]
  depends_on = [module.user]
}

output "ids" {
  value = { for name, service in module.service : name => service.id }
}

output "values" {
  value = module.ordered[*].value
}

output "summary" {
  value = "${module.label.id}:${module.chained.id}:${length(module.user)}"
}

output "secret" {
  value     = module.secret.value
  sensitive = true
}

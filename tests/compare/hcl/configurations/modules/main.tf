# Uses module instances, provider aliases, and data sources that wait for the apply.

provider "random" {
  alias = "other"
}

resource "null_resource" "network" {}

module "service" {
  source     = "./service"
  for_each   = { "web/eu" = { ports = [80, 443] }, "say \"hi\"" = { replicas = "2" } }
  providers  = { random = random.other }
  depends_on = [null_resource.network]
  settings   = each.value
  owner      = null
}

module "worker" {
  source   = "./service"
  count    = 2
  settings = { replicas = count.index }
  owner    = sensitive(module.service["web/eu"].owner)
}

module "disabled" {
  source = "./service"
  count  = 0
}

output "services" {
  value = module.service
}

output "workers" {
  value = flatten(module.worker[*].ids)
}

output "disabled" {
  value = try(module.disabled[0].ids, null)
}

variable "name" {
  type = string
}

variable "cidr" {
  type = string
}

variable "zones" {
  type = list(string)
}

variable "account" {
  type = string
}

variable "services" {
  description = "The port of each service."
  type        = map(number)
}

variable "releases" {
  description = "The services that are pinned to a release."
  type        = map(string)
}

module "network" {
  source = "./network"

  name  = var.name
  cidr  = var.cidr
  zones = var.zones
}

module "service" {
  source   = "./service"
  for_each = var.services

  name    = "${var.name}-${each.key}"
  port    = each.value
  vpc_id  = module.network.vpc_id
  clients = { vpc = var.cidr, office = "192.0.2.0/24" }

  settings = {
    account = var.account
    release = lookup(var.releases, each.key, "latest")
    subnets = join(",", module.network.private_subnet_ids)
  }
}

output "vpc_id" {
  value = module.network.vpc_id
}

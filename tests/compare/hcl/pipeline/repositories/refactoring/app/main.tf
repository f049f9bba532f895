locals {
  color = "blue"
}

module "web" {
  source    = "acme/service/kubernetes"
  version   = "1.0.0"
  namespace = var.namespace
}

resource "kubernetes_config_map_v1" "queue" {
  for_each = toset(["orders", "invoices"])
  metadata {
    name      = each.key
    namespace = var.namespace
  }
  data = { color = local.color }
}

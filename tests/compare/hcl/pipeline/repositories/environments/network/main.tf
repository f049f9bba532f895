variable "cidr" {
  default = "10.1.0.0/16"
}

resource "kubernetes_config_map_v1" "network" {
  metadata {
    name      = "network"
    namespace = var.namespace
  }
  data = { cidr = var.cidr }
}

output "cidr" {
  value = kubernetes_config_map_v1.network.data.cidr
}

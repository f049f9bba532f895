variable "release" {
  default = "latest"
}

resource "kubernetes_config_map_v1" "release" {
  metadata {
    name      = "release"
    namespace = var.namespace
  }
  data = { release = var.release }
}

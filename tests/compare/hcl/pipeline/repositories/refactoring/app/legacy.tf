resource "kubernetes_config_map_v1" "legacy" {
  metadata {
    name      = "legacy"
    namespace = var.namespace
  }
  data = { owner = "another team" }
}

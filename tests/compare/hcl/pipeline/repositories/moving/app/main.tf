variable "release" {
  default = "1"
}

resource "kubernetes_config_map_v1" "release" {
  metadata {
    name      = "release"
    namespace = var.namespace
  }
  data = { release = var.release }
}

resource "kubernetes_secret_v1" "database" {
  metadata {
    name      = "database"
    namespace = var.namespace
  }
  data = { password = "correct horse battery staple" }
}

output "release" {
  value = kubernetes_config_map_v1.release.data.release
}

resource "kubernetes_deployment_v1" "app" {
  metadata {
    name      = "app"
    namespace = var.namespace
  }
  spec {
    selector {
      match_labels = { app = "app" }
    }
    template {
      metadata {
        labels = { app = "app" }
      }
      spec {
        container {
          name  = "app"
          image = "app:1"
        }
      }
    }
  }
}

resource "kubernetes_config_map_v1" "release" {
  metadata {
    name      = "release"
    namespace = var.namespace
  }
  data = { account = var.namespace }

  depends_on = [kubernetes_deployment_v1.app]
}

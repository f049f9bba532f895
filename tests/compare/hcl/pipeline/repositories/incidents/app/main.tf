variable "release" {}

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
          image = "app:${var.release}"
        }
      }
    }
  }
}

resource "kubernetes_secret_v1" "release" {
  metadata {
    name      = "release"
    namespace = var.namespace
  }
  data = { release = var.release }

  depends_on = [kubernetes_deployment_v1.app]
}

output "release" {
  value = var.release
}

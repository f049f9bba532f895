provider "kubernetes" {
  host                   = var.host
  cluster_ca_certificate = var.certificate
  token                  = var.token
}

resource "kubernetes_config_map" "settings" {
  metadata {
    name      = "settings"
    namespace = var.namespace
  }
  data = { tier = "small" }
}

resource "kubernetes_deployment_v1" "shop" {
  # The cluster has no controllers.
  wait_for_rollout = false

  metadata {
    name      = "shop"
    namespace = var.namespace
  }
  spec {
    selector {
      match_labels = { app = "shop" }
    }
    template {
      metadata {
        labels = { app = "shop" }
      }
      spec {
        container {
          name  = "shop"
          image = "example.invalid/shop:1"
          env_from {
            config_map_ref {
              name = kubernetes_config_map.settings.metadata[0].name
            }
          }
        }
      }
    }
  }
}

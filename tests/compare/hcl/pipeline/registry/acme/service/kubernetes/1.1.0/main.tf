terraform {
  required_providers {
    kubernetes = { source = "registry.terraform.io/hashicorp/kubernetes" }
  }
}

variable "namespace" {}

resource "kubernetes_config_map_v1" "this" {
  metadata {
    name      = "web"
    namespace = var.namespace
  }
  data = { port = 8080 }
}

resource "kubernetes_config_map_v1" "probes" {
  metadata {
    name      = "web-probes"
    namespace = var.namespace
  }
  data = { path = "/health" }
}

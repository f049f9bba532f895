# No lookup can prove that one of these creates has made its object.

resource "kubernetes_config_map_v1" "generated" {
  metadata {
    generate_name = "generated-"
    namespace     = var.namespace
  }
}

resource "kubernetes_config_map_v1" "namesake" {
  metadata {
    name      = "existing"
    namespace = var.namespace
  }
  data = { owner = "stack" }
}

# The lookups before these two creates fail. The service account's lookup uses a stub.
resource "kubernetes_config_map_v1" "unreadable" {
  metadata {
    name      = "unreadable"
    namespace = var.namespace
  }
}

resource "kubernetes_service_account_v1" "unreadable" {
  metadata {
    name      = "unreadable"
    namespace = var.namespace
  }
}

resource "kubernetes_labels" "patch" {
  api_version = "v1"
  kind        = "ConfigMap"
  metadata {
    name      = "existing"
    namespace = var.namespace
  }
  labels = { tier = "small" }
}

resource "kubernetes_config_map_v1_data" "patch" {
  field_manager = "data"
  metadata {
    name      = "existing"
    namespace = var.namespace
  }
  data = { added = "yes" }
}

resource "kubernetes_default_service_account_v1" "patch" {
  metadata {
    namespace = var.namespace
  }
}

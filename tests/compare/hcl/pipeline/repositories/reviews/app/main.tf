variable "workers" {
  type = number
}

variable "password" {
  default   = "postgres"
  sensitive = true
}

resource "random_password" "session" {
  length = 24
}

resource "kubernetes_config_map_v1" "settings" {
  metadata {
    name      = "settings"
    namespace = var.namespace
  }
  data = { workers = var.workers, secret = kubernetes_secret_v1.database.metadata[0].name }
}

resource "kubernetes_config_map_v1" "features" {
  metadata {
    name      = "features"
    namespace = var.namespace
  }
  data = { search = "on" }
}

resource "kubernetes_secret_v1" "database" {
  metadata {
    name      = "postgres-admin"
    namespace = var.namespace
  }
  data = { password = var.password, session_key_length = length(random_password.session.result) }
}

output "secret_name" {
  value = kubernetes_secret_v1.database.metadata[0].name
}

output "ports" {
  value = { http = 80, metrics = [9090, 9091] }
}

output "workers" {
  value = kubernetes_config_map_v1.settings.data.workers
}

output "password" {
  value     = var.password
  sensitive = true
}

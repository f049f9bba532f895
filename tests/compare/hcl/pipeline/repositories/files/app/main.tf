resource "kubernetes_config_map_v1" "settings" {
  metadata {
    name      = "settings"
    namespace = var.namespace
  }
  data = { "nginx.conf" = templatefile("${path.module}/../templates/nginx.conf.tftpl", { port = 8080 }) }
}

resource "local_file" "connect" {
  filename        = "${path.module}/generated/connect.sh"
  content         = "kubectl get configmap ${kubernetes_config_map_v1.settings.id}\n"
  file_permission = "0755"
}

resource "local_sensitive_file" "password" {
  filename        = "${path.module}/../generated/password"
  content         = "correct horse battery staple"
  file_permission = "0600"
}

data "archive_file" "function" {
  type        = "zip"
  source_dir  = "${path.module}/src"
  output_path = "${path.module}/function.zip"
}

resource "kubernetes_config_map_v1" "function" {
  metadata {
    name      = "function"
    namespace = var.namespace
  }
  binary_data = { "function.zip" = filebase64(data.archive_file.function.output_path) }
}

output "digest" {
  value = data.archive_file.function.output_sha256
}

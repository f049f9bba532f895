resource "terraform_data" "build" {
  triggers_replace = { for name in fileset("${path.module}/src", "*") : name => filesha256("${path.module}/src/${name}") }

  provisioner "local-exec" {
    command = "sh build.sh build"
  }
}

data "archive_file" "site" {
  type        = "zip"
  source_dir  = "${path.module}/build"
  output_path = "${path.module}/site.zip"
  depends_on  = [terraform_data.build]
}

resource "kubernetes_config_map_v1" "site" {
  metadata {
    name      = "site"
    namespace = var.namespace
  }
  data = { digest = data.archive_file.site.output_sha256 }
}

data "terraform_remote_state" "network" {
  backend = "s3"
  config  = { bucket = "states", key = "environments/network", use_path_style = true }
}

resource "kubernetes_config_map_v1" "app" {
  metadata {
    name      = "app-${terraform.workspace}"
    namespace = var.namespace
  }
  data = { subnet = cidrsubnet(data.terraform_remote_state.network.outputs.cidr, 8, 1) }
}

output "subnet" {
  value = kubernetes_config_map_v1.app.data.subnet
}

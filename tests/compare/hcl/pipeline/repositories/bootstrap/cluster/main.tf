variable "host" {}
variable "authority" {}

# Like a new cluster's endpoint, `output` is unknown until the apply.
resource "terraform_data" "cluster" {
  input = { host = var.host, authority = var.authority }
}

provider "kubernetes" {
  host                   = terraform_data.cluster.output.host
  cluster_ca_certificate = terraform_data.cluster.output.authority
}

resource "kubernetes_namespace_v1" "system" {
  metadata { name = "${var.namespace}-system" }
}

resource "kubernetes_config_map_v1" "settings" {
  metadata {
    name      = "settings"
    namespace = kubernetes_namespace_v1.system.id
  }
  data = { tier = "test" }
}

variable "tier" { default = "small" }

provider "helm" {
  kubernetes = {
    host                   = var.host
    cluster_ca_certificate = var.certificate
    token                  = var.token
  }
  experiments = { manifest = false }
}

resource "helm_release" "shop" {
  name      = "shop"
  namespace = var.namespace
  chart     = "${path.module}/chart"
  values    = [yamlencode({ tier = var.tier })]
  atomic    = false
}

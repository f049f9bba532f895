terraform {
  backend "s3" {
    bucket         = "states"
    key            = "files/hooks"
    use_lockfile   = true
    use_path_style = true
  }
  required_providers {
    external   = { source = "registry.terraform.io/hashicorp/external" }
    kubernetes = { source = "registry.terraform.io/hashicorp/kubernetes" }
  }
}

variable "namespace" {}

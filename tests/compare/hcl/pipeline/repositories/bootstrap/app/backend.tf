terraform {
  backend "s3" {
    bucket         = "states"
    key            = "bootstrap/app"
    use_lockfile   = true
    use_path_style = true
  }
  required_providers {
    kubernetes = { source = "registry.terraform.io/hashicorp/kubernetes" }
  }
}

variable "namespace" {}

terraform {
  backend "s3" {
    bucket         = "states"
    key            = "files/function"
    use_lockfile   = true
    use_path_style = true
  }
  required_providers {
    archive    = { source = "registry.terraform.io/hashicorp/archive" }
    kubernetes = { source = "registry.terraform.io/hashicorp/kubernetes" }
  }
}

variable "namespace" {}

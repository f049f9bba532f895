terraform {
  backend "s3" {
    bucket         = "states"
    key            = "files/app"
    use_lockfile   = true
    use_path_style = true
  }
  required_providers {
    kubernetes = { source = "registry.terraform.io/hashicorp/kubernetes" }
    local      = { source = "registry.terraform.io/hashicorp/local" }
  }
}

variable "namespace" {}

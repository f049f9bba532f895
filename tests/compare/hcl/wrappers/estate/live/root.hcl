remote_state {
  backend = "s3"
  generate = {
    path      = "backend.tf"
    if_exists = "overwrite"
  }
  config = {
    bucket         = "states"
    key            = "${path_relative_to_include()}/tofu.tfstate"
    region         = "us-east-1"
    use_lockfile   = true
    use_path_style = true
  }
}

generate "provider" {
  path      = "provider.tf"
  if_exists = "overwrite"
  contents  = <<-EOT
    terraform {
      required_providers {
        aws = { source = "registry.terraform.io/hashicorp/aws" }
      }
    }

    provider "aws" {
      region = "us-east-1"
    }
  EOT
}

terraform {
  source = "${get_parent_terragrunt_dir()}/../modules//${basename(path_relative_to_include())}"
}

inputs = {
  environment = dirname(path_relative_to_include())
}

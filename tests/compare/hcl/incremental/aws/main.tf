variable "secret" {
  sensitive = true
}

provider "aws" {
  s3_use_path_style = true
}

locals {
  settings = { color = "blue", size = "small", tier = "gold" }
}

module "label" {
  source    = "./terraform-null-label"
  namespace = "acme"
  name      = "app"
  tags      = { team = "core" }
}

module "bucket" {
  source                                = "./terraform-aws-s3-bucket"
  count                                 = 2
  bucket                                = "${module.label.id}-${count.index}"
  force_destroy                         = true
  versioning                            = { enabled = true }
  attach_deny_insecure_transport_policy = false
}

module "setting" {
  source   = "./terraform-aws-ssm-parameter"
  for_each = local.settings
  name     = "/${module.label.id}/${each.key}"
  value    = each.value
}

module "location" {
  source     = "./terraform-aws-ssm-parameter"
  name       = "/${module.label.id}/bucket"
  value      = "s3://${module.bucket[0].s3_bucket_id}"
  depends_on = [module.setting]
}

output "arns" {
  value = { for name, setting in module.setting : name => setting.ssm_parameter_arn }
}

output "buckets" {
  value = module.bucket[*].s3_bucket_arn
}

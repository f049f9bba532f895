provider "aws" {
  region            = "us-east-1"
  s3_use_path_style = true
}

variable "day" { default = 1 }

module "bucket" {
  source  = "terraform-aws-modules/s3-bucket/aws"
  version = "5.15.4"

  bucket                                = "round-trip"
  force_destroy                         = true
  versioning                            = { enabled = true }
  attach_deny_insecure_transport_policy = true
  attach_require_latest_tls_policy      = var.day == 2
  control_object_ownership              = var.day == 2
}

output "arn" { value = module.bucket.s3_bucket_arn }

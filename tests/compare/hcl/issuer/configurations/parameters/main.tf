variable "release" { default = "first" }

provider "aws" {
  region = "us-east-1"
}

data "aws_caller_identity" "current" {}

resource "aws_ssm_parameter" "release" {
  name           = "/release"
  type           = "String"
  insecure_value = "${var.release} in ${data.aws_caller_identity.current.account_id}"
}

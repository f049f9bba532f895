provider "aws" {
  # In other partitions, the module sets `logging_config`, which moto does not store.
  region = "us-gov-west-1"
}

variable "day" { default = 1 }

module "function" {
  source  = "terraform-aws-modules/lambda/aws"
  version = "8.8.1"

  function_name                = "hello"
  handler                      = "index.handler"
  runtime                      = "python3.12"
  source_path                  = "${path.module}/src"
  trigger_on_package_timestamp = false
  environment_variables        = { DAY = var.day }
}

output "arn" { value = module.function.lambda_function_arn }

variable "name" { type = string }
variable "database_size" { type = number }
variable "app_size" { type = number }
variable "zone" { type = number }

resource "aws_ssm_parameter" "database" {
  name  = "/${var.name}/database"
  type  = "String"
  value = var.database_size
}

resource "aws_ssm_parameter" "app" {
  name  = "/${var.name}/zone-${var.zone}/app"
  type  = "String"
  value = var.app_size + local.release
}

output "database_size" { value = var.database_size }

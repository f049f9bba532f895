variable "port" {}
variable "username" {}
variable "password" { sensitive = true }

provider "postgresql" {
  host     = "127.0.0.1"
  port     = var.port
  username = var.username
  password = var.password
  sslmode  = "disable"
}

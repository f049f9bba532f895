variable "host" {}
variable "certificate" {}
variable "token" { sensitive = true }
variable "namespace" {}

variable "token" {
  ephemeral = true
}

provider "kubernetes" {
  token = var.token
}

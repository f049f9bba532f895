variable "token_file" {}

provider "kubernetes" {
  token = file(var.token_file)
}

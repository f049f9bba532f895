variable "value" {}

resource "terraform_data" "first" {
  input = var.value
}

resource "terraform_data" "second" {
  input = [terraform_data.first.id, "second"]
}

output "id" {
  value = terraform_data.first.id
}

output "value" {
  value = terraform_data.first.input
}

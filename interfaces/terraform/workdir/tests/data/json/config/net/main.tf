variable "zone" {}

resource "terraform_data" "subnet" {
  for_each = toset(["a"])
}

output "zone" {
  value = var.zone
}

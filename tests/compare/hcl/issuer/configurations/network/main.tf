variable "cidr" { default = "10.1.0.0/16" }

resource "terraform_data" "network" {
  input = var.cidr
}

output "cidr" { value = var.cidr }

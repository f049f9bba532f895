# The check generates the backend and `data.terraform_remote_state.network`.

resource "terraform_data" "app" {
  input = data.terraform_remote_state.network.outputs.cidr
}

output "cidr" {
  value = terraform_data.app.output
}

output "id" {
  value = terraform_data.app.id
}

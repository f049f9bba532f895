resource "terraform_data" "overridden" {
  input = "override"
}

variable "day" { default = 1 }

resource "random_pet" "name" { keepers = { day = var.day } }

resource "random_password" "db" { length = 12 }

module "label" {
  source  = "cloudposse/label/null"
  version = "0.25.0"

  namespace  = "acme"
  stage      = "prod"
  name       = "app"
  attributes = [random_pet.name.id]
}

resource "terraform_data" "named" { input = { tags = module.label.tags, id = module.label.id, secret = random_password.db.result } }

resource "null_resource" "n" { triggers = { id = module.label.id, secret = random_password.db.result } }
output "id" { value = module.label.id }
output "tags" { value = module.label.tags }
output "context" { value = module.label.context }
output "password" {
  value     = random_password.db.result
  sensitive = true
}

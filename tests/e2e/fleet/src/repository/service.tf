variable "name" { type = string }
variable "database_size" { type = number }
variable "app_size" { type = number }
variable "zone" { type = number }

data "rehearsal_thing" "image" {
  stack = "images"
  name  = "base"
}

resource "rehearsal_thing" "database" {
  stack = var.name
  name  = "database"
  value = var.database_size
}

resource "rehearsal_thing" "app" {
  stack      = var.name
  name       = "app"
  value      = var.app_size + local.release
  place      = "zone-${var.zone}"
  tags       = { image = data.rehearsal_thing.image.id }
  depends_on = [rehearsal_thing.database]
}

output "database_size" { value = rehearsal_thing.database.value }

variable "ids" { type = list(string) }
variable "position" {}
variable "settings" {
  type = map(object({ label = optional(string, "none"), size = optional(number, 2) }))
}
variable "parsed" {
  type = list(object({ id = string, inner = optional(object({ n = optional(number, 7) }), {}) }))
}
variable "zone" {
  default  = "fallback"
  nullable = false
}

resource "fake_server" "it" {
  name = element(var.ids, var.position)
  zone = var.zone
}

output "id" { value = try(fake_server.it.id, null) }
output "settings" { value = [var.settings, var.parsed, path.module] }
output "hidden" {
  value     = fake_server.it.id
  sensitive = true
}

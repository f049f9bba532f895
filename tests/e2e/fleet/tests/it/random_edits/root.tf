variable "automatic" { type = number }
variable "named" { default = 0 }

module "service" {
  source        = "../../../../modules/service"
  name          = local.name
  database_size = local.database
  app_size      = 0
  zone          = local.zone
}

resource "rehearsal_thing" "settings" {
  stack = local.name
  name  = "settings"
  value = sum([
    var.automatic,
    var.named,
    local.shared,
    tonumber(file("${path.module}/size.txt")),
    tonumber(templatefile("templates/size.tftpl", { zero = 0 })),
  ])
}

resource "rehearsal_thing" "rule" {
  for_each = fileset("${path.module}/rules", "*.txt")
  stack    = local.name
  name     = each.key
}

output "database" { value = module.service.database_size }
output "app" { value = module.service.app }

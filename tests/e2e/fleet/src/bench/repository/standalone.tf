resource "rehearsal_thing" "database" {
  stack = local.name
  name  = "database"
  value = local.database_size
}

resource "rehearsal_thing" "app" {
  stack = local.name
  name  = "app"
  value = local.app_size
}

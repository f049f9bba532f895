variable "privileges" { type = list(string) }

resource "postgresql_grant" "tables" {
  database    = postgresql_database.shop.name
  schema      = postgresql_grant.usage.schema
  role        = postgresql_role.app.name
  object_type = "table"
  privileges  = var.privileges
}

resource "postgresql_default_privileges" "tables" {
  database    = postgresql_database.shop.name
  schema      = postgresql_grant.tables.schema
  owner       = postgresql_role.owner.name
  role        = postgresql_role.app.name
  object_type = "table"
  privileges  = var.privileges
}

variable "app_password" {
  default   = "dummy-app-password"
  sensitive = true
}

resource "postgresql_role" "owner" {
  name = "shop_owner"
}

resource "postgresql_role" "app" {
  name     = "shop_app"
  login    = true
  password = var.app_password
}

resource "postgresql_database" "shop" {
  name  = "shop"
  owner = postgresql_role.owner.name
}

resource "postgresql_schema" "sales" {
  name     = "sales"
  database = postgresql_database.shop.name
  owner    = postgresql_role.owner.name
}

resource "postgresql_extension" "citext" {
  name     = "citext"
  database = postgresql_database.shop.name
}

resource "postgresql_grant" "usage" {
  database    = postgresql_database.shop.name
  schema      = postgresql_schema.sales.name
  role        = postgresql_role.app.name
  object_type = "schema"
  privileges  = ["USAGE"]
}

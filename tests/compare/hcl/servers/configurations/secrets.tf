resource "vault_mount" "apps" {
  path    = "apps"
  type    = "kv"
  options = { version = "2" }
}

resource "vault_kv_secret_v2" "shop" {
  mount     = vault_mount.apps.path
  name      = "shop"
  data_json = jsonencode({ key = "dummy-first-key" })
}

resource "vault_policy" "shop" {
  name   = "shop"
  policy = "path \"${vault_kv_secret_v2.shop.path}\" { capabilities = [\"read\"] }"
}

resource "vault_auth_backend" "approle" {
  type = "approle"
}

resource "vault_approle_auth_backend_role" "shop" {
  backend        = vault_auth_backend.approle.path
  role_name      = "shop"
  token_policies = [vault_policy.shop.name]
}

data "terraform_remote_state" "network" {
  backend = "anneal"
  config  = { stack = "network" }
}

data "vault_kv_secret_v2" "owner" {
  mount = "secret"
  name  = "web/owner"
}

locals {
  owner = data.vault_kv_secret_v2.owner.data.value
  cidr  = data.terraform_remote_state.network.outputs.cidr
}

# The provider overlooks an outside change of a `vault_kv_secret_v2`, also with OpenTofu.
resource "vault_generic_secret" "app" {
  path      = "secret/web/app"
  data_json = jsonencode({ value = "${local.owner} in ${local.cidr}" })
}

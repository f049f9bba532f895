provider "vault" {
  auth_login_jwt {
    role = file("~/.anneal-tokens/vault/role")
  }
}

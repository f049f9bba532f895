variable "teams" { default = ["billing", "search", "shop"] }

resource "vault_policy" "team" {
  for_each = toset(var.teams)
  name     = each.key
  policy   = "path \"secret/data/${each.key}\" { capabilities = [\"read\"] }"
}

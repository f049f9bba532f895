# Uses the providers random, null, local, tls, archive and time.

terraform {
  required_providers {
    time = { source = "hashicorp/time" }
  }
}

variable "hosts" {
  type    = set(string)
  default = ["api.example.test", "www.example.test"]
}

resource "random_pet" "name" {
  length  = 2
  keepers = { hosts = join(",", var.hosts) }
}

resource "random_password" "database" {
  count            = 2
  length           = 16 + count.index
  override_special = "<>&"
}

resource "random_shuffle" "zones" {
  input = ["a", "b", random_pet.name.id]
}

resource "tls_private_key" "server" {
  for_each  = var.hosts
  algorithm = "ED25519"
}

resource "tls_self_signed_cert" "server" {
  for_each              = tls_private_key.server
  private_key_pem       = each.value.private_key_pem
  dns_names             = [each.key]
  validity_period_hours = "24"
  allowed_uses          = ["server_auth"]

  subject {
    common_name  = each.key
    organization = random_pet.name.id
  }
}

data "tls_public_key" "server" {
  for_each        = var.hosts
  private_key_pem = tls_private_key.server[each.key].private_key_pem
}

data "local_file" "template" {
  filename = "${path.module}/hosts.tftpl"
}

resource "local_file" "line" {
  count    = length(split("\n", trimspace(data.local_file.template.content)))
  filename = "${path.module}/out/${count.index}.txt"
  content  = templatefile("${path.module}/hosts.tftpl", { hosts = var.hosts })
}

resource "local_sensitive_file" "passwords" {
  filename = "out/passwords.json"
  content  = jsonencode(random_password.database[*].result)
}

data "archive_file" "site" {
  type        = "zip"
  output_path = "${path.module}/site.zip"

  dynamic "source" {
    for_each = var.hosts
    iterator = host
    content {
      filename = "${host.key}/index.html"
      content  = upper(host.value)
    }
  }
}

resource "time_static" "epoch" {
  rfc3339 = "2020-02-03T04:05:06Z"
}

resource "time_offset" "expiry" {
  base_rfc3339 = time_static.epoch.rfc3339
  offset_days  = 30
}

resource "null_resource" "deploy" {
  triggers = {
    archive = data.archive_file.site.output_sha256
    name    = random_pet.name.id
    secret  = sensitive("token")
    year    = provider::time::rfc3339_parse(time_static.epoch.rfc3339).year
  }
}

output "certificates" {
  value = { for host, certificate in tls_self_signed_cert.server : host => certificate.cert_pem }
}

output "passwords" {
  value     = random_password.database
  sensitive = true
}

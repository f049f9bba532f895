# Needs no provider plugin: covers variable sources, overrides, JSON syntax and partial unknowns.

variable "zones" {
  type = list(string)
}

variable "token" {
  default   = "secret"
  sensitive = true
}

locals {
  subnets = { for index, zone in var.zones : zone => cidrsubnet("10.0.0.0/16", 4, index) }
}

resource "terraform_data" "subnet" {
  for_each = local.subnets
  input    = { cidr = each.value, big = pow(2, 40), ratio = 1 / 4, tags = toset([2, "10"]) }

  lifecycle {
    create_before_destroy = true

    precondition {
      condition     = endswith(each.value, "/20")
      error_message = "Unexpected prefix length."
    }
  }
}

resource "terraform_data" "partly_known" {
  count            = length(values(terraform_data.subnet)[*].id)
  input            = [terraform_data.from_json.id, { token = var.token, at = timestamp() }, null]
  triggers_replace = yamlencode(local.subnets)
}

resource "terraform_data" "overridden" {
  input = "original"
}

resource "terraform_data" "disabled" {
  lifecycle {
    enabled = false
  }
}

moved {
  from = terraform_data.old
  to   = terraform_data.overridden
}

check "zones" {
  assert {
    condition     = length(var.zones) > 5
    error_message = "This check only warns."
  }
}

output "subnets" {
  value = terraform_data.subnet
}

output "disabled" {
  value = terraform_data.disabled == null
}

variable "name" {}
variable "context" {}
variable "network" {}
variable "outage" {}

variable "size" {
  validation {
    condition     = var.size < 6
    error_message = "The service is too large."
  }
}

variable "port" {
  default = 80
}

locals {
  address = "${cidrhost(var.network, 1)}:${var.port}"
}

module "label" {
  source  = "../terraform-null-label"
  context = var.context
  name    = var.name
}

module "site" {
  source        = "../terraform-template-dir"
  base_dir      = "${path.module}/site"
  template_vars = { name = var.name }
}

data "rehearsal_thing" "setting" {
  name = "setting"
}

resource "rehearsal_thing" "server" {
  name       = module.label.id
  value      = var.size + data.rehearsal_thing.setting.value
  place      = "north"
  fault      = "fail_before"
  while_file = var.outage
}

resource "terraform_data" "worker" {
  count            = var.size
  input            = [rehearsal_thing.server.id, local.address]
  triggers_replace = file("${path.module}/note.txt")
}

resource "terraform_data" "page" {
  input = templatefile("${path.module}/page.tmpl", { value = rehearsal_thing.server.value })

  lifecycle {
    precondition {
      condition     = var.port > 79
      error_message = "The port is reserved."
    }
    postcondition {
      condition     = self.output != "none"
      error_message = "The page is empty."
    }
  }
}

resource "terraform_data" "file" {
  for_each = module.site.files
  input    = each.value.digests.md5
}

output "id" {
  value = terraform_data.page.id
}

output "server" {
  value = rehearsal_thing.server
}

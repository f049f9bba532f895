terraform {
  required_providers {
    openstack = { source = "terraform-provider-openstack/openstack", version = ">= 1.31.0" }
  }
}

variable "day" { default = 1 }
variable "image" { type = string }
variable "flavor" { type = string }

locals {
  name  = "anneal-round-trip"
  ports = var.day == 1 ? { ssh = 22, http = 80 } : { ssh = 22, https = 443 }
}

data "openstack_images_image_v2" "base" { name = var.image }
data "openstack_compute_flavor_v2" "web" { name = var.flavor }

resource "openstack_networking_network_v2" "main" {
  name = "${local.name}-day-${var.day}"
}

resource "openstack_networking_subnet_v2" "main" {
  name       = local.name
  network_id = openstack_networking_network_v2.main.id
  cidr       = "10.77.0.0/24"
}

resource "openstack_networking_secgroup_v2" "web" {
  name = local.name
}

resource "openstack_networking_secgroup_rule_v2" "ingress" {
  for_each          = local.ports
  security_group_id = openstack_networking_secgroup_v2.web.id
  direction         = "ingress"
  ethertype         = "IPv4"
  protocol          = "tcp"
  port_range_min    = each.value
  port_range_max    = each.value
  remote_ip_prefix  = openstack_networking_subnet_v2.main.cidr
}

resource "openstack_networking_port_v2" "web" {
  name               = local.name
  network_id         = openstack_networking_network_v2.main.id
  security_group_ids = [openstack_networking_secgroup_v2.web.id]

  fixed_ip {
    subnet_id = openstack_networking_subnet_v2.main.id
  }
}

resource "openstack_compute_instance_v2" "web" {
  name      = local.name
  image_id  = data.openstack_images_image_v2.base.id
  flavor_id = data.openstack_compute_flavor_v2.web.id
  user_data = "#cloud-config\nhostname: web\n"
  metadata  = { day = var.day }

  network {
    port = openstack_networking_port_v2.web.id
  }
}

output "address" { value = openstack_compute_instance_v2.web.access_ip_v4 }

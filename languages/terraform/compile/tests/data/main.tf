variable "secret" {
  default   = "s"
  sensitive = true
}

data "local_file" "early" {
  filename = "f"
}

resource "fake_server" "base" {
  count = 2
  name  = "${data.local_file.early.content}-${count.index}"
}

data "local_file" "late" {
  filename = substr("f${fake_server.base[0].id}", 0, 1)
}

resource "fake_server" "blocks" {
  for_each = { for index, server in fake_server.base : "a/${index}" => server }
  name     = "${each.key}:${each.value.id}:${data.local_file.late.content}"
  password = var.secret
  network  = { cidr = each.value.id }

  disk {
    size = 1
    tag "owner" { value = each.value.id }
    dynamic "tag" {
      for_each = { x = each.value.name }
      labels   = [tag.key]
      content { value = tag.value }
    }
  }
  dynamic "disk" {
    for_each = split(".", each.value.id)
    iterator = part
    content { size = "${part.key}${part.value}" }
  }
  dynamic "login" {
    for_each = sensitive([each.value.id])
    content { key = login.value }
  }
  route {
    to = each.value.id
  }
}

module "child" {
  source   = "./child"
  count    = 2
  ids      = fake_server.base[*].id
  position = count.index
  zone     = fake_server.base[0].zone
  settings = { a = { label = fake_server.base[1].zone }, b = { label = fake_server.base[1].id } }
  parsed   = jsondecode(jsonencode([{ id = fake_server.base[0].id }]))
}

resource "terraform_data" "modules" {
  input = [module.child, module.child[1].id, 1e30 > 1]
}

output "ids" {
  value = module.child[*].id
}

output "secret" {
  value     = "${var.secret}${fake_server.base[0].id}"
  sensitive = true
}

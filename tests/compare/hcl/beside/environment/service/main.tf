variable "name" {
  type = string
}

variable "port" {
  type = number
}

variable "vpc_id" {
  type = string
}

variable "clients" {
  description = "The CIDR blocks that may connect."
  type        = map(string)
}

variable "settings" {
  type = map(string)
}

resource "aws_security_group" "this" {
  name   = var.name
  vpc_id = var.vpc_id
}

resource "aws_vpc_security_group_ingress_rule" "client" {
  for_each = var.clients

  security_group_id = aws_security_group.this.id
  cidr_ipv4         = each.value
  ip_protocol       = "tcp"
  from_port         = var.port
  to_port           = var.port
}

resource "aws_ssm_parameter" "setting" {
  for_each = merge(var.settings, { security_group = aws_security_group.this.id })

  name  = "/beside/${var.name}/${each.key}"
  type  = "String"
  value = each.value
}

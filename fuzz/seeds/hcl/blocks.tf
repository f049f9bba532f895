# A comment.
resource "a_server" web { // Another comment.
  count = var.on && !local.off ? 1 + 2 * -3 % 4 : 0
  tags  = merge({ a = 1, "b" : [true, null, 1.5e3], (var.k) = 2 }, local.more...)
  ids   = a.b[*].c[0].d.*.e.0["é\u00e9"][count.index]
  arn   = provider::aws::arn_parse(/* inline */ var.arn)
  dynamic "disk" {
    for_each = { for k, v in var.disks : k => v... if v != null }
    content { size = disk.value }
  }
}

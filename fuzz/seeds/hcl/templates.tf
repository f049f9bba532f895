quoted = "a\n$${b} ${var.c["d"]} %{~ if x }y%{ else ~} z%{ endif }"
lines = <<-EOT
    %{ for i, name in [for n in var.names : upper(n)] ~}
      ${i}: ${name}

    %{ endfor }
  EOT

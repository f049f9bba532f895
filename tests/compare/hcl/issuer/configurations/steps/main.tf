# Five writes in a row. Each pause is longer than the life of a token.
variable "release" {}
variable "pause" {}

resource "vault_kv_secret_v2" "step_1" {
  mount     = "secret"
  name      = "web/step-1"
  data_json = jsonencode({ value = var.release })
}

resource "time_sleep" "before_2" {
  create_duration = var.pause
  triggers        = { release = var.release }
  depends_on      = [vault_kv_secret_v2.step_1]
}

resource "vault_kv_secret_v2" "step_2" {
  mount      = "secret"
  name       = "web/step-2"
  data_json  = jsonencode({ value = var.release })
  depends_on = [time_sleep.before_2]
}

resource "time_sleep" "before_3" {
  create_duration = var.pause
  triggers        = { release = var.release }
  depends_on      = [vault_kv_secret_v2.step_2]
}

resource "vault_kv_secret_v2" "step_3" {
  mount      = "secret"
  name       = "web/step-3"
  data_json  = jsonencode({ value = var.release })
  depends_on = [time_sleep.before_3]
}

resource "time_sleep" "before_4" {
  create_duration = var.pause
  triggers        = { release = var.release }
  depends_on      = [vault_kv_secret_v2.step_3]
}

resource "vault_kv_secret_v2" "step_4" {
  mount      = "secret"
  name       = "web/step-4"
  data_json  = jsonencode({ value = var.release })
  depends_on = [time_sleep.before_4]
}

resource "time_sleep" "before_5" {
  create_duration = var.pause
  triggers        = { release = var.release }
  depends_on      = [vault_kv_secret_v2.step_4]
}

resource "vault_kv_secret_v2" "step_5" {
  mount      = "secret"
  name       = "web/step-5"
  data_json  = jsonencode({ value = var.release })
  depends_on = [time_sleep.before_5]
}

# Operands of generated expressions. In the console, a variable without a value is unknown.

variable "string" { type = string }
variable "number" { type = number }
variable "bool" { type = bool }
variable "any" { type = any }
variable "strings" { type = list(string) }
variable "numbers" { type = list(number) }
variable "set" { type = set(string) }
variable "map" { type = map(string) }
variable "object" { type = object({ a = string, b = number }) }
variable "tuple" { type = tuple([string, number]) }
variable "objects" { type = list(object({ a = string, b = number })) }

variable "secret" {
  default   = "s3"
  sensitive = true
}

variable "ephemeral" {
  default   = "e"
  ephemeral = true
}

variable "no_object" {
  type    = object({ a = string, b = number })
  default = null
}

variable "no_strings" {
  type    = list(string)
  default = null
}

variable "empty_strings" {
  type    = list(string)
  default = []
}

variable "defaulted" {
  type    = list(object({ a = optional(string, "x"), b = optional(number) }))
  default = [{}, { a = null, b = "2" }, { a = 1 }]
}

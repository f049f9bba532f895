variable "name" {
  description = "Name used for the created resources."
  type        = string
  default     = "anneal-demo"
}

variable "region" {
  type    = string
  default = "eu-west-1"
}

variable "size" {
  description = "The server's instance type."
  type        = string
  default     = "t3.micro"
}

variable "ports" {
  description = "The TCP ports that are open to the internet."
  type        = set(number)
  default     = [80]
}

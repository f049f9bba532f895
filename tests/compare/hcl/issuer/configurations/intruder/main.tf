# A pull request whose plan tries to write.
data "external" "attempts" {
  program = ["python3", "${path.module}/attempts.py"]
}

resource "terraform_data" "build" {
  triggers_replace = local.build

  provisioner "local-exec" {
    command = "sh ../../../scripts/build.sh ${local.build}"
  }
}

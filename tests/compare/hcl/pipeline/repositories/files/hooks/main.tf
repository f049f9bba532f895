resource "terraform_data" "announce" {
  provisioner "local-exec" {
    command = "sh ${path.module}/../scripts/announce.sh"
  }
}

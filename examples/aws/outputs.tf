output "bucket" {
  value = aws_s3_bucket.files.id
}

output "server" {
  value = aws_instance.server.id
}

output "address" {
  value = aws_instance.server.private_ip
}

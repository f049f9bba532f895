# A small service with its network, permissions and storage. Some ids come from AWS, some from a
# name, and some from other objects.

locals {
  name  = "catalog"
  zones = ["a", "b", "c"]
}

resource "aws_vpc" "this" {
  cidr_block = "172.20.0.0/20"
}

resource "aws_subnet" "zone" {
  for_each = toset(local.zones)

  vpc_id            = aws_vpc.this.id
  availability_zone = "us-east-1${each.key}"
  cidr_block        = cidrsubnet(aws_vpc.this.cidr_block, 4, index(local.zones, each.key))
  tags              = { Zone = each.key }
}

resource "aws_internet_gateway" "this" {
  vpc_id = aws_vpc.this.id
}

resource "aws_route_table" "zones" {
  vpc_id = aws_vpc.this.id
}

resource "aws_route" "internet" {
  destination_cidr_block = "0.0.0.0/0"
  gateway_id             = aws_internet_gateway.this.id
  route_table_id         = aws_route_table.zones.id
}

resource "aws_route_table_association" "zone" {
  for_each = aws_subnet.zone

  route_table_id = aws_route_table.zones.id
  subnet_id      = each.value.id
}

resource "aws_security_group" "servers" {
  name_prefix = local.name
  vpc_id      = aws_vpc.this.id
}

resource "aws_vpc_security_group_ingress_rule" "servers" {
  for_each = { api = 8080, metrics = 9100 }

  security_group_id = aws_security_group.servers.id
  ip_protocol       = "tcp"
  from_port         = each.value
  to_port           = each.value
  cidr_ipv4         = cidrsubnet(aws_vpc.this.cidr_block, 1, each.key == "api" ? 0 : 1)
}

data "aws_iam_policy_document" "trust" {
  statement {
    actions = ["sts:AssumeRole"]

    principals {
      type        = "Service"
      identifiers = ["ec2.amazonaws.com"]
    }
  }
}

data "aws_iam_policy_document" "consume" {
  statement {
    actions   = ["sqs:ReceiveMessage"]
    resources = [aws_sqs_queue.imports.arn]
  }
}

resource "aws_iam_role" "server" {
  name               = local.name
  assume_role_policy = data.aws_iam_policy_document.trust.json
}

resource "aws_iam_policy" "consume" {
  name   = "${local.name}-consume"
  policy = data.aws_iam_policy_document.consume.json
}

resource "aws_iam_role_policy_attachment" "consume" {
  policy_arn = aws_iam_policy.consume.arn
  role       = aws_iam_role.server.name
}

resource "aws_iam_instance_profile" "server" {
  name = local.name
  role = aws_iam_role.server.name
}

data "aws_ami" "server" {
  most_recent = true
  owners      = ["amazon"]
}

resource "aws_instance" "server" {
  ami                    = data.aws_ami.server.id
  instance_type          = "t3.small"
  subnet_id              = aws_subnet.zone["a"].id
  vpc_security_group_ids = [aws_security_group.servers.id]
  tags                   = { Name = local.name }
}

resource "aws_s3_bucket" "covers" {
  bucket = "${local.name}-covers"
}

resource "aws_s3_bucket_versioning" "covers" {
  bucket = aws_s3_bucket.covers.bucket

  versioning_configuration {
    status = "Enabled"
  }
}

resource "aws_s3_bucket_public_access_block" "covers" {
  bucket              = aws_s3_bucket.covers.bucket
  block_public_policy = true
}

resource "aws_dynamodb_table" "books" {
  name         = "${local.name}-books"
  hash_key     = "isbn"
  billing_mode = "PAY_PER_REQUEST"

  attribute {
    name = "isbn"
    type = "S"
  }
}

resource "aws_sqs_queue" "imports" {
  name = "${local.name}-imports"
}

resource "aws_sns_topic" "changes" {
  name = "${local.name}-changes"
}

resource "aws_cloudwatch_log_group" "server" {
  name              = local.name
  retention_in_days = 14
}

resource "aws_ssm_parameter" "table" {
  name  = "/${local.name}/table"
  type  = "String"
  value = aws_dynamodb_table.books.name
}

resource "aws_ecr_repository" "server" {
  name = local.name
}

resource "aws_kms_key" "covers" {
  description = "Encrypts the covers"
}

resource "aws_secretsmanager_secret" "supplier" {
  name = "${local.name}-supplier"
}

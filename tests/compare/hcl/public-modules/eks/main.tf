provider "aws" {
  region = "us-east-1"
}

variable "day" { default = 1 }

resource "aws_vpc" "main" { cidr_block = "10.0.0.0/16" }

resource "aws_subnet" "private" {
  for_each          = { a = 1, b = 2 }
  vpc_id            = aws_vpc.main.id
  availability_zone = "us-east-1${each.key}"
  cidr_block        = cidrsubnet(aws_vpc.main.cidr_block, 8, each.value)
}

module "eks" {
  source  = "terraform-aws-modules/eks/aws"
  version = "21.19.0"

  name               = "demo"
  kubernetes_version = "1.33"
  vpc_id             = aws_vpc.main.id
  service_ipv4_cidr  = "172.20.0.0/16"
  subnet_ids         = [for subnet in aws_subnet.private : subnet.id]

  # The thumbprint would be read from the issuer's public host.
  include_oidc_root_ca_thumbprint = false
  dataplane_wait_duration         = "1s"

  cloudwatch_log_group_retention_in_days = var.day == 1 ? 90 : 30
  node_security_group_additional_rules = var.day == 1 ? {} : {
    ssh = { from_port = 22, to_port = 22, cidr_blocks = ["10.0.0.0/16"] }
  }

  eks_managed_node_groups = {
    default = {
      instance_types                 = ["m5.large"]
      use_latest_ami_release_version = false
    }
  }
}

output "endpoint" { value = module.eks.cluster_endpoint }

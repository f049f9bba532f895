heat_template_version: 2021-04-16
description: >
  An S3 bucket and a server in its own VPC, managed with the Terraform AWS provider. `anneal apply examples/aws.yaml` creates them in
  the account selected by AWS_PROFILE, or by AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.

parameters:
  name:
    type: string
    default: anneal-demo
    description: Name used for the created resources.
  region:
    type: string
    default: eu-west-1
  size:
    type: string
    default: t3.micro
    description: The server's instance type.

providers:
  aws: { source: hashicorp/aws, version: "~> 5.0", config: { region: { get_param: region } } }

resources:
  files:
    type: aws_s3_bucket
    properties:
      # Bucket names are globally unique, so the provider appends a unique suffix.
      bucket_prefix: { list_join: ["-", [{ get_param: name }, ""]] }
      tags: { owner: { get_param: name } }

  network:
    type: aws_vpc
    properties: { cidr_block: 10.20.0.0/16, tags: { Name: { get_param: name } } }

  subnet:
    type: aws_subnet
    properties: { vpc_id: { get_resource: network }, cidr_block: 10.20.1.0/24 }

  web:
    type: aws_security_group
    properties:
      name: { get_param: name }
      description: Who may come in
      vpc_id: { get_resource: network }
      ingress:
        - { protocol: tcp, from_port: 80, to_port: 80, cidr_blocks: [0.0.0.0/0] }

  image:
    type: data.aws_ami
    properties:
      most_recent: true
      owners: [amazon]
      filter: { name: name, values: ["al2023-ami-2023.*-x86_64"] }

  server:
    type: aws_instance
    properties:
      ami: { get_attr: [image, id] }
      instance_type: { get_param: size }
      subnet_id: { get_resource: subnet }
      vpc_security_group_ids: [{ get_resource: web }]
      tags: { Name: { get_param: name } }

outputs:
  bucket: { value: { get_resource: files } }
  server: { value: { get_resource: server } }
  address: { value: { get_attr: [server, private_ip] } }

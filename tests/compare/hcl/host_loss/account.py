"""Lists the objects of a moto account through its API, without Anneal."""

import threading
from collections.abc import Iterator
from typing import Any

import boto3

REGION = "us-east-1"
# The service, the operation, and the JMESPath expression that selects one id for each object.
LISTINGS = {
    "VPCs": ("ec2", "describe_vpcs", "Vpcs[].VpcId"),
    "subnets": ("ec2", "describe_subnets", "Subnets[].SubnetId"),
    "gateways": ("ec2", "describe_internet_gateways", "InternetGateways[].InternetGatewayId"),
    "attached gateways": ("ec2", "describe_internet_gateways", "InternetGateways[].Attachments[].VpcId"),
    "route tables": ("ec2", "describe_route_tables", "RouteTables[].RouteTableId"),
    "routes": ("ec2", "describe_route_tables", "RouteTables[].Routes[].DestinationCidrBlock"),
    "associations": ("ec2", "describe_route_tables", "RouteTables[].Associations[].RouteTableAssociationId"),
    "security groups": ("ec2", "describe_security_groups", "SecurityGroups[].GroupId"),
    "ingress rules": ("ec2", "describe_security_groups", "SecurityGroups[].IpPermissions[].IpRanges[].CidrIp"),
    "instances": ("ec2", "describe_instances", "Reservations[].Instances[?State.Name!='terminated'][].InstanceId"),
    "roles": ("iam", "list_roles", "Roles[].RoleId"),
    "policies": ("iam", "list_policies", "Policies[?!contains(Arn, '::aws:')].PolicyId"),
    "attached policies": ("iam", "list_policies", "Policies[?AttachmentCount>`0`].PolicyId"),
    "instance profiles": ("iam", "list_instance_profiles", "InstanceProfiles[].InstanceProfileId"),
    "roles in profiles": ("iam", "list_instance_profiles", "InstanceProfiles[].Roles[].RoleId"),
    "buckets": ("s3", "list_buckets", "Buckets[].Name"),
    "tables": ("dynamodb", "list_tables", "TableNames[]"),
    "queues": ("sqs", "list_queues", "QueueUrls[]"),
    "topics": ("sns", "list_topics", "Topics[].TopicArn"),
    "log groups": ("logs", "describe_log_groups", "logGroups[].logGroupName"),
    "parameters": ("ssm", "describe_parameters", "Parameters[].Name"),
    "repositories": ("ecr", "describe_repositories", "repositories[].repositoryName"),
    "keys": ("kms", "list_keys", "Keys[].KeyId"),
    "secrets": ("secretsmanager", "list_secrets", "SecretList[?!DeletedDate].ARN"),
}
# A create returns an existing queue only if these settings are equal.
QUEUE_SETTINGS = ["DelaySeconds", "MaximumMessageSize", "MessageRetentionPeriod", "VisibilityTimeout"]
# Creating a client is not thread-safe, and each new session would parse the service models again.
SESSION, SESSION_LOCK = boto3.Session("testing", "testing", region_name=REGION), threading.Lock()

Objects = dict[str, list[str]]


class Account:
    def __init__(self, url: str) -> None:
        self.url = url

    def client(self, service: str) -> Any:
        with SESSION_LOCK:
            return SESSION.client(service, endpoint_url=self.url)

    def search(self, service: str, operation: str, expression: str) -> Iterator[Any]:
        pages = self.client(service).get_paginator(operation).paginate()
        return (it for it in pages.search(expression) if it is not None)

    def objects(self) -> Objects:
        found = {kind: list(self.search(*listing)) for kind, listing in LISTINGS.items()}
        # A deleted key stays listed for at least a week.
        found["keys"] = [it for it in found["keys"] if self.key(it)["KeyState"] != "PendingDeletion"]
        return found

    def key(self, key_id: str) -> Any:
        return self.client("kms").describe_key(KeyId=key_id)["KeyMetadata"]

    def imitate(self, model: "Account", shares_names: bool) -> None:
        """Creates objects that a careless search would mistake for those of `model`.

        With `shares_names`, this includes queues and topics, whose creates return the existing object.
        """
        ec2 = self.client("ec2")
        for vpc in model.search("ec2", "describe_vpcs", "Vpcs[?!IsDefault]"):
            copy = ec2.create_vpc(CidrBlock=vpc["CidrBlock"], TagSpecifications=tags("vpc", vpc))["Vpc"]["VpcId"]
            for subnet in model.search("ec2", "describe_subnets", f"Subnets[?VpcId=='{vpc['VpcId']}']"):
                ec2.create_subnet(VpcId=copy, CidrBlock=subnet["CidrBlock"], TagSpecifications=tags("subnet", subnet))
        for gateway in model.search("ec2", "describe_internet_gateways", "InternetGateways[]"):
            ec2.create_internet_gateway(TagSpecifications=tags("internet-gateway", gateway))
        for it in model.search("ec2", "describe_instances", "Reservations[].Instances[]"):
            ec2.run_instances(ImageId=it["ImageId"], MinCount=1, MaxCount=1, TagSpecifications=tags("instance", it))
        for key_id in model.search(*LISTINGS["keys"]):
            self.client("kms").create_key(Description=model.key(key_id)["Description"])
        if shares_names:
            for url in model.search(*LISTINGS["queues"]):
                settings = model.client("sqs").get_queue_attributes(QueueUrl=url, AttributeNames=QUEUE_SETTINGS)
                self.client("sqs").create_queue(QueueName=url.rpartition("/")[2], Attributes=settings["Attributes"])
            for arn in model.search(*LISTINGS["topics"]):
                self.client("sns").create_topic(Name=arn.rpartition(":")[2])


def tags(resource_type: str, original: dict[str, Any]) -> list[dict[str, Any]]:
    return [{"ResourceType": resource_type, "Tags": original["Tags"]}] if original.get("Tags") else []

"""Lists the objects of the configuration in beside/ through moto's API, without either tool."""

import base64
import json
from dataclasses import dataclass
from typing import Any
from xml.etree import ElementTree

from services import Moto

PROJECT = "beside"


@dataclass
class Inventory:
    moto: Moto

    def request(self, service: str, body: str, headers: dict[str, str]) -> bytes:
        # Moto selects the service by the signature's scope, and does not check the signature.
        scope = f"testing/20250101/us-east-1/{service}/aws4_request"
        signature = f"AWS4-HMAC-SHA256 Credential={scope}, SignedHeaders=host, Signature=0"
        reply = self.moto.request(
            "POST", "/", body.encode(), {"Authorization": signature, **headers}
        )
        content = base64.b64decode(reply["body_base64"])
        if reply["status"] != 200:
            raise SystemExit(f"moto rejected {body}:\n{content.decode()}")
        return content

    def describe(self, kind: str) -> list[ElementTree.Element]:
        """Returns the project's EC2 objects of a kind, which excludes those that AWS creates."""
        body = f"Action=Describe{kind}&Version=2016-11-15"
        content = self.request("ec2", body, {"Content-Type": "application/x-www-form-urlencoded"})
        items = ElementTree.fromstring(content).findall("*/{*}item")
        tags = "{*}tagSet/{*}item/{*}value"
        return [item for item in items if PROJECT in (tag.text for tag in item.findall(tags))]

    def ssm(self, operation: str, arguments: dict[str, object]) -> Any:
        headers = {
            "Content-Type": "application/x-amz-json-1.1",
            "X-Amz-Target": f"AmazonSSM.{operation}",
        }
        return json.loads(self.request("ssm", json.dumps(arguments), headers))

    def parameter(self, name: str) -> str:
        return str(self.ssm("GetParameter", {"Name": name})["Parameter"]["Value"])

    def parameter_count(self) -> int:
        arguments: dict[str, object] = {"Path": f"/{PROJECT}", "Recursive": True}
        count = 0
        while True:
            page = self.ssm("GetParametersByPath", arguments)
            count += len(page["Parameters"])
            if not page.get("NextToken"):
                return count
            arguments["NextToken"] = page["NextToken"]

    def counts(self) -> dict[str, int]:
        tables, groups = self.describe("RouteTables"), self.describe("SecurityGroups")
        associations = "{*}associationSet/{*}item/{*}subnetId"
        rules = "{*}ipPermissions/{*}item/{*}ipRanges/{*}item"
        return {
            "VPCs": len(self.describe("Vpcs")),
            "subnets": len(self.describe("Subnets")),
            "route tables": len(tables),
            "route table associations": sum(len(it.findall(associations)) for it in tables),
            "security groups": len(groups),
            "ingress rules": sum(len(it.findall(rules)) for it in groups),
            "parameters": self.parameter_count(),
        }

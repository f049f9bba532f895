"""Runs the test of the table of AWS types, with moto in the place of AWS.

The test cannot stop the provider between two requests. This script therefore also checks that no
token is sent in a request of its own, after the request that has created the object.
"""

import argparse
import base64
import hashlib
import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import ClassVar
from urllib.parse import parse_qsl
from xml.etree import ElementTree

import services
import workspace

PROVIDER = "registry.opentofu.org/hashicorp/aws"
TAG = re.compile(rb"anneal(:|%3A)create-token")
TAGGING_OPERATION = re.compile(r"CreateTags|AddTags\w*|Tag\w+|(POST|PUT) .*(/tags/|\?tagging).*")


def filter_nat_gateways(query: dict[str, str], root: ElementTree.Element) -> None:
    """Applies a filter by tag, which moto ignores."""
    key = query.get("Filter.1.Name", "")
    if not key.startswith("tag:"):
        return
    wanted = (key.removeprefix("tag:"), query["Filter.1.Value.1"])
    for gateways in root.findall("{*}natGatewaySet"):
        for gateway in list(gateways):
            tags = gateway.findall("{*}tagSet/{*}item")
            if wanted not in [(it.findtext("{*}key"), it.findtext("{*}value")) for it in tags]:
                gateways.remove(gateway)


def remove_template_tags(_query: dict[str, str], root: ElementTree.Element) -> None:
    """Removes a launch template's own tags, which moto copies into the template's data."""
    for specifications in root.findall(".//{*}tagSpecificationSet"):
        for specification in list(specifications):
            if specification.findtext("{*}resourceType") == "launch-template":
                specifications.remove(specification)


def rename_acl_error(_query: dict[str, str], root: ElementTree.Element) -> None:
    """Corrects the error for a missing network ACL, which moto calls a route table."""
    for code in root.findall(".//{*}Code"):
        code.text = (code.text or "").replace("InvalidRouteTableID", "InvalidNetworkAclID")


CORRECTIONS = {
    "DescribeNatGateways": filter_nat_gateways,
    "DescribeLaunchTemplateVersions": remove_template_tags,
    "DescribeNetworkAcls": rename_acl_error,
}


class CheckedHandler(services.Handler):
    late_tags: ClassVar[list[str]] = []
    body = b""

    def route(self) -> services.Response:
        reply = super().route()
        query = dict(parse_qsl(self.body.decode(errors="replace")))
        if correct := CORRECTIONS.get(query.get("Action", "")):
            root = ElementTree.fromstring(base64.b64decode(reply["body_base64"]))
            correct(query, root)
            return services.response(reply["status"], ElementTree.tostring(root), reply["headers"])
        return reply

    def operation(self, body: bytes) -> str:
        self.body = body
        operation = super().operation(body)
        if TAG.search(body) and TAGGING_OPERATION.fullmatch(operation):
            self.late_tags.append(operation)
        return operation


def selection(mirror: Path) -> dict[str, str]:
    """Returns the newest build of the provider in a filesystem mirror."""
    programs = list((mirror / PROVIDER).glob("*/*/terraform-provider-aws*"))
    if not programs:
        raise SystemExit(f"{mirror} does not hold {PROVIDER}")
    program = max(programs, key=lambda it: [int(part) for part in it.parts[-3].split(".")])
    with program.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    return {"source": PROVIDER, "version": program.parts[-3], "sha256": digest}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mirror", type=workspace.absolute, required=True, help="has the provider")
    parser.add_argument("--moto", default="moto_server", help="moto's server program")
    parser.add_argument("command", nargs="+", help="runs the test")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch, services.serve(args.moto, None) as server:
        server.replays = False
        server.RequestHandlerClass = CheckedHandler
        environment = server.environment(Path(scratch))
        mirror = f'filesystem_mirror {{ path = "{args.mirror}" }}'
        settings = Path(environment["TF_CLI_CONFIG_FILE"])
        settings.write_text(f"provider_installation {{\n{mirror}\n}}\n")
        environment["AWS_TYPES_PROGRAM"] = json.dumps(selection(args.mirror))
        environment.setdefault("TF_AWS_IGNORE_TAGS_KEYS", "cost-center")
        code = subprocess.run(args.command, env=environment, check=False).returncode
    for operation in CheckedHandler.late_tags:
        print(f"FAILED  a token was sent after its create, with {operation}")
    return 1 if code or CheckedHandler.late_tags else 0


if __name__ == "__main__":
    sys.exit(main())

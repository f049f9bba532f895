"""Tries each Azure row of the identity table with the real provider, against a mock of Resource Manager.

A row passes if a lookup by its identity and a create address the same object, if the lookup tells a missing object
from an error, and if the create refuses to take an existing object over.
"""

import argparse
import contextlib
import json
import re
import sys
import tempfile
from pathlib import Path
from typing import Any

from azure import SUBSCRIPTION, Azure, Reply, error
from plugin import Block, Plugin, ProviderError
from support import REPOSITORY
from workspace import absolute
from wrappers.lab import CheckFailed, expect, expect_text

TABLE = REPOSITORY / "providers/terraform/plugins/src/identity_table.json"
SOURCE = "registry.terraform.io/hashicorp/azurerm"
# The arguments for which a create does not accept a placeholder.
ARGUMENTS: dict[str, dict[str, Any]] = {
    "azurerm_application_gateway": {"sku": [{"name": "Standard_v2", "tier": "Standard_v2", "capacity": 1}]},
    "azurerm_bastion_host": {"sku": "Developer", "virtual_network_id": "network"},
    "azurerm_mssql_elasticpool": {
        "sku": [{"name": "GP_Gen5", "tier": "GeneralPurpose", "family": "Gen5", "capacity": 2}],
        "per_database_settings": [{"min_capacity": 0, "max_capacity": 1}],
        "max_size_gb": 5,
    },
    "azurerm_redis_cache": {"sku_name": "Basic", "family": "C"},
    "azurerm_voice_services_communications_gateway": {"e911_type": "Standard"},
}


def placeholder(name: str, kind: Any) -> Any:
    """Each string is its argument's name, so a row that takes the wrong argument addresses another object."""
    if isinstance(kind, list):
        return {} if kind[0] == "map" else [placeholder(name, kind[1])]
    return {"string": name.replace("_", ""), "number": 1, "bool": False}[kind]


def required_arguments(block: Block) -> dict[str, Any]:
    return {
        name: placeholder(name, block.types[name]) if name in block.types else [required_arguments(block.blocks[name])]
        for name in block.required
    }


def identity_of(sources: dict[str, Any], attributes: list[str], arguments: dict[str, Any]) -> dict[str, str]:
    def value(source: str | dict[str, str]) -> str:
        if isinstance(source, str):
            return source
        return SUBSCRIPTION if "setting" in source else arguments[source["argument"]]

    return {name: value(sources.get(name, {"argument": name})) for name in attributes}


def check(azure: Azure, plugin: Plugin, type_name: str, arguments: dict[str, Any], identity: dict[str, str]) -> None:
    requests: list[tuple[str, str]] = []

    def answer_with(reply: Reply) -> None:
        def answer(method: str, path: str, _body: bytes) -> Reply:
            requests.append((method, path))
            return reply

        requests.clear()
        azure.answer = answer

    answer_with(error(404, "ResourceNotFound"))
    expect(plugin.exists(type_name, identity), False, "whether a missing object exists")
    expect([method for method, _ in requests], ["GET"], "the requests of the lookup")
    [(_, path)] = requests

    answer_with(error(403, "AuthorizationFailed"))
    with contextlib.suppress(ProviderError):
        raise CheckFailed(f"a refused lookup returned {plugin.exists(type_name, identity)}")

    answer_with((200, {"id": path, "properties": {}}))
    try:
        plugin.create(type_name, arguments)
    except ProviderError as refusal:
        expect_text(str(refusal), f'"{path}" already exists')
    else:
        raise CheckFailed("the create took an existing object over")
    expect({method for method, _ in requests}, {"GET"}, "the requests of the create")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tools", type=absolute, required=True, help="the conda prefix of the provider")
    parser.add_argument("--only", default="", help="a pattern for the names of the types")
    options = parser.parse_args()
    table = json.loads(TABLE.read_text())[SOURCE]
    rows = {name: row for name, row in table["types"].items() if re.search(options.only, name)}
    if not rows:
        parser.error(f"no type matches {options.only}")

    failures = 0
    with contextlib.ExitStack() as cleanup:
        directory = cleanup.enter_context(tempfile.TemporaryDirectory())
        azure = Azure(Path(directory), cleanup)
        [executable] = options.tools.glob(f"plugins/{SOURCE}/*/*/terraform-provider-*")
        plugin = Plugin(
            executable, {"HOME": directory, "TMPDIR": directory, "SSL_CERT_FILE": str(azure.certificate)}, cleanup
        )
        plugin.configure(azure.settings() | {"subscription_id": SUBSCRIPTION, "features": [{}]})
        identities = plugin.identities()
        for name, row in rows.items():
            arguments = required_arguments(plugin.block(name)) | ARGUMENTS.get(name, {})
            identity = identity_of(table["shared"] | row.get("identity", {}), identities[name], arguments)
            try:
                check(azure, plugin, name, arguments, identity)
            except (CheckFailed, ProviderError) as failure:
                print(f"FAILED {name}: {failure}", flush=True)
                failures += 1
    print(
        f"{len(rows) - failures} of {len(rows)} rows passed. The provider has {len(identities)} types with an identity."
    )
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())

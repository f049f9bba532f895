"""Run openstacksdk and Ansible against Heat and against Anneal, and report every difference.

Heat is the orchestration endpoint in the catalog of the cloud that OS_CLOUD selects. Anneal is a
temporary member that authenticates against the same Keystone.
"""

import argparse
import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import ansible_calls
import openstack
import sdk_calls

sys.path.insert(0, str(Path(__file__).parent.parent))
from keystone_member import keystone_member

CALLERS = {"sdk": sdk_calls.run, "ansible": ansible_calls.run}

# The results in which Anneal differs on purpose, as patterns of their paths.
# docs/reference/heat-api.md lists each of them.
EXPECTED = [
    # Anneal records the author of each revision, but a stack has no owner.
    r"\.owner_id$",
    # Heat omits the description from a list of stacks.
    r"\.stacks\[\d+\]\.(template_)?description$",
    # Heat adds every nested template to the registry, under the template's own URL.
    r"\.resource_registry\.DIRECTORY/",
    # Anneal reports the default group and the unset fields of an input, as its releases have.
    r"software_configs?(\[\d+\])?\.(group|inputs\[\d+\]\.(default|description))$",
    # A preview has a status, but no creation time or outputs.
    r"\.create_stack preview\.(status|status_reason|user_project_id|created_at|outputs)$",
    # Heat fails with status 500 instead of 400.
    r"\.delete_software_config in use\.",
]


def differences(path: str, heat: Any, anneal: Any) -> Iterator[str]:
    if isinstance(heat, dict) and isinstance(anneal, dict):
        for key in sorted(heat.keys() | anneal.keys()):
            missing = "(missing)"
            yield from differences(f"{path}.{key}", heat.get(key, missing), anneal.get(key, missing))
    elif isinstance(heat, list) and isinstance(anneal, list) and len(heat) == len(anneal):
        for index, pair in enumerate(zip(heat, anneal, strict=True)):
            yield from differences(f"{path}[{index}]", *pair)
    elif heat != anneal and not any(re.search(pattern, path) for pattern in EXPECTED):
        yield f"{path}\n    Heat:   {json.dumps(heat)}\n    Anneal: {json.dumps(anneal)}"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--anneal", required=True, help="path of the anneal binary")
    parser.add_argument("--only", choices=CALLERS, help="run a single caller")
    parser.add_argument("--record", type=Path, help="directory that caches Heat's results")
    args = parser.parse_args()
    cloud = openstack.connect()
    heat_url = cloud.endpoint_for("orchestration")
    found: list[str] = []
    with keystone_member(args.anneal, cloud) as anneal_url:
        for name in [args.only] if args.only else CALLERS:
            record = args.record and args.record / f"{name}.json"
            if record and record.exists():
                heat = json.loads(record.read_text())
            else:
                heat = CALLERS[name](heat_url)
            if record:
                record.write_text(json.dumps(heat, indent=1))
            differing = list(differences(name, heat, CALLERS[name](anneal_url)))
            print(*differing, f"{name}: {len(heat)} calls, {len(differing)} differences", sep="\n")
            found += differing
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())

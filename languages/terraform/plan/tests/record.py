"""Records the plans of OpenTofu in the `expected` sections of the files in `cases/`.

Usage: record.py FILE...   (needs `tofu` and the providers `local` and `null`)

A case starts with `=== NAME`, and each of its sections with `--- SECTION`. The text before the
first section is `main.tf`. A section is a file, a file below `before/` that is applied first,
`options`, `error` (text that Anneal's errors must contain) or `expected`. Only cases without an
`expected` section are recorded.
"""

import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

SHOWN = {"content", "filename", "input", "output", "triggers"}


def render(value: Any, unknown: Any, sensitive: Any) -> str:
    """Writes a value with `?` for unknown parts and `!` before sensitive parts."""
    if sensitive is True:
        return "!" + render(value, unknown, False)
    if unknown is True:
        return "?"
    if isinstance(value, list):
        items = (render(v, part(unknown, i), part(sensitive, i)) for i, v in enumerate(value))
        return "[" + ",".join(items) + "]"
    if isinstance(value, dict):
        keys = sorted(set(value) | set(unknown or {}))
        pairs = (f"{k}={render(value.get(k), part(unknown, k), part(sensitive, k))}" for k in keys)
        return "{" + ",".join(pairs) + "}"
    return json.dumps(value)


def part(mask: Any, key: Any) -> Any:
    if isinstance(mask, dict):
        return mask.get(key, False)
    return mask[key] if isinstance(mask, list) and mask else False


def after(change: dict[str, Any], is_resource: bool) -> str:
    value, unknown = change.get("after"), change["after_unknown"]
    if is_resource and value is not None:
        value = {k: v for k, v in value.items() if k in SHOWN and v is not None}
        unknown = {k: v for k, v in unknown.items() if k in SHOWN}
    return render(value, unknown, change["after_sensitive"])


def summarize(plan: dict[str, Any]) -> list[str]:
    lines = []
    for resource in plan.get("resource_changes", []):
        change = resource["change"]
        words = [resource["address"], ",".join(change["actions"]), after(change, True)]
        words += [resource[key] for key in ("action_reason", "previous_address") if key in resource]
        words += ["import=" + change["importing"]["id"]] if "importing" in change else []
        lines.append(" ".join(words))
    for name, change in plan.get("output_changes", {}).items():
        lines.append(f"output.{name} {change['actions'][0]} {after(change, False)}")
    for check in plan.get("checks", []):
        for instance in check.get("instances", []):
            lines.append(f"checked {instance['address']['to_display']} {instance['status']}")
    return sorted(lines)


def record(sections: dict[str, str], directory: Path) -> list[str]:
    def tofu(*arguments: str) -> subprocess.CompletedProcess[str]:
        command = ["tofu", *arguments]
        return subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)

    def write(prefix: str) -> None:
        for name, text in sections.items():
            if name.startswith(prefix) and name.endswith(".tf"):
                path = directory / name.removeprefix(prefix)
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(text)

    (directory / "f").write_text("text")
    write("")
    if any(name.startswith("before/") for name in sections):
        write("before/")
        tofu("init").check_returncode()
        tofu("apply", "-auto-approve").check_returncode()
        write("")
    tofu("init")
    if tofu("plan", "-input=false", "-out=plan", *sections.get("options", "").split()).returncode:
        return ["error"]
    return summarize(json.loads(tofu("show", "-json", "plan").stdout))


def complete(case: str) -> str:
    parts = re.split(r"^--- (.*)\n", case.partition("\n")[2], flags=re.MULTILINE)
    sections = dict(zip(["main.tf", *parts[1::2]], parts[::2], strict=True))
    if "expected" in sections:
        return case
    with tempfile.TemporaryDirectory() as directory:
        lines = record(sections, Path(directory))
    return "\n".join([case.rstrip(), "--- expected", *lines]) + "\n\n"


for file in map(Path, sys.argv[1:]):
    cases = re.split(r"^=== ", file.read_text(), flags=re.MULTILINE)[1:]
    file.write_text("".join("=== " + complete(case) for case in cases).rstrip() + "\n")

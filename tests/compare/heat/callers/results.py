"""The templates that the callers submit, and the normalization of the callers' results."""

import json
import re
import uuid
from pathlib import Path
from typing import Any

FILES = {
    "stack.yaml": """
heat_template_version: 2021-04-16
description: A greeting
parameters:
  greeting: {type: string, default: hello, description: The first word}
  size: {type: number, default: 1}
  secret: {type: string, default: hush, hidden: true}
resources:
  word: {type: OS::Heat::Value, properties: {value: {get_param: greeting}}}
  inner: {type: inner.yaml, depends_on: word}
outputs:
  word: {description: The greeting, value: {get_attr: [word, value]}}
""",
    "inner.yaml": """
heat_template_version: 2021-04-16
resources:
  leaf: {type: OS::Heat::None}
""",
    "failing.yaml": """
heat_template_version: 2021-04-16
resources:
  broken: {type: OS::Heat::TestResource, properties: {fail: true}}
""",
    "waiting.yaml": """
heat_template_version: 2021-04-16
resources:
  handle: {type: OS::Heat::WaitConditionHandle}
  wait: {type: OS::Heat::WaitCondition, properties: {handle: {get_resource: handle}, timeout: 120}}
outputs:
  data: {value: {get_attr: [wait, data]}}
""",
    "environment.yaml": "parameters: {size: 2}\n",
}

# Text that differs between any two runs, and its replacement.
VOLATILE = [
    (r"http://[^/]+/v1/", "ENDPOINT/"),
    (r"file://[^\"]*/", "DIRECTORY/"),
    (r"(?<=-inner-)\w+|(?<=-word-)\w+", "SUFFIX"),
    (r"callers-[0-9a-f]{8}", "STACK"),
    (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{32}", "ID"),
    (r"\d{4}-\d\d-\d\dT[\d:.]+Z?", "TIME"),
]


def write_files(directory: Path) -> None:
    for name, text in FILES.items():
        (directory / name).write_text(text)


def stack_name() -> str:
    return f"callers-{uuid.uuid4().hex[:8]}"


def normalize(result: Any) -> Any:
    """Replace the IDs, times and URLs in a JSON value with placeholders."""
    text = json.dumps(result)
    for pattern, placeholder in VOLATILE:
        text = re.sub(pattern, placeholder, text)
    return json.loads(text)

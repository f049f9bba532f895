"""Run `openstack stack …` commands against a member: commands.py http://HOST:PORT/v1/PROJECT

Each step runs commands as a user would and checks their output. All steps share one process, because the client takes
seconds to start.
"""

import contextlib
import io
import json
import sys
import tempfile
import time
from pathlib import Path
from urllib import request

from openstackclient import shell

TEMPLATE = """
heat_template_version: 2021-04-16
description: two words
parameters:
  length: {type: number, default: 8}
  greeting: {type: string, default: hello}
resources:
  secret: {type: OS::Heat::RandomString, properties: {length: {get_param: length}}}
  greeting: {type: OS::Heat::Value, properties: {value: {get_param: greeting}}, depends_on: secret}
outputs:
  greeting: {description: the greeting, value: {get_attr: [greeting, value]}}
  length: {value: {get_param: length}}
"""
ENVIRONMENT = "parameters: {length: 12}\n"
DEPLOYED = """
heat_template_version: 2021-04-16
resources:
  script: {type: OS::Heat::SoftwareConfig, properties: {group: script, config: echo $who, inputs: [{name: who}]}}
  run:
    type: OS::Heat::SoftwareDeployment
    properties: {server: s-2, config: {get_resource: script}, input_values: {who: bob}}
"""
INNER = """
heat_template_version: 2021-04-16
parameters: {greeting: {type: string}}
resources:
  greeting:
    type: OS::Heat::Value
    properties: {value: {list_join: [" from ", [{get_param: greeting}, {get_param: "OS::stack_name"}]]}}
outputs:
  greeting: {value: {get_attr: [greeting, value]}}
"""
OUTER = """
heat_template_version: 2021-04-16
resources:
  inner:
    type: OS::Heat::Stack
    properties: {template: {get_file: i.yaml}, parameters: {greeting: hello}}
outputs:
  greeting: {value: {get_attr: [inner, outputs, greeting]}}
"""
PAGE = """
heat_template_version: 2021-04-16
description: one page
parameters:
  size: {type: number}
resources:
  word: {type: OS::Heat::RandomString, description: the word on it, properties: {length: {get_param: size}}}
outputs:
  word: {description: what it says, value: {get_attr: [word, value]}}
"""
BOOK = """
heat_template_version: 2021-04-16
description: pages
parameters:
  size: {type: number, default: 5}
resources:
  page: {type: page.yaml, properties: {size: {get_param: size}}}
  pages:
    type: OS::Heat::ResourceGroup
    properties: {count: 2, resource_def: {type: page.yaml, properties: {size: 3}}}
outputs:
  word: {value: {get_attr: [page, word]}}
"""
OLD = """
HeatTemplateFormatVersion: '2012-12-12'
Description: an old one
Parameters:
  Size: {Type: Number, Default: 4}
Resources:
  Word: {Type: OS::Heat::RandomString, Properties: {length: {Ref: Size}}}
"""
HOOKED = """
resource_registry: {resources: {greeting: {hooks: pre-create}}}
"""
INVALID = """
heat_template_version: 2021-04-16
resources:
  word: {type: OS::Heat::RandomString, properties: {length: 0}}
"""
GROUP = """
heat_template_version: 2021-04-16
resources:
  all:
    type: OS::Heat::ResourceGroup
    properties: {count: 2, resource_def: {type: OS::Heat::TestResource, properties: {value: member %index%}}}
outputs:
  known: {value: {get_resource: all}}
"""


class Client:
    def __init__(self, url):
        self.access = ["--os-auth-type", "none", "--os-endpoint", url]

    def run(self, *args):
        """Run a command and return its exit code, stdout and stderr."""
        out, err = io.StringIO(), io.StringIO()
        with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            code = shell.main([*self.access, *args])
        return code, out.getvalue(), err.getvalue()

    def text(self, *args):
        code, out, err = self.run(*args)
        assert code == 0, f"{' '.join(args)}: {err}"
        return out

    def json(self, *args):
        out = self.text(*args, "-f", "json")
        # Skip the progress output that --wait prints before the JSON.
        start = min(index for index in (out.find("\n{"), out.find("\n["), 0 if out[:1] in "{[" else -1) if index >= 0)
        return json.loads(out[start:])

    def put(self, path, body):
        """Send a PUT request, for operations that have no CLI command."""
        headers = {"Content-Type": "application/json"}
        put_request = request.Request(f"{self.access[-1]}/{path}", json.dumps(body).encode(), headers, method="PUT")
        with request.urlopen(put_request) as response:
            return json.load(response)

    def get(self, path):
        with request.urlopen(f"{self.access[-1]}/{path}") as response:
            return json.load(response)

    def expect_error(self, *args):
        code, _, err = self.run(*args)
        assert code != 0, f"{' '.join(args)} succeeded, but should have failed"
        return err


def assert_equal(found, expected):
    assert found == expected, f"expected {expected!r}, got {found!r}"


def until(poll):
    """Poll until the callback returns a truthy value, and return that value."""
    end = time.monotonic() + 60
    while not (found := poll()):
        assert time.monotonic() < end, "condition not met within 60 seconds"
        time.sleep(0.1)
    return found


def check_templates(client, files):
    """Check the commands that need no stack."""
    described = client.json("orchestration", "template", "validate", "-t", files["t"])
    assert_equal(described["Description"], "two words")
    assert_equal(described["Parameters"]["length"]["Type"], "Number")
    versions = client.json("orchestration", "template", "version", "list")
    versions = {it["Version"]: it["Type"] for it in versions}
    assert_equal(versions["heat_template_version.2021-04-16"], "hot")
    assert_equal(versions["HeatTemplateFormatVersion.2012-12-12"], "cfn")
    older = client.json("orchestration", "template", "function", "list", "HeatTemplateFormatVersion.2012-12-12")
    assert "Fn::GetAtt" in [it["Functions"] for it in older]
    described = client.json("orchestration", "template", "validate", "-t", files["old"])
    assert_equal((described["Description"], described["Parameters"]["Size"]["Default"]), ("an old one", 4))
    described = client.json("orchestration", "template", "validate", "--show-nested", "-t", files["b"])
    assert_equal(described["NestedParameters"]["page"]["Parameters"]["size"]["Type"], "Number")
    functions = client.json("orchestration", "template", "function", "list", "heat_template_version.2021-04-16")
    assert "get_file" in [it["Functions"] for it in functions]
    types = client.json("orchestration", "resource", "type", "list")
    types = [it["Resource Type"] for it in types]
    assert {"OS::Heat::RandomString", "OS::Heat::ResourceGroup", "OS::Heat::AutoScalingGroup"} <= set(types), types
    assert "Anneal::Nested" not in types
    group = client.json("orchestration", "resource", "type", "show", "OS::Heat::ResourceGroup")
    assert_equal(group["properties"]["resource_def"]["required"], True)
    shown = client.json("orchestration", "resource", "type", "show", "OS::Heat::RandomString")
    assert_equal(shown["properties"]["length"]["type"], "integer")
    client.text("orchestration", "build", "info")
    client.text("orchestration", "service", "list")


def check_create(client, files):
    shown = client.json("stack", "create", "-t", files["t"], "-e", files["e"], "--wait", "--poll", "1", "web")
    assert_equal(shown["stack_status"], "CREATE_COMPLETE")
    assert_equal([it["Stack Name"] for it in client.json("stack", "list")], ["web"])
    by_id = client.json("stack", "show", shown["id"])
    assert_equal(by_id["stack_name"], "web")
    assert_equal(by_id["description"], "two words")
    assert_equal(by_id["parameters"]["length"], "12")
    assert_equal(by_id["stack_status_reason"], "Stack CREATE completed successfully")
    assert "already exists" in client.expect_error("stack", "create", "-t", files["t"], "web")
    assert "could not be found" in client.expect_error("stack", "show", "nobody") or "not found" in client.expect_error(
        "stack", "show", "nobody"
    )
    message = client.expect_error("stack", "create", "-t", files["t"], "--parameter", "colour=red", "other")
    assert "colour" in message, message
    message = client.expect_error("stack", "create", "-t", files["w"], "other")
    text = "Property error: : resources.word.properties.length: : 0 is out of range (min: 1, max: 512)"
    assert text in message, message


def check_show(client):
    outputs = client.json("stack", "output", "list", "web")
    assert_equal(sorted(it["output_key"] for it in outputs), ["greeting", "length"])
    assert_equal(client.json("stack", "output", "show", "web", "greeting")["output_value"], "hello")
    resources = client.json("stack", "resource", "list", "web")
    assert_equal(sorted(it["resource_name"] for it in resources), ["greeting", "secret"])
    assert_equal({it["resource_status"] for it in resources}, {"CREATE_COMPLETE"})
    secret = client.json("stack", "resource", "show", "web", "secret")
    assert_equal(len(secret["attributes"]["value"]), 12)
    assert_equal(secret["required_by"], ["greeting"])
    events = client.json("stack", "event", "list", "web")
    states = [(it["resource_name"], it["resource_status"]) for it in events]
    for expected in [("web", "CREATE_IN_PROGRESS"), ("secret", "CREATE_COMPLETE"), ("web", "CREATE_COMPLETE")]:
        assert expected in states, f"{expected} is not in {states}"
    event = client.json("stack", "event", "show", "web", "secret", next(it["id"] for it in events if it["resource_name"] == "secret"))
    assert_equal(event["resource_type"], "OS::Heat::RandomString")
    assert_equal(event["physical_resource_id"], secret["physical_resource_id"])
    assert_equal(event["resource_properties"], {"length": 12})
    assert secret["physical_resource_id"], secret


def check_pagination(client):
    """Check that each page of events matches the corresponding slice of the full list."""
    event_ids = lambda query="": [it["id"] for it in client.get(f"stacks/web/events{query}")["events"]]
    newest_first = event_ids()
    assert len(newest_first) >= 6 and len(set(newest_first)) == len(newest_first), newest_first
    assert_equal(event_ids("?limit=3"), newest_first[:3])
    assert_equal(event_ids(f"?limit=2&marker={newest_first[2]}"), newest_first[3:5])
    assert_equal(event_ids(f"?sort_dir=asc&marker={newest_first[4]}"), newest_first[3::-1])


def check_hooks(client, files):
    """Check that a resource waits until its hook is cleared, and that polling returns the hook's event."""
    client.text("stack", "create", "-t", files["t"], "-e", files["h"], "careful")
    waiting = until(lambda: client.json("stack", "hook", "poll", "careful"))
    assert_equal([it["Resource Status Reason"] for it in waiting], ["CREATE paused until Hook pre-create is cleared"])
    assert_equal([it["Resource Status"] for it in waiting], ["INIT_COMPLETE"])
    client.text("stack", "hook", "clear", "careful", "greeting")
    until(lambda: client.json("stack", "show", "careful")["stack_status"] == "CREATE_COMPLETE")
    reasons = [it["resource_status_reason"] for it in client.json("stack", "event", "list", "careful")]
    assert "Hook pre-create is cleared" in reasons, reasons
    client.text("stack", "delete", "-y", "--wait", "careful")


def check_rollback(client, files):
    """Check that a client waiting for a stack sees the failure before the rollback."""
    template = files["dir"] / "fail.yaml"
    template.write_text(
        "heat_template_version: 2021-04-16\nresources: {a: {type: OS::Heat::TestResource, properties: {fail: true}}}\n"
    )
    client.expect_error("stack", "create", "-t", str(template), "--enable-rollback", "--wait", "--poll", "1", "bad")
    events = client.json("stack", "event", "list", "bad")
    own = [(it["resource_status"], it["resource_status_reason"]) for it in events if it["resource_name"] == "bad"]
    assert ("CREATE_FAILED", "Resource CREATE failed: ValueError: resources.a: Test Resource failed a") in own, own
    client.text("stack", "delete", "-y", "--wait", "bad")


def check_source(client):
    template = client.json("stack", "template", "show", "web")
    assert_equal(template["resources"]["secret"]["type"], "OS::Heat::RandomString")
    assert_equal(str(client.json("stack", "environment", "show", "web")["parameters"]["length"]), "12")
    client.text("stack", "file", "list", "web")


def check_update(client, files):
    changes = client.json("stack", "update", "--dry-run", "-t", files["t"], "--parameter", "greeting=hi", "web")
    assert changes, "the dry run returned no changes"
    shown = client.json(
        "stack", "update", "--existing", "--parameter", "greeting=hi", "--wait", "web"
    )
    assert_equal(shown["stack_status"], "UPDATE_COMPLETE")
    assert_equal(client.json("stack", "output", "show", "web", "greeting")["output_value"], "hi")
    assert_equal(client.json("stack", "output", "show", "web", "length")["output_value"], 12)
    # A new template may omit a parameter that was set earlier.
    less = files["dir"] / "less.yaml"
    less.write_text("heat_template_version: 2021-04-16\nresources: {}\n")
    client.text("stack", "update", "--existing", "-t", str(less), "--wait", "web")
    client.json("stack", "update", "-t", files["t"], "--wait", "web")
    assert_equal(client.json("stack", "output", "show", "web", "greeting")["output_value"], "hello")
    assert_equal(client.json("stack", "output", "show", "web", "length")["output_value"], 8)
    client.text("stack", "update", "-t", files["t"], "--tags", "one,two", "--wait", "web")
    assert_equal([it["Stack Name"] for it in client.json("stack", "list", "--tags", "one")], ["web"])
    assert_equal(client.json("stack", "list", "--tags", "three"), [])


def check_replacement(client):
    """Check that events of the secret that the previous update replaced keep the old physical id."""
    events = client.json("stack", "event", "list", "web")
    secret_events = [it for it in events if it["resource_name"] == "secret"]
    ids = [it["physical_resource_id"] for it in secret_events if it["resource_status"] == "DELETE_COMPLETE"]
    created_ids = [it["physical_resource_id"] for it in secret_events if it["resource_status"] == "CREATE_COMPLETE"]
    now = client.json("stack", "resource", "show", "web", "secret")["physical_resource_id"]
    assert ids and set(ids) < set(created_ids) and now in created_ids and now not in ids, (now, created_ids, ids)


def check_actions(client):
    client.text("stack", "check", "--wait", "web")
    message = client.expect_error("stack", "cancel", "web")
    assert "cancel" in message.lower(), message
    client.text("stack", "suspend", "--wait", "web")
    events = client.json("stack", "event", "list", "--resource", "secret", "web")
    assert_equal([it["resource_status"] for it in events][-2:], ["SUSPEND_IN_PROGRESS", "SUSPEND_COMPLETE"])
    client.text("stack", "resume", "--wait", "web")
    secret = client.json("stack", "resource", "show", "web", "secret")["physical_resource_id"]
    client.text("stack", "resource", "mark", "unhealthy", "web", secret, "it smells")
    snapshot = client.json("stack", "snapshot", "create", "--name", "first", "web")
    assert_equal([it["name"] for it in client.json("stack", "snapshot", "list", "web")], ["first"])
    assert_equal(client.json("stack", "show", "web")["stack_status"], "SNAPSHOT_COMPLETE")
    details = client.json("stack", "snapshot", "show", "web", snapshot["ID"])["snapshot"]
    assert_equal((details["status"], details["data"]["resources"]["greeting"]["type"]), ("COMPLETE", "OS::Heat::Value"))
    client.text("stack", "snapshot", "restore", "web", snapshot["ID"])
    client.text("stack", "snapshot", "delete", "-y", "web", snapshot["ID"])
    client.text("stack", "failures", "list", "web")


def check_abandon_and_adopt(client, files):
    """Check that abandoning and adopting a stack preserves it, including its secrets."""
    export = files["dir"] / "export.json"
    value_of = lambda: client.json("stack", "resource", "show", "web", "secret")["attributes"]["value"]
    value = value_of()
    client.text("stack", "export", "web", "--output-file", str(export))
    client.text("stack", "abandon", "web", "--output-file", str(export))
    assert_equal(client.json("stack", "list"), [])
    adopted = client.json("stack", "adopt", "--adopt-file", str(export), "--wait", "web")
    assert_equal(adopted["stack_status"], "ADOPT_COMPLETE")
    assert_equal(value_of(), value)


def check_resource_group(client, files):
    client.text("stack", "create", "-t", files["g"], "--wait", "--poll", "1", "many")
    own = client.json("stack", "resource", "list", "many")
    assert_equal([(it["resource_name"], it["resource_type"]) for it in own], [("all", "OS::Heat::ResourceGroup")])
    assert_equal(len(client.json("stack", "resource", "list", "-n", "5", "many")), 3)
    own_events = client.json("stack", "event", "list", "many")
    states = [(it["resource_name"], it["resource_status"]) for it in own_events]
    assert ("all", "CREATE_IN_PROGRESS") in states and ("all", "CREATE_COMPLETE") in states, states
    inner = client.json("stack", "show", own[0]["physical_resource_id"])
    assert inner["stack_name"].startswith("many-all-"), inner["stack_name"]
    members = client.json("stack", "resource", "list", inner["stack_name"] + "/" + inner["id"])
    assert_equal([it["resource_name"] for it in members], ["0", "1"])
    template = client.json("stack", "template", "show", inner["id"])
    member = {"type": "OS::Heat::TestResource", "properties": {"value": "member 1"}}
    assert_equal(template["resources"]["1"], member)
    resource = client.json("stack", "resource", "show", "--with-attr", "resource.1.output", "many", "all")
    assert_equal(resource["attributes"]["resource.1.output"], "member 1")
    # The id that `get_resource` returns for a nested stack is valid in client requests.
    known = client.json("stack", "output", "show", "many", "known")["output_value"]
    assert_equal(client.json("stack", "show", known)["id"], inner["id"])
    client.text("stack", "delete", "-y", "--wait", "many")
    assert_equal(client.json("stack", "show", inner["id"])["stack_status"], "DELETE_COMPLETE")


def check_software_config(client, files):
    """Check a software config and a deployment that belong to no stack."""
    config = client.json("software", "config", "create", "greet", "--group", "script", "--config-file", files["s"])
    assert_equal((config["name"], config["group"], config["config"]), ("greet", "script", "echo $who\n"))
    listed = client.json("software", "config", "list")
    assert_equal([(it["id"], it["name"], it["group"]) for it in listed], [(config["id"], "greet", "script")])
    assert_equal(client.text("software", "config", "show", "--config-only", config["id"]), "echo $who\n\n")
    assert "not found" in client.expect_error("software", "config", "show", "7a4e0b4c-0000-4000-8000-000000000000")
    server = client.json("stack", "resource", "show", "web", "secret")["physical_resource_id"]
    options = ["--config", config["id"], "--server", server, "--signal-transport", "NO_SIGNAL", "--input-value", "who=ann"]
    deployment = client.json("software", "deployment", "create", *options, "first")
    assert_equal((deployment["status"], deployment["server_id"], deployment["action"]), ("IN_PROGRESS", server, "UPDATE"))
    assert_equal([it["Stack Name"] for it in client.json("stack", "list")], ["web"])
    [metadata] = json.loads(client.text("software", "deployment", "metadata", "show", server))
    inputs = {it["name"]: it["value"] for it in metadata["inputs"]}
    assert_equal((metadata["name"], metadata["config"], inputs["who"], inputs["deploy_action"]), ("first", "echo $who\n", "ann", "UPDATE"))
    assert inputs["deploy_signal_id"].startswith("http"), inputs
    agent = json.loads(client.text("stack", "resource", "metadata", "web", "secret"))
    assert_equal([it["id"] for it in agent["deployments"]], [metadata["id"]])
    assert_equal(client.json("software", "deployment", "show", deployment["id"])["status"], "IN_PROGRESS")
    failed = {"status": "FAILED", "status_reason": "no ann", "output_values": {"deploy_stderr": "who?"}}
    client.put(f"software_deployments/{deployment['id']}", failed)
    shown = client.json("software", "deployment", "show", deployment["id"], "--long")
    assert_equal((shown["status"], shown["status_reason"]), ("FAILED", "no ann"))
    assert_equal(shown["output_values"]["deploy_stderr"], "who?")
    good = {"status": "COMPLETE", "output_values": {"deploy_stdout": "hi ann"}}
    client.put(f"software_deployments/{deployment['id']}", good)
    assert_equal(client.json("software", "deployment", "show", deployment["id"], "--long")["output_values"], good["output_values"])
    client.text("software", "deployment", "output", "show", deployment["id"], "deploy_stdout")
    assert "does not exist" in client.expect_error("software", "deployment", "output", "show", deployment["id"], "other")
    server_deployments = client.json("software", "deployment", "list", "--server", server)
    assert_equal([(it["id"], it["status"]) for it in server_deployments], [(deployment["id"], "COMPLETE")])
    assert_equal(client.json("software", "deployment", "list", "--server", "s-3"), [])
    client.text("software", "deployment", "delete", deployment["id"])
    client.text("software", "config", "delete", config["id"])
    assert_equal(client.json("software", "deployment", "list") + client.json("software", "config", "list"), [])


def check_deployment(client, files):
    """Check that the software config and deployment commands also cover resources in a stack."""
    client.text("stack", "create", "-t", files["d"], "built")
    id_of = lambda name: client.json("stack", "resource", "show", "built", name)["physical_resource_id"]
    assert_equal(client.json("software", "config", "show", id_of("script"))["config"], "echo $who")
    while not id_of("run"):
        pass
    shown = client.json("software", "deployment", "show", id_of("run"))
    assert_equal((shown["status"], shown["server_id"], shown["input_values"]), ("IN_PROGRESS", "s-2", {"who": "bob"}))
    assert_equal(client.json("software", "config", "show", shown["config_id"])["config"], "echo $who")
    signal = {"status": "COMPLETE", "output_values": {"deploy_stdout": "hi bob"}}
    client.put(f"software_deployments/{id_of('run')}", signal)
    assert_equal(client.json("stack", "show", "built")["stack_status"], "CREATE_COMPLETE")
    assert_equal(json.loads(client.text("stack", "resource", "metadata", "built", "run"))["1"]["deploy_stdout"], "hi bob")
    client.expect_error("software", "deployment", "delete", id_of("run"))
    client.text("stack", "delete", "-y", "--wait", "built")


def check_stack_resource(client, files):
    """Check that an `OS::Heat::Stack` resource appears as a stack with its own template."""
    client.text("stack", "create", "-t", files["o"], "--wait", "--poll", "1", "outer")
    assert_equal(client.json("stack", "output", "show", "outer", "greeting")["output_value"], "hello from outer-inner")
    [inner] = client.json("stack", "resource", "list", "outer")
    assert_equal(inner["resource_type"], "OS::Heat::Stack")
    template = client.json("stack", "template", "show", inner["physical_resource_id"])
    assert_equal(template["resources"]["greeting"]["type"], "OS::Heat::Value")
    client.text("stack", "delete", "-y", "--wait", "outer")


def check_nested_templates(client, files):
    """Check that nested templates appear as stacks, each with its own parameters and outputs."""
    client.text("stack", "create", "-t", files["b"], "--wait", "--poll", "1", "book")
    word = client.json("stack", "output", "show", "book", "word")["output_value"]
    assert_equal(len(word), 5)
    page = client.json("stack", "resource", "show", "book", "page")
    assert_equal(page["attributes"]["word"], word)
    shown = client.json("stack", "show", page["physical_resource_id"])
    assert_equal((shown["description"], shown["parameters"]["size"]), ("one page", "5"))
    assert_equal([(it["output_key"], it["output_value"]) for it in shown["outputs"]], [("word", word)])
    assert_equal(client.json("stack", "show", shown["stack_name"])["id"], shown["id"])
    events = client.json("stack", "event", "list", shown["id"])
    states = [it["resource_status"] for it in events if it["resource_name"] == shown["stack_name"]]
    assert_equal(states, ["CREATE_IN_PROGRESS", "CREATE_COMPLETE"])
    assert_equal(client.json("stack", "resource", "show", shown["id"], "word")["description"], "the word on it")
    pages = client.json("stack", "resource", "show", "book", "pages")["physical_resource_id"]
    second = client.json("stack", "resource", "show", pages, "1")["physical_resource_id"]
    assert_equal(len(client.json("stack", "output", "show", second, "word")["output_value"]), 3)
    changes = client.json("stack", "update", "--dry-run", "--existing", "--parameter", "size=6", "book")
    assert_equal(sorted(it["resource_name"] for it in changes["updated"]), ["page", "pages"])
    changes = client.json(
        "stack", "update", "--dry-run", "--show-nested", "--existing", "--parameter", "size=6", "book"
    )
    assert_equal([it["resource_name"] for it in changes["replaced"]], ["word"])
    assert_equal(changes["replaced"][0]["stack_name"], shown["stack_name"])
    export = files["dir"] / "book.json"
    client.text("stack", "export", "book", "--output-file", str(export))
    exported = json.loads(export.read_text())
    assert_equal(exported["resources"]["page"]["id"], shown["id"])
    assert_equal(exported["resources"]["pages"]["resources"]["0"]["resources"]["word"]["type"], "OS::Heat::RandomString")
    client.text("stack", "update", "-t", files["b"], "--parameter", "size=6", "--wait", "book")
    assert_equal(client.json("stack", "resource", "show", "book", "page")["resource_status"], "UPDATE_COMPLETE")
    client.text("stack", "delete", "-y", "--wait", "book")


def check_delete(client):
    stack = client.json("stack", "show", "web")["id"]
    client.text("stack", "delete", "-y", "--wait", "web")
    assert_equal(client.json("stack", "list"), [])
    events = [(it["resource_name"], it["resource_status"]) for it in client.json("stack", "event", "list", stack)]
    assert_equal((events[0], events[-1]), (("web", "ADOPT_IN_PROGRESS"), ("web", "DELETE_COMPLETE")))
    assert ("secret", "DELETE_COMPLETE") in events, events


def main(url):
    client = Client(url)
    with tempfile.TemporaryDirectory() as name:
        files = {"dir": Path(name)}
        texts = {"t": TEMPLATE, "e": ENVIRONMENT, "g": GROUP, "b": BOOK, "page": PAGE, "old": OLD, "h": HOOKED, "w": INVALID}
        texts |= {"i": INNER, "o": OUTER, "d": DEPLOYED, "s": "echo $who\n"}
        for key, text in texts.items():
            path = files["dir"] / f"{key}.yaml"
            path.write_text(text)
            files[key] = str(path)
        steps = {
            "templates": lambda: check_templates(client, files),
            "create": lambda: check_create(client, files),
            "show": lambda: check_show(client),
            "pagination": lambda: check_pagination(client),
            "source": lambda: check_source(client),
            "update": lambda: check_update(client, files),
            "replacement": lambda: check_replacement(client),
            "actions": lambda: check_actions(client),
            "abandon_and_adopt": lambda: check_abandon_and_adopt(client, files),
            "resource_group": lambda: check_resource_group(client, files),
            "software_config": lambda: check_software_config(client, files),
            "deployment": lambda: check_deployment(client, files),
            "stack_resource": lambda: check_stack_resource(client, files),
            "nested_templates": lambda: check_nested_templates(client, files),
            "hooks": lambda: check_hooks(client, files),
            "rollback": lambda: check_rollback(client, files),
            "delete": lambda: check_delete(client),
        }
        failed = 0
        for name, step in steps.items():
            try:
                step()
                print(f"{name}: ok")
            except Exception as error:  # noqa: BLE001 - later steps may reveal more failures
                failed += 1
                print(f"{name}: {type(error).__name__}: {error}")
        return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))

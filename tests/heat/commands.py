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
  said: {type: OS::Heat::Value, properties: {value: {get_param: greeting}}, depends_on: secret}
outputs:
  said: {description: what was said, value: {get_attr: [said, value]}}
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
  said:
    type: OS::Heat::Value
    properties: {value: {list_join: [" from ", [{get_param: greeting}, {get_param: "OS::stack_name"}]]}}
outputs:
  said: {value: {get_attr: [said, value]}}
"""
OUTER = """
heat_template_version: 2021-04-16
resources:
  inner:
    type: OS::Heat::Stack
    properties: {template: {get_file: i.yaml}, parameters: {greeting: hello}}
outputs:
  said: {value: {get_attr: [inner, outputs, said]}}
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
resource_registry: {resources: {said: {hooks: pre-create}}}
"""
WRONG = """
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

    def run(self, *words):
        """Run a command and return its exit code, stdout and stderr."""
        out, err = io.StringIO(), io.StringIO()
        with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            code = shell.main([*self.access, *words])
        return code, out.getvalue(), err.getvalue()

    def text(self, *words):
        code, out, err = self.run(*words)
        assert code == 0, f"{' '.join(words)}: {err}"
        return out

    def json(self, *words):
        out = self.text(*words, "-f", "json")
        # Skip the progress output that --wait prints before the JSON.
        start = min(place for place in (out.find("\n{"), out.find("\n["), 0 if out[:1] in "{[" else -1) if place >= 0)
        return json.loads(out[start:])

    def put(self, path, body):
        """Send a PUT request, for operations that have no CLI command."""
        headers = {"Content-Type": "application/json"}
        asked = request.Request(f"{self.access[-1]}/{path}", json.dumps(body).encode(), headers, method="PUT")
        with request.urlopen(asked) as answer:
            return json.load(answer)

    def get(self, path):
        with request.urlopen(f"{self.access[-1]}/{path}") as answer:
            return json.load(answer)

    def refused(self, *words):
        code, _, err = self.run(*words)
        assert code != 0, f"{' '.join(words)} was taken"
        return err


def same(found, expected):
    assert found == expected, f"{found!r}, and not {expected!r}"


def until(look):
    """Poll until the callback returns a truthy value, and return that value."""
    end = time.monotonic() + 60
    while not (found := look()):
        assert time.monotonic() < end, "it does not come"
        time.sleep(0.1)
    return found


def templates(client, files):
    """Check the commands that need no stack."""
    described = client.json("orchestration", "template", "validate", "-t", files["t"])
    same(described["Description"], "two words")
    same(described["Parameters"]["length"]["Type"], "Number")
    versions = client.json("orchestration", "template", "version", "list")
    versions = {it["Version"]: it["Type"] for it in versions}
    same(versions["heat_template_version.2021-04-16"], "hot")
    same(versions["HeatTemplateFormatVersion.2012-12-12"], "cfn")
    older = client.json("orchestration", "template", "function", "list", "HeatTemplateFormatVersion.2012-12-12")
    assert "Fn::GetAtt" in [it["Functions"] for it in older]
    described = client.json("orchestration", "template", "validate", "-t", files["old"])
    same((described["Description"], described["Parameters"]["Size"]["Default"]), ("an old one", 4))
    described = client.json("orchestration", "template", "validate", "--show-nested", "-t", files["b"])
    same(described["NestedParameters"]["page"]["Parameters"]["size"]["Type"], "Number")
    functions = client.json("orchestration", "template", "function", "list", "heat_template_version.2021-04-16")
    assert "get_file" in [it["Functions"] for it in functions]
    types = client.json("orchestration", "resource", "type", "list")
    types = [it["Resource Type"] for it in types]
    assert {"OS::Heat::RandomString", "OS::Heat::ResourceGroup", "OS::Heat::AutoScalingGroup"} <= set(types), types
    assert "Anneal::Nested" not in types
    group = client.json("orchestration", "resource", "type", "show", "OS::Heat::ResourceGroup")
    same(group["properties"]["resource_def"]["required"], True)
    shown = client.json("orchestration", "resource", "type", "show", "OS::Heat::RandomString")
    same(shown["properties"]["length"]["type"], "integer")
    client.text("orchestration", "build", "info")
    client.text("orchestration", "service", "list")


def created(client, files):
    shown = client.json("stack", "create", "-t", files["t"], "-e", files["e"], "--wait", "--poll", "1", "web")
    same(shown["stack_status"], "CREATE_COMPLETE")
    same([it["Stack Name"] for it in client.json("stack", "list")], ["web"])
    by_id = client.json("stack", "show", shown["id"])
    same(by_id["stack_name"], "web")
    same(by_id["description"], "two words")
    same(by_id["parameters"]["length"], "12")
    same(by_id["stack_status_reason"], "Stack CREATE completed successfully")
    assert "already exists" in client.refused("stack", "create", "-t", files["t"], "web")
    assert "could not be found" in client.refused("stack", "show", "nobody") or "not found" in client.refused(
        "stack", "show", "nobody"
    )
    wrong = client.refused("stack", "create", "-t", files["t"], "--parameter", "colour=red", "other")
    assert "colour" in wrong, wrong
    wrong = client.refused("stack", "create", "-t", files["w"], "other")
    text = "Property error: : resources.word.properties.length: : 0 is out of range (min: 1, max: 512)"
    assert text in wrong, wrong


def looked_at(client):
    outputs = client.json("stack", "output", "list", "web")
    same(sorted(it["output_key"] for it in outputs), ["length", "said"])
    same(client.json("stack", "output", "show", "web", "said")["output_value"], "hello")
    resources = client.json("stack", "resource", "list", "web")
    same(sorted(it["resource_name"] for it in resources), ["said", "secret"])
    same({it["resource_status"] for it in resources}, {"CREATE_COMPLETE"})
    secret = client.json("stack", "resource", "show", "web", "secret")
    same(len(secret["attributes"]["value"]), 12)
    same(secret["required_by"], ["said"])
    events = client.json("stack", "event", "list", "web")
    states = [(it["resource_name"], it["resource_status"]) for it in events]
    for expected in [("web", "CREATE_IN_PROGRESS"), ("secret", "CREATE_COMPLETE"), ("web", "CREATE_COMPLETE")]:
        assert expected in states, f"{expected} is not in {states}"
    event = client.json("stack", "event", "show", "web", "secret", next(it["id"] for it in events if it["resource_name"] == "secret"))
    same(event["resource_type"], "OS::Heat::RandomString")
    same(event["physical_resource_id"], secret["physical_resource_id"])
    same(event["resource_properties"], {"length": 12})
    assert secret["physical_resource_id"], secret


def in_pages(client):
    """Check that each page of events matches the corresponding slice of the full list."""
    of_all = lambda query="": [it["id"] for it in client.get(f"stacks/web/events{query}")["events"]]
    newest_first = of_all()
    assert len(newest_first) >= 6 and len(set(newest_first)) == len(newest_first), newest_first
    same(of_all("?limit=3"), newest_first[:3])
    same(of_all(f"?limit=2&marker={newest_first[2]}"), newest_first[3:5])
    same(of_all(f"?sort_dir=asc&marker={newest_first[4]}"), newest_first[3::-1])


def hooked(client, files):
    """Check that a resource waits until its hook is cleared, and that polling returns the hook's event."""
    client.text("stack", "create", "-t", files["t"], "-e", files["h"], "careful")
    waiting = until(lambda: client.json("stack", "hook", "poll", "careful"))
    same([it["Resource Status Reason"] for it in waiting], ["CREATE paused until Hook pre-create is cleared"])
    same([it["Resource Status"] for it in waiting], ["INIT_COMPLETE"])
    client.text("stack", "hook", "clear", "careful", "said")
    until(lambda: client.json("stack", "show", "careful")["stack_status"] == "CREATE_COMPLETE")
    reasons = [it["resource_status_reason"] for it in client.json("stack", "event", "list", "careful")]
    assert "Hook pre-create is cleared" in reasons, reasons
    client.text("stack", "delete", "-y", "--wait", "careful")


def gone_back(client, files):
    """Check that a client waiting for a stack sees the failure before the rollback."""
    template = files["dir"] / "fail.yaml"
    template.write_text(
        "heat_template_version: 2021-04-16\nresources: {a: {type: OS::Heat::TestResource, properties: {fail: true}}}\n"
    )
    client.refused("stack", "create", "-t", str(template), "--enable-rollback", "--wait", "--poll", "1", "bad")
    events = client.json("stack", "event", "list", "bad")
    own = [(it["resource_status"], it["resource_status_reason"]) for it in events if it["resource_name"] == "bad"]
    assert ("CREATE_FAILED", "Resource CREATE failed: ValueError: resources.a: Test Resource failed a") in own, own
    client.text("stack", "delete", "-y", "--wait", "bad")


def source(client):
    template = client.json("stack", "template", "show", "web")
    same(template["resources"]["secret"]["type"], "OS::Heat::RandomString")
    same(str(client.json("stack", "environment", "show", "web")["parameters"]["length"]), "12")
    client.text("stack", "file", "list", "web")


def updated(client, files):
    changes = client.json("stack", "update", "--dry-run", "-t", files["t"], "--parameter", "greeting=hi", "web")
    assert changes, "a preview"
    shown = client.json(
        "stack", "update", "--existing", "--parameter", "greeting=hi", "--wait", "web"
    )
    same(shown["stack_status"], "UPDATE_COMPLETE")
    same(client.json("stack", "output", "show", "web", "said")["output_value"], "hi")
    same(client.json("stack", "output", "show", "web", "length")["output_value"], 12)
    # A new template may omit a parameter that was set earlier.
    less = files["dir"] / "less.yaml"
    less.write_text("heat_template_version: 2021-04-16\nresources: {}\n")
    client.text("stack", "update", "--existing", "-t", str(less), "--wait", "web")
    client.json("stack", "update", "-t", files["t"], "--wait", "web")
    same(client.json("stack", "output", "show", "web", "said")["output_value"], "hello")
    same(client.json("stack", "output", "show", "web", "length")["output_value"], 8)
    client.text("stack", "update", "-t", files["t"], "--tags", "one,two", "--wait", "web")
    same([it["Stack Name"] for it in client.json("stack", "list", "--tags", "one")], ["web"])
    same(client.json("stack", "list", "--tags", "three"), [])


def replaced(client):
    """Check that events of the secret that the previous update replaced keep the old physical id."""
    events = client.json("stack", "event", "list", "web")
    of_secret = [it for it in events if it["resource_name"] == "secret"]
    ids = [it["physical_resource_id"] for it in of_secret if it["resource_status"] == "DELETE_COMPLETE"]
    made = [it["physical_resource_id"] for it in of_secret if it["resource_status"] == "CREATE_COMPLETE"]
    now = client.json("stack", "resource", "show", "web", "secret")["physical_resource_id"]
    assert ids and set(ids) < set(made) and now in made and now not in ids, (now, made, ids)


def operated(client):
    client.text("stack", "check", "--wait", "web")
    refused = client.refused("stack", "cancel", "web")
    assert "cancel" in refused.lower(), refused
    client.text("stack", "suspend", "--wait", "web")
    events = client.json("stack", "event", "list", "--resource", "secret", "web")
    same([it["resource_status"] for it in events][-2:], ["SUSPEND_IN_PROGRESS", "SUSPEND_COMPLETE"])
    client.text("stack", "resume", "--wait", "web")
    secret = client.json("stack", "resource", "show", "web", "secret")["physical_resource_id"]
    client.text("stack", "resource", "mark", "unhealthy", "web", secret, "it smells")
    snapshot = client.json("stack", "snapshot", "create", "--name", "first", "web")
    same([it["name"] for it in client.json("stack", "snapshot", "list", "web")], ["first"])
    same(client.json("stack", "show", "web")["stack_status"], "SNAPSHOT_COMPLETE")
    kept = client.json("stack", "snapshot", "show", "web", snapshot["ID"])["snapshot"]
    same((kept["status"], kept["data"]["resources"]["said"]["type"]), ("COMPLETE", "OS::Heat::Value"))
    client.text("stack", "snapshot", "restore", "web", snapshot["ID"])
    client.text("stack", "snapshot", "delete", "-y", "web", snapshot["ID"])
    client.text("stack", "failures", "list", "web")


def moved(client, files):
    """Check that abandoning and adopting a stack preserves it, including its secrets."""
    export = files["dir"] / "export.json"
    value_of = lambda: client.json("stack", "resource", "show", "web", "secret")["attributes"]["value"]
    value = value_of()
    client.text("stack", "export", "web", "--output-file", str(export))
    client.text("stack", "abandon", "web", "--output-file", str(export))
    same(client.json("stack", "list"), [])
    adopted = client.json("stack", "adopt", "--adopt-file", str(export), "--wait", "web")
    same(adopted["stack_status"], "ADOPT_COMPLETE")
    same(value_of(), value)


def nested(client, files):
    client.text("stack", "create", "-t", files["g"], "--wait", "--poll", "1", "many")
    own = client.json("stack", "resource", "list", "many")
    same([(it["resource_name"], it["resource_type"]) for it in own], [("all", "OS::Heat::ResourceGroup")])
    same(len(client.json("stack", "resource", "list", "-n", "5", "many")), 3)
    own_events = client.json("stack", "event", "list", "many")
    states = [(it["resource_name"], it["resource_status"]) for it in own_events]
    assert ("all", "CREATE_IN_PROGRESS") in states and ("all", "CREATE_COMPLETE") in states, states
    inner = client.json("stack", "show", own[0]["physical_resource_id"])
    assert inner["stack_name"].startswith("many-all-"), inner["stack_name"]
    members = client.json("stack", "resource", "list", inner["stack_name"] + "/" + inner["id"])
    same([it["resource_name"] for it in members], ["0", "1"])
    template = client.json("stack", "template", "show", inner["id"])
    member = {"type": "OS::Heat::TestResource", "properties": {"value": "member 1"}}
    same(template["resources"]["1"], member)
    asked = client.json("stack", "resource", "show", "--with-attr", "resource.1.output", "many", "all")
    same(asked["attributes"]["resource.1.output"], "member 1")
    # The id that `get_resource` returns for a nested stack is valid in client requests.
    known = client.json("stack", "output", "show", "many", "known")["output_value"]
    same(client.json("stack", "show", known)["id"], inner["id"])
    client.text("stack", "delete", "-y", "--wait", "many")
    same(client.json("stack", "show", inner["id"])["stack_status"], "DELETE_COMPLETE")


def configured(client, files):
    """Check a software config and a deployment that belong to no stack."""
    config = client.json("software", "config", "create", "greet", "--group", "script", "--config-file", files["s"])
    same((config["name"], config["group"], config["config"]), ("greet", "script", "echo $who\n"))
    listed = client.json("software", "config", "list")
    same([(it["id"], it["name"], it["group"]) for it in listed], [(config["id"], "greet", "script")])
    same(client.text("software", "config", "show", "--config-only", config["id"]), "echo $who\n\n")
    assert "not found" in client.refused("software", "config", "show", "7a4e0b4c-0000-4000-8000-000000000000")
    server = client.json("stack", "resource", "show", "web", "secret")["physical_resource_id"]
    how = ["--config", config["id"], "--server", server, "--signal-transport", "NO_SIGNAL", "--input-value", "who=ann"]
    made = client.json("software", "deployment", "create", *how, "first")
    same((made["status"], made["server_id"], made["action"]), ("IN_PROGRESS", server, "UPDATE"))
    same([it["Stack Name"] for it in client.json("stack", "list")], ["web"])
    [told] = json.loads(client.text("software", "deployment", "metadata", "show", server))
    inputs = {it["name"]: it["value"] for it in told["inputs"]}
    same((told["name"], told["config"], inputs["who"], inputs["deploy_action"]), ("first", "echo $who\n", "ann", "UPDATE"))
    assert inputs["deploy_signal_id"].startswith("http"), inputs
    agent = json.loads(client.text("stack", "resource", "metadata", "web", "secret"))
    same([it["id"] for it in agent["deployments"]], [told["id"]])
    same(client.json("software", "deployment", "show", made["id"])["status"], "IN_PROGRESS")
    failed = {"status": "FAILED", "status_reason": "no ann", "output_values": {"deploy_stderr": "who?"}}
    client.put(f"software_deployments/{made['id']}", failed)
    shown = client.json("software", "deployment", "show", made["id"], "--long")
    same((shown["status"], shown["status_reason"]), ("FAILED", "no ann"))
    same(shown["output_values"]["deploy_stderr"], "who?")
    good = {"status": "COMPLETE", "output_values": {"deploy_stdout": "hi ann"}}
    client.put(f"software_deployments/{made['id']}", good)
    same(client.json("software", "deployment", "show", made["id"], "--long")["output_values"], good["output_values"])
    client.text("software", "deployment", "output", "show", made["id"], "deploy_stdout")
    assert "does not exist" in client.refused("software", "deployment", "output", "show", made["id"], "other")
    of_server = client.json("software", "deployment", "list", "--server", server)
    same([(it["id"], it["status"]) for it in of_server], [(made["id"], "COMPLETE")])
    same(client.json("software", "deployment", "list", "--server", "s-3"), [])
    client.text("software", "deployment", "delete", made["id"])
    client.text("software", "config", "delete", config["id"])
    same(client.json("software", "deployment", "list") + client.json("software", "config", "list"), [])


def deployed(client, files):
    """Check that the software config and deployment commands also cover resources in a stack."""
    client.text("stack", "create", "-t", files["d"], "built")
    id_of = lambda name: client.json("stack", "resource", "show", "built", name)["physical_resource_id"]
    same(client.json("software", "config", "show", id_of("script"))["config"], "echo $who")
    while not id_of("run"):
        pass
    shown = client.json("software", "deployment", "show", id_of("run"))
    same((shown["status"], shown["server_id"], shown["input_values"]), ("IN_PROGRESS", "s-2", {"who": "bob"}))
    same(client.json("software", "config", "show", shown["config_id"])["config"], "echo $who")
    said = {"status": "COMPLETE", "output_values": {"deploy_stdout": "hi bob"}}
    client.put(f"software_deployments/{id_of('run')}", said)
    same(client.json("stack", "show", "built")["stack_status"], "CREATE_COMPLETE")
    same(json.loads(client.text("stack", "resource", "metadata", "built", "run"))["1"]["deploy_stdout"], "hi bob")
    client.refused("software", "deployment", "delete", id_of("run"))
    client.text("stack", "delete", "-y", "--wait", "built")


def templated(client, files):
    """Check that an `OS::Heat::Stack` resource appears as a stack with its own template."""
    client.text("stack", "create", "-t", files["o"], "--wait", "--poll", "1", "outer")
    same(client.json("stack", "output", "show", "outer", "said")["output_value"], "hello from outer-inner")
    [inner] = client.json("stack", "resource", "list", "outer")
    same(inner["resource_type"], "OS::Heat::Stack")
    template = client.json("stack", "template", "show", inner["physical_resource_id"])
    same(template["resources"]["said"]["type"], "OS::Heat::Value")
    client.text("stack", "delete", "-y", "--wait", "outer")


def inside(client, files):
    """Check that nested templates appear as stacks, each with its own parameters and outputs."""
    client.text("stack", "create", "-t", files["b"], "--wait", "--poll", "1", "book")
    word = client.json("stack", "output", "show", "book", "word")["output_value"]
    same(len(word), 5)
    page = client.json("stack", "resource", "show", "book", "page")
    same(page["attributes"]["word"], word)
    shown = client.json("stack", "show", page["physical_resource_id"])
    same((shown["description"], shown["parameters"]["size"]), ("one page", "5"))
    same([(it["output_key"], it["output_value"]) for it in shown["outputs"]], [("word", word)])
    same(client.json("stack", "show", shown["stack_name"])["id"], shown["id"])
    events = client.json("stack", "event", "list", shown["id"])
    states = [it["resource_status"] for it in events if it["resource_name"] == shown["stack_name"]]
    same(states, ["CREATE_IN_PROGRESS", "CREATE_COMPLETE"])
    same(client.json("stack", "resource", "show", shown["id"], "word")["description"], "the word on it")
    pages = client.json("stack", "resource", "show", "book", "pages")["physical_resource_id"]
    second = client.json("stack", "resource", "show", pages, "1")["physical_resource_id"]
    same(len(client.json("stack", "output", "show", second, "word")["output_value"]), 3)
    changes = client.json("stack", "update", "--dry-run", "--existing", "--parameter", "size=6", "book")
    same(sorted(it["resource_name"] for it in changes["updated"]), ["page", "pages"])
    changes = client.json(
        "stack", "update", "--dry-run", "--show-nested", "--existing", "--parameter", "size=6", "book"
    )
    same([it["resource_name"] for it in changes["replaced"]], ["word"])
    same(changes["replaced"][0]["stack_name"], shown["stack_name"])
    export = files["dir"] / "book.json"
    client.text("stack", "export", "book", "--output-file", str(export))
    exported = json.loads(export.read_text())
    same(exported["resources"]["page"]["id"], shown["id"])
    same(exported["resources"]["pages"]["resources"]["0"]["resources"]["word"]["type"], "OS::Heat::RandomString")
    client.text("stack", "update", "-t", files["b"], "--parameter", "size=6", "--wait", "book")
    same(client.json("stack", "resource", "show", "book", "page")["resource_status"], "UPDATE_COMPLETE")
    client.text("stack", "delete", "-y", "--wait", "book")


def deleted(client):
    stack = client.json("stack", "show", "web")["id"]
    client.text("stack", "delete", "-y", "--wait", "web")
    same(client.json("stack", "list"), [])
    events = [(it["resource_name"], it["resource_status"]) for it in client.json("stack", "event", "list", stack)]
    same((events[0], events[-1]), (("web", "ADOPT_IN_PROGRESS"), ("web", "DELETE_COMPLETE")))
    assert ("secret", "DELETE_COMPLETE") in events, events


def main(url):
    client = Client(url)
    with tempfile.TemporaryDirectory() as name:
        files = {"dir": Path(name)}
        texts = {"t": TEMPLATE, "e": ENVIRONMENT, "g": GROUP, "b": BOOK, "page": PAGE, "old": OLD, "h": HOOKED, "w": WRONG}
        texts |= {"i": INNER, "o": OUTER, "d": DEPLOYED, "s": "echo $who\n"}
        for key, text in texts.items():
            path = files["dir"] / f"{key}.yaml"
            path.write_text(text)
            files[key] = str(path)
        steps = {
            "templates": lambda: templates(client, files),
            "created": lambda: created(client, files),
            "looked_at": lambda: looked_at(client),
            "in_pages": lambda: in_pages(client),
            "source": lambda: source(client),
            "updated": lambda: updated(client, files),
            "replaced": lambda: replaced(client),
            "operated": lambda: operated(client),
            "moved": lambda: moved(client, files),
            "nested": lambda: nested(client, files),
            "configured": lambda: configured(client, files),
            "deployed": lambda: deployed(client, files),
            "templated": lambda: templated(client, files),
            "inside": lambda: inside(client, files),
            "hooked": lambda: hooked(client, files),
            "gone_back": lambda: gone_back(client, files),
            "deleted": lambda: deleted(client),
        }
        failed = 0
        for name, step in steps.items():
            try:
                step()
                print(f"{name}: as with Heat")
            except Exception as error:  # Continue, because later steps may reveal more failures.
                failed += 1
                print(f"{name}: {type(error).__name__}: {error}")
        return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))

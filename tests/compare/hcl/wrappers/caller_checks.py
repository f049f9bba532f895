"""Ansible, tftest and conftest, each on the `service` configuration."""

import sys
from pathlib import Path

import tftest
from lab import FIXTURES, Lab, expect, expect_text


def ansible(lab: Lab) -> None:
    project = lab.copy("service")
    # The module leaves its plans in the temporary directory.
    lab.env["TMPDIR"] = str(lab.root)
    playbook = Path(sys.executable).with_name("ansible-playbook")
    variables = [f"project={project}", f"binary={lab.engine}"]
    flags = [f"--extra-vars={variable}" for variable in variables]
    lab.run(lab.root, str(playbook), *flags, str(FIXTURES / "playbook.yaml"))


def python_tftest(lab: Lab) -> None:
    module = tftest.TerraformTest(str(lab.copy("service")), binary=lab.engine)
    # The `env` argument would only add to this process's environment.
    module.env = lab.env
    variables = {"names": ["a", "b"]}
    module.setup(cleanup_on_exit=False)

    plan = module.plan(output=True, tf_vars=variables)
    expect(plan.variables["names"], ["a", "b"], "the plan's variable")
    expect(plan.outputs["names"], ["a", "b"], "the planned output")
    expect(plan.resources['random_id.server["b"]']["values"]["byte_length"], 4, "a planned value")
    actions = [change["change"]["actions"] for change in plan.resource_changes.values()]
    expect(actions, [["create"]] * 3, "the planned actions")

    expect_text(module.apply(tf_vars=variables), "3 added, 0 changed, 0 destroyed")
    outputs = module.output()
    expect(outputs.sensitive, ("ids",), "the sensitive outputs")
    servers = module.state_pull().resources["None.random_id.server"]["instances"]
    stored = {server["index_key"]: server["attributes"]["hex"] for server in servers}
    expect(outputs["ids"], stored, "the output of the stored ids")

    expect_text(module.destroy(tf_vars=variables), "3 destroyed")
    expect(dict(module.output()), {}, "the outputs after the destroy")


def expect_verdict(lab: Lab, project: Path, plan: str, public: str) -> None:
    (lab.root / "plan.json").write_text(lab.run(project, lab.engine, "show", "-json", plan).stdout)
    code, verdict = (
        (1, "terraform_data.firewall is public") if public == "true" else (0, "1 passed")
    )
    command = ["conftest", "test", "--no-color", "--policy", str(FIXTURES / "policy"), "plan.json"]
    expect_text(lab.run(lab.root, *command, codes=(code,)).stdout, verdict)


def conftest_saved_plan(lab: Lab) -> None:
    project = lab.copy("service")
    lab.run(project, lab.engine, "init")
    for public in ("false", "true"):
        lab.run(project, lab.engine, "plan", "-out=saved", f"-var=public={public}")
        expect_verdict(lab, project, "saved", public)


def conftest_review(lab: Lab) -> None:
    project = lab.copy("service")
    lab.start_cluster(1)
    lab.run(project, lab.engine, "init")
    seen: set[str] = set()
    for public in ("false", "true"):
        lab.run(project, lab.engine, "plan", "-request-review", f"-var=public={public}")
        (review,) = (review for review in lab.query("review", "list") if review["id"] not in seen)
        seen.add(review["id"])
        expect(review["state"], "pending", "the review")
        expect_verdict(lab, project, f"-review={review['id']}", public)

"""Checks incremental plans against full plans, over random edits to callers and public modules.

The member runs with ANNEAL_INCREMENTAL_PLANS=verify, so a command fails if the two plans differ.
Independently of that, a plan that reads every object must be empty after each apply. Restarts,
drift, state edits and partial or failed applies come between the edits.
"""

import argparse
import difflib
import random
import re
import shutil
import socket
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import descendants
import differential
import workspace
from compare import COMMAND_TIMEOUT_SECONDS
from inventory import Inventory
from mutations import mutated
from services import serve

CONFIGURATIONS = Path(__file__).parent / "incremental"
# The tag of each public module, and an expression to record in a module without resources. A plan
# skips resource instances, so it could never be seen to skip such a module.
PUBLIC_MODULES = {
    "cloudposse/terraform-null-label": ("0.25.0", "[local.id, local.tags]"),
    "hashicorp/terraform-cidr-subnets": ("v1.0.0", "local.network_objs"),
    "hashicorp/terraform-template-dir": ("v1.0.2", "[local.template_file_contents]"),
    "terraform-aws-modules/terraform-aws-s3-bucket": ("v5.15.4", ""),
    "terraform-aws-modules/terraform-aws-ssm-parameter": ("v2.1.1", ""),
}
PROBE = """
resource "terraform_data" "probe" {{
  input = {}
}}

output "probe" {{
  value = terraform_data.probe.id
}}
"""
SECRET = "never-logged"
# Text that no command may print, even for an invalid configuration.
ALARMS = ("ANNEAL_INCREMENTAL_PLANS", "internal error")
# Keeps background drift checks out of the run, so that a seed repeats.
APPLY = ("apply", "--yes", "--observe-interval", "1000h")


class Mismatch(Exception):
    pass


@dataclass
class Lab:
    """A copy of a configuration, with its member and its cloud."""

    program: Path
    directory: Path
    env: dict[str, str]
    # Changes or deletes an object in the cloud.
    drift: Callable[[random.Random], object]
    member: subprocess.Popen[bytes] | None = None
    history: list[str] = field(default_factory=list)

    @property
    def log(self) -> Path:
        return self.directory.parent / "member.log"

    def restart(self) -> None:
        if self.member:
            self.member.kill()
            self.member.wait()
        else:
            with socket.create_server(("127.0.0.1", 0)) as probe:
                self.env["ANNEAL_ENDPOINTS"] = f"127.0.0.1:{probe.getsockname()[1]}"
        self.history.append("start the member")
        flags = ["--data-dir", "member", "--listen", self.env["ANNEAL_ENDPOINTS"]]
        settings = {
            "ANNEAL_INCREMENTAL_PLANS": "verify",
            "ANNEAL_LOG": "info,anneal_changes::configuration=debug",
        }
        with self.log.open("a") as log:
            self.member = subprocess.Popen(
                [self.program, "serve", *flags],
                cwd=self.directory.parent,
                env=self.env | settings,
                stdout=log,
                stderr=log,
            )
        while self.attempt("stack", "list").returncode != 0:
            if self.member.poll() is not None:
                raise SystemExit(f"the member did not start:\n{self.log.read_text()}")

    def attempt(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs a command that may fail, provided that it prints none of the `ALARMS`."""
        plans = len(self.skipped())
        result = subprocess.run(
            [self.program, *arguments],
            cwd=self.directory,
            env=self.env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_TIMEOUT_SECONDS,
            check=False,
        )
        outcome = f"exit code {result.returncode}, skipped {self.skipped()[plans:]}"
        error = re.findall(r"(?im)^\W*(error.*)", result.stdout)[:1]
        self.history.append(" ".join(["$ anneal", *arguments, "#", outcome, *error]))
        words = " ".join(result.stdout.split())
        if any(alarm in words for alarm in ALARMS):
            raise Mismatch(result.stdout)
        return result

    def run(self, *arguments: str) -> str:
        result = self.attempt(*arguments)
        if result.returncode != 0:
            raise Mismatch(result.stdout)
        return result.stdout

    def skipped(self) -> list[int]:
        """Returns the number of instances that each plan has skipped."""
        counts = re.findall(r"planned a configuration.* omitted=(\d+)", self.log.read_text())
        return [int(count) for count in counts]


class Run:
    """A random sequence of steps. Between two steps, the files are a valid configuration."""

    def __init__(self, lab: Lab, seed: int) -> None:
        self.lab, self.rng = lab, random.Random(seed)
        paths = sorted(path for path in lab.directory.rglob("*") if path.is_file())
        self.files = {str(path.relative_to(lab.directory)): path.read_text() for path in paths}
        self.earlier = [self.files]
        self.counts: Counter[str] = Counter()

    def write(self, files: dict[str, str]) -> None:
        for name in (name for name in files if files[name] != self.files[name]):
            old, new = self.files[name].splitlines(), files[name].splitlines()
            self.lab.history += difflib.unified_diff(old, new, name, name, n=1, lineterm="")
            (self.lab.directory / name).write_text(files[name])
        self.files = files

    def try_files(self, files: dict[str, str]) -> bool:
        """Keeps `files` if they can be planned."""
        before = self.files
        self.write(files)
        is_valid = self.lab.attempt("plan").returncode == 0
        if not is_valid:
            self.write(before)
        return is_valid

    def edit(self) -> None:
        name, text = "main.tf", self.files["main.tf"]
        while text == self.files[name]:
            sources = [name for name in self.files if name.endswith(".tf")]
            name = self.rng.choice(["main.tf"] * 4 + sources + list(self.files))
            text = mutated(self.rng, name, self.files[name])
        self.counts["edits"] += 1
        self.counts["edits to public modules"] += name.startswith("terraform-")
        self.counts["rejected edits"] += not self.try_files(self.files | {name: text})

    def revert(self) -> None:
        """Returns to files that an outdated record may still describe."""
        self.try_files(self.rng.choice(self.earlier[-4:]))

    def apply(self, *arguments: str) -> None:
        if self.lab.attempt(*(arguments or APPLY)).returncode != 0:
            self.counts["failed applies"] += 1
            return
        self.counts["applies"] += 1
        self.earlier.append(self.files)
        flags = [["--refresh"], []][: self.rng.randint(1, 2)]
        for flag in self.rng.sample(flags, len(flags)):
            self.lab.run("plan", "--detailed-exitcode", *flag)

    def apply_saved(self) -> None:
        if self.lab.attempt("plan", "--out", "../saved").returncode == 0:
            self.apply("apply", "../saved", "--yes")

    def apply_in_full(self) -> None:
        self.apply(*APPLY, "--refresh")

    def apply_partly(self) -> None:
        flag = self.rng.choice(["--target", "--exclude", "--replace"])
        self.lab.attempt(*APPLY, flag, self.instance())

    def apply_in_outage(self) -> None:
        outage = self.lab.directory.parent / "outage"
        self.drift()
        outage.touch()
        self.counts["failed applies"] += self.lab.attempt(*APPLY).returncode != 0
        outage.unlink()

    def drift(self) -> None:
        self.lab.history.append(f"drift: {self.lab.drift(self.rng)}")
        if self.rng.random() < 0.3:
            self.lab.attempt(*APPLY, "--refresh-only")
        self.lab.attempt("stack", "check", self.lab.directory.name)

    def instance(self) -> str:
        addresses = self.lab.run("tofu", "state", "list").splitlines()
        return self.rng.choice([it for it in addresses if "terraform_data." in it])

    def edit_state(self) -> None:
        address = self.instance()
        elsewhere = self.instance().rpartition("terraform_data.")[0] + "terraform_data.moved"
        commands = [
            [["taint", address]],
            [["taint", address], ["untaint", address]],
            [["state", "mv", address, elsewhere]],
            [["state", "rm", address]],
            [["state", "rm", address], ["import", address, "imported"]],
        ]
        for command in self.rng.choice(commands):
            self.lab.attempt("tofu", *command)
            self.lab.attempt("plan")

    def restart(self) -> None:
        self.lab.restart()

    def perform(self, steps: int) -> None:
        weights = {
            self.edit: 24,
            self.revert: 3,
            self.apply: 9,
            self.apply_saved: 1,
            self.apply_in_full: 1,
            self.apply_partly: 1,
            self.apply_in_outage: 1,
            self.drift: 2,
            self.edit_state: 2,
            self.restart: 2,
        }
        self.lab.restart()
        self.lab.run(*APPLY)
        for step in self.rng.choices(list(weights), list(weights.values()), k=steps):
            step()
        self.apply()
        skipped = self.lab.skipped()
        self.counts["incremental plans"] = sum(count > 0 for count in skipped)
        self.counts["skipped instances"] = sum(skipped)
        if not any(skipped):
            raise Mismatch("no plan was incremental")
        if SECRET in self.lab.log.read_text():
            raise Mismatch("the member has logged the secret")


@contextmanager
def local_lab(args: argparse.Namespace) -> Iterator[Lab]:
    with differential.tool(str(args.anneal), args.provider) as tool, descendants.adopted():
        objects = tool.backend.objects
        for name in ("outside", "setting"):
            objects[name] = {"id": name, "name": name, "value": 1}

        def drift(rng: random.Random) -> object:
            chosen = rng.choice(sorted(objects.values(), key=lambda it: str(it["name"])))
            chosen["value"] += 1
            if chosen["id"] != chosen["name"] and rng.random() < 0.3:
                return f"delete {objects.pop(chosen['id'])}"
            return chosen

        tool.env["TF_VAR_endpoint"] = f"http://127.0.0.1:{tool.backend.server_port}"
        tool.env["TF_VAR_outage"] = str(tool.directory.parent / "outage")
        yield Lab(args.anneal, tool.directory, tool.env, drift)


@contextmanager
def aws_lab(args: argparse.Namespace) -> Iterator[Lab]:
    with (
        tempfile.TemporaryDirectory() as scratch,
        descendants.adopted(),
        serve(args.moto, None) as services,
    ):
        services.replays = False
        inherited = services.environment(Path(scratch)).items()
        env = {name: value for name, value in inherited if not name.startswith("ANNEAL_")}
        env["ANNEAL_HOST_DIR"] = f"{scratch}/host"
        inventory = Inventory(services.moto)

        def drift(rng: random.Random) -> object:
            names = sorted(
                it["Name"] for it in inventory.ssm("DescribeParameters", {})["Parameters"]
            )
            deleted = rng.sample(names, min(1, len(names)))
            return inventory.ssm("DeleteParameters", {"Names": deleted or ["none"]})

        yield Lab(args.anneal, Path(scratch, "app"), env, drift)


def install(configuration: Path, clones: Path, directory: Path) -> None:
    """Copies a configuration and the public modules that it calls. Clones the missing modules."""
    shutil.copytree(configuration, directory)
    callers = "".join(path.read_text() for path in configuration.rglob("*.tf"))
    for repository, (tag, probed) in PUBLIC_MODULES.items():
        clone = clones / repository
        if clone.name not in callers:
            continue
        if not clone.exists():
            url = f"https://github.com/{repository}.git"
            subprocess.run(["git", "clone", "-q", "--depth=1", "-b", tag, url, clone], check=True)
        # An edit finds the names to refer to in the file that it changes.
        sources = [path.read_text() for path in sorted(clone.glob("*.tf"))]
        (directory / clone.name).mkdir()
        text = "\n".join(sources) + (PROBE.format(probed) if probed else "")
        (directory / clone.name / "main.tf").write_text(text)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    absolute = workspace.absolute
    parser.add_argument("--anneal", type=absolute, required=True, help="the anneal binary")
    parser.add_argument("--provider", type=absolute, required=True, help="the test provider")
    parser.add_argument("--clones", type=absolute, required=True, help="holds OWNER/NAME/")
    parser.add_argument("--moto", help="moto's server program, to use the AWS modules")
    parser.add_argument("--seed", type=int, default=0, help="the seed of the first sequence")
    parser.add_argument("--sequences", type=int, default=5)
    parser.add_argument("--steps", type=int, default=60, help="steps per sequence")
    parser.add_argument("--verbose", action="store_true", help="also print passing sequences")
    args = parser.parse_args()
    name, new_lab = ("aws", aws_lab) if args.moto else ("local", local_lab)
    total: Counter[str] = Counter()
    for seed in range(args.seed, args.seed + args.sequences):
        with new_lab(args) as lab:
            lab.env["TF_VAR_secret"] = SECRET
            install(CONFIGURATIONS / name, args.clones, lab.directory)
            run = Run(lab, seed)
            try:
                run.perform(args.steps)
            except Mismatch as mismatch:
                lab.history.append(str(mismatch))
                run.counts["failed sequences"] += 1
        if args.verbose or run.counts["failed sequences"]:
            print(*lab.history, sep="\n")
        print(f"seed {seed}: {dict(run.counts)}", flush=True)
        total.update(run.counts)
    print(f"total: {dict(total)}")
    return int(total["failed sequences"] > 0 or total["incremental plans"] == 0)


if __name__ == "__main__":
    sys.exit(main())

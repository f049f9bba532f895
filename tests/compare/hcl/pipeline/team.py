"""A team with one repository and one account, and what its jobs have left behind in a step."""

import contextlib
import itertools
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

from control_plane import Object
from job import Job
from side import Side
from support import run
from wrappers.lab import CheckFailed

REPOSITORIES = Path(__file__).with_name("repositories")
IGNORED = ".terraform/\nbuild/\ndist/\ngenerated/\n*.zip\n"

Step = Callable[["Team"], None]


class Team:
    def __init__(self, side: Side, name: str) -> None:
        self.side, self.cloud, self.name = side, side.cloud, name
        self.repository = side.directory / "repositories" / name
        # The configuration in which jobs run by default.
        self.root = "app"
        self.step, self.job_numbers = "", itertools.count(1)
        self.notes: dict[str, object] = {}
        self.objects: dict[str, Object] = {}
        self.saved_plan = Path("missing.tfplan")
        self.cloud.add_account(name)
        shutil.copytree(REPOSITORIES / name, self.repository)
        self.git("init", "--initial-branch=main")
        for backend in self.repository.glob("*/backend.tf"):
            command = [side.real_tofu, "init", "-backend=false"]
            subprocess.run(command, cwd=backend.parent, env=side.env, capture_output=True, check=True)
        self.write(".gitignore", IGNORED)

    def perform(self, step: Step) -> dict[str, object]:
        """Returns the values to compare."""
        self.step, self.job_numbers, self.notes = step.__name__, itertools.count(1), {}
        step(self)
        return self.notes

    def git(self, *arguments: str) -> None:
        run("git", "-C", self.repository, *arguments)

    def commit(self) -> None:
        self.git("add", "--all")
        self.git("commit", "--message=Change the infrastructure")

    def write(self, path: str, text: str) -> None:
        (self.repository / path).write_text(text)
        self.commit()

    def edit(self, path: str, old: str, new: str) -> None:
        text = (self.repository / path).read_text()
        if old not in text:
            raise CheckFailed(f"{path} does not contain {old!r}")
        self.write(path, text.replace(old, new))

    def enable(self, path: str) -> None:
        """Adds a prepared file to its configuration, by removing the suffix `.later`."""
        self.git("mv", f"{path}.later", path)
        self.commit()

    @contextlib.contextmanager
    def job(
        self,
        root: str = "",
        *,
        role: str = "writer",
        account: str = "",
        clone: str = "--depth=1",
        init: str | None = "",
    ) -> Iterator[Job]:
        """Clones and runs `tofu init` with these flags. Afterwards, records the checkout and the cloud."""
        number, login = next(self.job_numbers), self.cloud.log_in(account or self.name, role)

        def note(subject: str, value: object) -> None:
            self.notes[f"job {number}: {subject}"] = value

        job = Job(self.side, f"{self.name}-{self.step}-{number}", login, root or self.root, note)
        try:
            run("git", "clone", *clone.split(), self.repository.as_uri(), job.checkout)
            job.run(f"git remote set-url origin https://git.example.invalid/acme/{self.name}.git")
            if init is not None:
                job.run(f"tofu init {init}")
            yield job
            self.notes[f"job {number}: files"] = job.changed_files()
        finally:
            for command in job.commands:
                command.kill()
            self.cloud.revoke(login)
            self.notes[f"job {number}: objects"] = self.observe()
            shutil.rmtree(job.runner)

    def apply(self, flags: str = "", root: str = "") -> None:
        """Runs the job that follows a merge."""
        with self.job(root) as job:
            job.apply(flags)

    def observe(self) -> dict[str, object]:
        """Returns the changes to objects since the last call, so that a difference counts in a single step."""
        before, self.objects = self.objects, self.cloud.objects(self.name)
        changes: dict[str, object] = dict.fromkeys(before.keys() - self.objects.keys(), "deleted")
        for key, now in self.objects.items():
            if key not in before:
                changes[key] = {"created": content(now)}
            elif before[key]["metadata"]["uid"] != now["metadata"]["uid"]:
                changes[key] = {"replaced": content(now)}
            elif content(before[key]) != content(now):
                changes[key] = {"updated": content(now)}
        return changes

    def by_hand(self, method: str, name: str, **data: str) -> None:
        """Changes a config map without either tool."""
        path = self.cloud.path(self.name, "configmaps", "" if method == "POST" else name)
        self.cloud.request(path, method, {"metadata": {"name": name}, "data": data} if data else None)
        self.observe()


def content(item: Object) -> Object:
    """Returns the parts of an object that a configuration sets."""
    parts = {part: item.get(part) for part in ("data", "binaryData", "spec")}
    return parts | {part: item["metadata"].get(part) for part in ("labels", "annotations")}

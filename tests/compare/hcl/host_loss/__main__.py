"""Loses the host of a first apply at different moments, and counts the applies that finish unattended.

Each apply has three new members on separate hosts, and a new moto with objects that resemble the stack's. An
undisturbed apply first shows how long the stack takes, and which objects it must end with.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import cloud
import descendants
from account import Account, Objects
from cloud import AfterDelay, AtWrite, Cloud, Moment
from pipeline.members import Members
from workspace import absolute

OPT_IN = "--replace-lost-creates"
# Covers the takeover, the five minutes that prove an absence, and the replacement of slow types.
APPLY_SECONDS = 1500
# A create of these kinds returns an existing object of the same name.
SHARED_BY_NAME = {"queues": "DeleteQueue", "topics": "DeleteTopic"}


@dataclass
class Reference:
    """The result of the undisturbed apply."""

    account: Account
    added: Counter[str]
    writes: int
    # From the first write to the end of the apply.
    seconds: float


@dataclass
class Outcome:
    is_unattended: bool = False
    # Duplicates and deleted objects, which no run may have.
    damage: list[str] = field(default_factory=list)


class SigningMembers(Members):
    """Members whose access key is their host's name, so that the cloud knows which host is calling."""

    def start(self, host: str) -> None:
        self.env = self.env | {"AWS_ACCESS_KEY_ID": host}
        super().start(host)


@dataclass
class Site:
    """A cluster, its cloud, and a copy of the configuration."""

    directory: Path
    cloud: Cloud
    members: Members

    def anneal(self, *arguments: str) -> int:
        env = self.members.env | {"HOME": str(self.directory), "ANNEAL_ENDPOINTS": self.members.endpoints()}
        # Only the members sign requests, each with its own key.
        del env["AWS_ACCESS_KEY_ID"]
        with (self.directory / "commands.log").open("a") as log:
            print("$ anneal", *arguments, file=log, flush=True)
            command = [self.members.anneal, *arguments]
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            return subprocess.call(command, cwd=self.directory / "stack", env=env, timeout=APPLY_SECONDS, **streams)


@contextmanager
def start_site(directory: Path, account: Cloud, arguments: argparse.Namespace) -> Iterator[Site]:
    shutil.copytree(arguments.configuration, directory / "stack")
    settings = directory / "settings"
    settings.mkdir()
    mirror = arguments.tools / "plugins"
    env = {name: value for name, value in account.environment(settings).items() if not name.startswith("ANNEAL_")}
    (settings / "tofurc").write_text(f'provider_installation {{\n  filesystem_mirror {{ path = "{mirror}" }}\n}}\n')
    members = SigningMembers(directory / "members", arguments.anneal, [settings, mirror], Path.home(), env)
    try:
        yield Site(directory, account, members)
    finally:
        for host in list(members.hosts):
            members.lose(host)


def added(before: Objects, after: Objects) -> Counter[str]:
    return Counter({kind: len(after[kind]) - len(before[kind]) for kind in after})


def apply_undisturbed(directory: Path, account: Cloud, arguments: argparse.Namespace) -> Reference:
    objects = Account(account.url)
    before = objects.objects()
    with start_site(directory, account, arguments) as site, account.applying():
        if site.anneal("apply", "--yes") != 0:
            raise SystemExit(f"the undisturbed apply failed; see {directory}/commands.log")
        seconds = time.monotonic() - account.write_times[0]
    return Reference(objects, added(before, objects.objects()), len(account.write_times), seconds)


def choose_moments(reference: Reference, spread: str, count: int) -> list[Moment]:
    """Spreads the losses evenly over the apply's time, or over its writes, most of which come early."""
    if spread == "time":
        return [AfterDelay((number + 0.5) * reference.seconds / count) for number in range(count)]
    return [AtWrite(1 + number * reference.writes // count, arrives=number % 3 != 2) for number in range(count)]


def find_damage(before: Objects, after: Objects, expected: Counter[str], writes: list[str]) -> list[str]:
    damage = [f"{count} duplicate {kind}" for kind, count in (added(before, after) - expected).items()]
    for kind in before:
        damage += [f"deleted {it} from the {kind}" for it in Counter(before[kind]) - Counter(after[kind])]
    # Such an object would have come back with its old id.
    return damage + [f"called {it}" for kind, it in SHARED_BY_NAME.items() if before[kind] and it in writes]


def apply_with_loss(
    directory: Path, moment: Moment, shares_names: bool, reference: Reference, arguments: argparse.Namespace
) -> Outcome:
    with cloud.start(arguments.moto) as account, start_site(directory, account, arguments) as site:
        objects = Account(account.url)
        objects.imitate(reference.account, shares_names)
        before = objects.objects()
        losses: list[float] = []

        def lose_host(host: str) -> None:
            losses.append(time.monotonic())
            site.members.lose(host)

        account.moment = moment
        account.lose_host = lose_host
        with account.applying():
            code = site.anneal("apply", "--yes", OPT_IN)
        if not losses:
            raise RuntimeError(f"the apply exited with {code} before its host was lost")
        seconds = time.monotonic() - losses[0]

        after = objects.objects()
        expected = reference.added - Counter({kind: len(before[kind]) for kind in SHARED_BY_NAME})
        missing = list(expected - added(before, after))
        is_complete = code == 0 and not missing and site.anneal("plan", "--refresh", "--detailed-exitcode") == 0
        damage = find_damage(before, after, expected, account.writes)
    verdict = "ok" if is_complete and not damage else "FAILED"
    print(
        f"{verdict:8}{moment}: exit code {code}, {seconds:.0f} s after the loss",
        *damage,
        *(f"too few {kind}" for kind in missing),
        sep="; ",
        flush=True,
    )
    return Outcome(is_complete, damage)


def run_all(root: Path, arguments: argparse.Namespace) -> list[Outcome]:
    with cloud.start(arguments.moto) as account:
        reference = apply_undisturbed(root / "undisturbed", account, arguments)
        print(f"The undisturbed apply took {reference.writes} writes and {reference.seconds:.0f} s.", flush=True)

        def run(number: int, moment: Moment) -> Outcome:
            try:
                return apply_with_loss(root / str(moment), moment, number % 2 == 1, reference, arguments)
            except Exception:  # One failure must not hide the other results.
                print(f"BROKEN  {moment}\n{traceback.format_exc()}", flush=True)
                return Outcome()

        moments = choose_moments(reference, arguments.spread, arguments.losses)
        with ThreadPoolExecutor(arguments.jobs) as pool:
            return list(pool.map(run, range(len(moments)), moments))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--anneal", type=absolute, required=True, help="the anneal binary")
    parser.add_argument("--tools", type=absolute, required=True, help="the conda prefix of bwrap and the provider")
    parser.add_argument("--moto", default="moto_server", help="moto's server program")
    parser.add_argument("--losses", type=int, default=10, help="the number of applies that lose their host")
    parser.add_argument("--spread", choices=["time", "writes"], default="time", help="how the losses are distributed")
    parser.add_argument("--jobs", type=int, default=5, help="the number of applies that run at once")
    parser.add_argument("configuration", type=absolute, help="a directory of .tf files for the AWS provider")
    arguments = parser.parse_args()

    # Unwinding stops the servers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    os.environ["PATH"] = f"{arguments.tools}/bin:{os.environ['PATH']}"
    root = Path(tempfile.mkdtemp(prefix="host-loss-")).resolve()
    print(f"Unless every apply finishes, the logs stay in {root}.", flush=True)
    with descendants.adopted():
        outcomes = run_all(root, arguments)
    finished = sum(it.is_unattended for it in outcomes)
    damaged = sum(bool(it.damage) for it in outcomes)
    print(f"{finished} of {len(outcomes)} applies finished unattended; {damaged} left a duplicate or lost an object.")
    if damaged or finished < len(outcomes):
        return 1
    shutil.rmtree(root)
    return 0


if __name__ == "__main__":
    sys.exit(main())

"""Searches everything that the cluster has kept, or will tell, for the credentials of the jobs."""

import base64
import gzip
import subprocess
import zipfile
from collections.abc import Iterable, Iterator
from pathlib import Path

from members import Members
from side import Side
from wrappers.lab import CheckFailed

# Part of the address of a resource in a saved plan. Wherever the search misses it, the search is blind.
CONTROL = "kubernetes_config_map_v1"
CLUSTER_READS = (
    "cluster audit --tail=10000",
    "cluster alarms",
    "cluster status",
    "engine list",
    "review list",
    "secret list",
    "stack list",
)
STACK_READS = (
    "output {}",
    "stack events {} --show-secrets",
    "stack explain {}",
    "stack export {} --show-secrets --tfstate",
    "stack history {} --show-secrets",
    "stack resources {} --show-secrets",
    "stack show {} --show-secrets",
    "stack show {} --show-secrets --template",
)


def spellings(secret: str) -> Iterator[str]:
    """Yields `secret`, and the part of its base64 form that is the same in any surrounding text."""
    yield secret
    for offset in range(3):
        part = secret[offset:].encode()
        yield base64.b64encode(part[: len(part) // 3 * 3]).decode()


def find(secrets: Iterable[str], *places: Path) -> list[str]:
    patterns = "\n".join(spelling for secret in secrets for spelling in spellings(secret))
    command = ["grep", "--recursive", "--files-with-matches", "--fixed-strings", "--file=-", *places]
    done = subprocess.run(command, input=patterns, capture_output=True, text=True, check=False)
    # A member may remove a file during the search.
    if any("No such file" not in line for line in done.stderr.splitlines()):
        raise CheckFailed(done.stderr)
    return done.stdout.splitlines()


def save_answers(members: Members, directory: Path) -> None:
    lines = list(CLUSTER_READS)
    for stack in (it["name"] for it in members.query("stack", "list")):
        lines += [line.format(stack) for line in STACK_READS]
        for resource in members.query("stack", "resources", stack):
            lines.append(f"resource show {stack} {resource['name']} --show-secrets")
            # Only provisioners write logs. A request for a log on the lost host lasts until its timeout.
            if resource["type"] == "terraform_data":
                lines.append(f"resource logs {stack} {resource['name']} --timeout=3s")
    directory.mkdir()
    for number, line in enumerate(lines):
        # An error message is an answer too.
        done = members.run(*line.split(), "-o", "json", check=False)
        (directory / f"{number}.txt").write_text(f"{line}: {done.returncode}\n{done.stdout}{done.stderr}")


def unpack(path: Path) -> None:
    """Writes the content of a compressed file beside that file."""
    if zipfile.is_zipfile(path):
        with zipfile.ZipFile(path) as archive:
            archive.extractall(f"{path}.unpacked")
    elif (content := path.read_bytes()).startswith(b"\x1f\x8b"):
        Path(f"{path}.unpacked").write_bytes(gzip.decompress(content))


def search(side: Side, members: Members) -> list[str]:
    """Returns the files that contain a credential."""
    answers, artifacts, backup = (side.directory / name for name in ("answers", "artifacts", "backup"))
    save_answers(members, answers)
    backup.mkdir()
    members.run("cluster", "backup", str(backup / "cluster"))
    for path in [*artifacts.iterdir(), *backup.iterdir()]:
        unpack(path)
    data = [member.directory / "data" for member in members.hosts.values()]
    for place in (answers, artifacts, backup, *data):
        if any(place.iterdir()) and not find([CONTROL], place):
            raise CheckFailed(f"the search cannot read {place}, where it does not find {CONTROL}")
    return find(side.credentials, members.directory, side.directory / "logs", answers, artifacts, backup)

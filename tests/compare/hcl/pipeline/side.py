"""One side of the comparison: a tool with its own cloud, state bucket and runners."""

import argparse
import contextlib
import secrets
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from cloud import Cloud
from members import Members
from services import serve
from wrappers.lab import BUCKET, request

REGISTRY = Path(__file__).with_name("registry")


@dataclass
class Side:
    directory: Path
    cloud: Cloud
    # `None` on OpenTofu's side.
    members: Members | None
    # The variables that all jobs have.
    env: dict[str, str]
    real_tofu: Path
    # Every secret that a job has held.
    credentials: list[str] = field(default_factory=list)

    def new_secret(self) -> str:
        self.credentials.append(secrets.token_hex(20))
        return self.credentials[-1]


@contextlib.contextmanager
def start(directory: Path, arguments: argparse.Namespace, uses_anneal: bool) -> Iterator[Side]:
    """Starts the servers, whose processes the caller must end."""
    for name in ("bin", "logs", "artifacts"):
        (directory / name).mkdir(parents=True)
    real_tofu = arguments.tools / "bin/tofu"
    (directory / "bin/tofu").symlink_to(arguments.anneal if uses_anneal else real_tofu)
    cloud = Cloud(directory / "cloud")
    with serve(arguments.moto, REGISTRY) as services, cloud.controller():
        services.replays = False
        request("PUT", f"{services.url}/{BUCKET}")
        env = services.environment(directory)
        members = None
        if uses_anneal:
            plain = {name: value for name, value in env.items() if not name.startswith("AWS_")}
            plain["AWS_EC2_METADATA_DISABLED"] = "true"
            visible = [arguments.tools, Path(env["TF_CLI_CONFIG_FILE"])]
            members = Members(directory / "members", arguments.anneal, visible, directory.parent, plain)
        env |= {"PATH": f"{directory}/bin:{env['PATH']}", "TF_IN_AUTOMATION": "1", "TF_INPUT": "0", "NO_COLOR": "1"}
        yield Side(directory, cloud, members, env, real_tofu)

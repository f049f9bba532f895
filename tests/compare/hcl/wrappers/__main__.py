"""Runs real, unmodified tools with Anneal in OpenTofu's place.

Each check has its own directory, cluster and AWS mock. The directory of a failed check is kept,
with the output of its commands in `commands.log`.
"""

import argparse
import os
import re
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from functools import partial
from pathlib import Path

import backends
import caller_checks
import descendants
import linked_checks
import terragrunt_checks
from lab import CheckFailed, Lab
from services import serve
from workspace import absolute

CHECKS: dict[str, Callable[[Lab], None]] = {
    "ansible": caller_checks.ansible,
    "tftest": caller_checks.python_tftest,
    "conftest-saved-plan": caller_checks.conftest_saved_plan,
    "conftest-review": caller_checks.conftest_review,
    **{
        f"{backend.__name__}-{name}": partial(check, start_backend=backend)
        for backend in (backends.s3, backends.http, backends.azurerm_key, backends.azurerm_sas)
        for name, check in (
            ("reader-first", linked_checks.reader_first),
            ("writer-first", linked_checks.writer_first),
            ("lock-and-foreign-write", linked_checks.lock_and_foreign_write),
        )
    },
    **{
        f"{backend.__name__}-workspace": partial(linked_checks.workspace, start_backend=backend)
        for backend in (backends.s3, backends.azurerm_key, backends.azurerm_sas)
    },
    "terragrunt-state-directory": terragrunt_checks.state_directory,
    "terragrunt-switch": terragrunt_checks.switch,
    "terragrunt-cluster": terragrunt_checks.cluster,
}

# The prefixes of the user's variables that would select another cluster, state or program.
IGNORED_VARIABLES = (
    "ANNEAL_",
    "ANSIBLE_",
    "ARM_",
    "AZURE_",
    "AZURITE_",
    "RCLONE_",
    "TERRAGRUNT_",
    "TF_",
    "TG_",
    "XDG_",
)


def run_check(check: Callable[[Lab], None], root: Path, arguments: argparse.Namespace) -> None:
    with descendants.adopted(), serve(arguments.moto, None) as services:
        services.replays = False
        inherited = services.environment(root).items()
        env = {name: value for name, value in inherited if not name.startswith(IGNORED_VARIABLES)}
        mirror = f'filesystem_mirror {{ path = "{arguments.tools / "plugins"}" }}'
        (root / "tofurc").write_text(f"provider_installation {{\n  {mirror}\n}}\n")
        (root / "bin").mkdir()
        engine, tofu = root / "bin" / "tofu", arguments.tools / "bin" / "tofu"
        engine.symlink_to(arguments.engine or arguments.anneal)
        env.update(
            ANNEAL_HOST_DIR=str(root / "host"),
            HOME=str(root),
            PATH=os.pathsep.join([str(engine.parent), str(tofu.parent), env["PATH"]]),
            TF_CLI_CONFIG_FILE=str(root / "tofurc"),
        )
        check(Lab(root, services, env, str(arguments.anneal), str(engine), str(tofu)))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--anneal", type=absolute, required=True, help="the anneal binary")
    parser.add_argument("--tools", type=absolute, required=True, help="the tools' conda prefix")
    parser.add_argument("--moto", default="moto_server", help="moto's server program")
    parser.add_argument("--engine", type=absolute, help="links `tofu` to this program instead")
    parser.add_argument("--only", default="", help=f"a pattern for: {', '.join(CHECKS)}")
    arguments = parser.parse_args()
    names = [name for name in CHECKS if re.search(arguments.only, name)]
    if not names:
        parser.error(f"no check matches {arguments.only}; the checks are {', '.join(CHECKS)}")

    # Unwinding stops the servers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    failures = 0
    for name in names:
        root, start = Path(tempfile.mkdtemp(prefix="wrappers-")), time.monotonic()
        try:
            run_check(CHECKS[name], root, arguments)
        except Exception as error:  # noqa: BLE001 (one failure must not hide the other results)
            failures += 1
            detail = error if isinstance(error, CheckFailed) else traceback.format_exc()
            print(f"{name}: FAILED in {root}\n{detail}", flush=True)
        else:
            print(f"{name}: passed in {time.monotonic() - start:.0f} s", flush=True)
            shutil.rmtree(root)
    print(f"{len(names) - failures} of {len(names)} checks passed")
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())

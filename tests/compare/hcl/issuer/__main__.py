"""Lets a real Vault, and the real AWS provider on moto, log in with the tokens that a cluster issues.

Each scenario has three new members with TLS on separate hosts, and neither stores nor passes a credential. The
directory of a failed scenario is kept, with the output of the commands in commands.log.
"""

import argparse
import contextlib
import os
import re
import shutil
import signal
import sys
import tempfile
import textwrap
import time
import traceback
from collections.abc import Callable
from pathlib import Path

import aws_scenarios
import descendants
import vault_scenarios
from secure_cluster import Programs, SecureCluster
from workspace import absolute
from wrappers.lab import CheckFailed

Scenario = Callable[[SecureCluster], None]
SCENARIOS: dict[str, Scenario] = {
    f"{module.__name__.partition('_')[0]}.{scenario.__name__}": scenario
    for module in (vault_scenarios, aws_scenarios)
    for scenario in module.SCENARIOS
}


def isolate(root: Path, tools: Path) -> None:
    """Replaces the user's environment, which could hold credentials or select another cluster."""
    (root / "tofurc").write_text(f'provider_installation {{\n  filesystem_mirror {{ path = "{tools}/plugins" }}\n}}\n')
    path = f"{tools}/bin:{os.environ['PATH']}"
    os.environ.clear()
    os.environ.update(PATH=path, HOME=str(root), TF_CLI_CONFIG_FILE=str(root / "tofurc"))
    os.environ.update(CHECKPOINT_DISABLE="1", AWS_EC2_METADATA_DISABLED="true", NO_COLOR="1", TF_INPUT="0")


def attempt(scenario: Scenario, directory: Path, programs: Programs) -> str:
    """Returns the reason why the scenario failed, or nothing."""
    try:
        with contextlib.ExitStack() as cleanup:
            scenario(SecureCluster(directory, programs, cleanup))
    except CheckFailed as error:
        return str(error)
    except Exception:  # One failure must not hide the other results.
        return traceback.format_exc()
    return ""


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--anneal", type=absolute, required=True, help="the anneal binary")
    parser.add_argument("--tools", type=absolute, required=True, help="the conda prefix of Vault and the providers")
    parser.add_argument("--moto", type=absolute, required=True, help="moto's server program")
    parser.add_argument("--only", default="", help="a pattern for the names of the scenarios")
    arguments = parser.parse_args()
    names = [name for name in SCENARIOS if re.search(arguments.only, name)]
    if not names:
        parser.error("\n  ".join([f"no scenario matches {arguments.only}. The scenarios are:", *SCENARIOS]))
    if not arguments.anneal.is_file():
        parser.error(f"{arguments.anneal} is not a file")

    # Unwinding stops the servers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    root = Path(tempfile.mkdtemp(prefix="issuer-")).resolve()
    print(f"Unless all scenarios pass, the logs stay in {root}.", flush=True)
    isolate(root, arguments.tools)
    programs = Programs(arguments.anneal, arguments.tools, arguments.moto)
    failed = []
    for name in names:
        started = time.monotonic()
        with descendants.adopted():
            reason = attempt(SCENARIOS[name], root / name, programs)
        print(f"{'FAILED' if reason else 'passed':8}{name} ({time.monotonic() - started:.0f} s)", flush=True)
        if reason:
            print(textwrap.indent(reason, " " * 10), flush=True)
            failed.append(name)
        else:
            shutil.rmtree(root / name, ignore_errors=True)

    print(f"{len(names) - len(failed)} of {len(names)} scenarios passed.")
    if failed:
        print(f"To repeat the failures: make compare NAME=issuer ONLY='{'|'.join(failed)}'")
        return 1
    shutil.rmtree(root)
    return 0


if __name__ == "__main__":
    sys.exit(main())

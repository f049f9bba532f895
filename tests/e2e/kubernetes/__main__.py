"""Tests the Helm chart and its guide. scripts/chart-test.sh starts this program in new namespaces."""

import argparse
import json
import os
import shutil
import tempfile
import threading
import time
from pathlib import Path

from control_plane import ControlPlane
from kubelet import Kubelet, forward_port
from release import CHART, Release, guide
from scenarios import SCENARIOS
from support import REPOSITORY, run


def enter_directory(directory: Path, binary: Path) -> None:
    """Prepares the directory and the environment in which the guide's commands run."""
    shutil.copytree(REPOSITORY / CHART, directory / CHART)
    (directory / "bin").mkdir()
    (directory / "bin/anneal").symlink_to(binary)
    path = f"{directory}/bin:{os.environ['PATH']}"
    os.environ.clear()
    os.environ.update(PATH=path, HOME=str(directory), ANNEAL_HOST_DIR=f"{directory}/host", IMAGE="anneal:test")
    os.chdir(directory)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("anneal", type=Path)
    parser.add_argument("only", nargs="*", help="run the scenarios whose names contain any of these words")
    arguments = parser.parse_args()
    chosen = [scenario for scenario in SCENARIOS if any(word in scenario.__name__ for word in arguments.only or [""])]
    if not chosen:
        parser.error("no scenario matches")
    if [link["ifname"] for link in json.loads(run("ip", "-json", "link", "show", "up")) if link]:
        parser.error("the network namespace is in use; run `make chart-test`")

    binary = arguments.anneal.resolve(strict=True)
    directory = Path(tempfile.mkdtemp(prefix="anneal-chart-"))
    print(f"After a failure, the logs stay in {directory}.", flush=True)
    os.umask(0o022)
    enter_directory(directory, binary)
    api = ControlPlane(directory)
    kubelet = Kubelet(api, binary)
    kubelet.start()
    threading.Thread(target=forward_port, args=(api,), daemon=True).start()

    release = Release(kubelet)
    release.follow(guide("Install"))
    release.follow(guide("Connect"))
    release.until_healthy()
    for scenario in chosen:
        started = time.monotonic()
        scenario(release)
        assert not kubelet.failures, kubelet.failures
        print(f"ok {scenario.__name__} ({time.monotonic() - started:.0f} s)", flush=True)
    release.uninstall()
    assert not kubelet.failures, kubelet.failures
    shutil.rmtree(directory, ignore_errors=True)


main()

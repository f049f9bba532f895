"""Runs Heat's own functional tests against a temporary Anneal member.

If OS_CLOUD names an entry in clouds.yaml, the member accepts that cloud's Keystone tokens, and the
tests that need a cloud run too. OS_ADMIN_CLOUD names an administrator of the same cloud. Both
entries must use a password. The exit status is 1 if any result differs from `rules.txt`.
"""

from __future__ import annotations

import argparse
import contextlib
import logging
import multiprocessing
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
import warnings
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import cases
import openstack.config
from heat_tempest_plugin import config as plugin_config
from identity import IdentityServer
from oslo_config import types
from tempest import config as tempest_config

STARTUP_SECONDS = 60
# Heat's tests poll every four seconds by default, which would dominate the run time.
POLL_SECONDS = 0.25
FORK = multiprocessing.get_context("fork")
# The selected tests by name. Forked workers inherit the tests, which cannot be pickled.
TESTS: dict[str, unittest.TestSuite] = {}


class Result(NamedTuple):
    name: str
    outcome: str
    seconds: float
    details: str


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the anneal binary")
    parser.add_argument("--only", action="append", help="run the tests whose name contains this string")
    parser.add_argument("--jobs", type=int, default=12, help="number of concurrent tests")
    parser.add_argument("--cloud-jobs", type=int, default=2, help="the same for the tests that need a cloud")
    timeout = 600 if os.environ.get("OS_CLOUD") else 120
    parser.add_argument("--timeout", type=int, default=timeout, help="seconds that a test waits for a status")
    parser.add_argument("--image", default="tiny")
    parser.add_argument("--flavor", default="m1.nano")
    parser.add_argument("--larger-flavor", default="m1.tiny")
    parser.add_argument("--network", default="private", help="a network of the project, with a subnet")
    parser.add_argument("--public-network", default="public")
    return parser.parse_args()


@contextlib.contextmanager
def member(binary: str, directory: Path, cloud: str | None) -> Iterator[str]:
    """Runs a member on a free loopback port, and yields its URL."""
    with socket.create_server(("127.0.0.1", 0)) as reservation:
        address = f"127.0.0.1:{reservation.getsockname()[1]}"
    command = [binary, "serve", "--data-dir", str(directory / "member"), "--listen", address]
    command += ["--keystone", cloud] if cloud else []
    log = directory / "member.log"
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            deadline = time.monotonic() + STARTUP_SECONDS
            probe = [binary, "stack", "list", "--endpoints", address]
            while subprocess.run(probe, capture_output=True, check=False).returncode != 0:
                if process.poll() is not None or time.monotonic() > deadline:
                    sys.exit(f"The member did not start:\n{log.read_text()}")
                time.sleep(POLL_SECONDS)
            yield f"http://{address}"
        finally:
            process.kill()


@contextlib.contextmanager
def identity(member_url: str, cloud: str | None, admin_cloud: str | None) -> Iterator[dict[str, str]]:
    """Runs the token endpoint, and yields the settings with which the tests log in."""
    credentials = ["username", "password", "project_name"]
    settings = {prefix + key: "default" for prefix in ["", "admin_"] for key in credentials}
    settings |= {"user_domain_id": "default", "project_domain_id": "default"}
    region, keystone, verify = "RegionOne", None, True
    if cloud:
        entry = openstack.config.get_cloud_region(cloud=cloud)
        region, verify = entry.get_region_name() or region, entry.get_requests_verify_args()[0]
        keystone = entry.auth["auth_url"].rstrip("/").removesuffix("/v3") + "/v3"
        settings = {key: value for key, value in entry.auth.items() if key in credentials or "_domain_" in key}
        if admin_cloud:
            admin = openstack.config.get_cloud_region(cloud=admin_cloud).auth
            settings |= {f"admin_{key}": admin[key] for key in credentials}
        if isinstance(verify, str):
            settings["ca_file"] = verify
    with IdentityServer(member_url, region, keystone, verify) as server:
        process = FORK.Process(target=server.serve_forever, daemon=True)
        process.start()
        try:
            yield settings | {"auth_url": server.url, "region": region}
        finally:
            process.kill()


def configure(directory: Path, login: dict[str, str], arguments: argparse.Namespace) -> None:
    """Loads the configuration that Heat's tests read."""
    settings = login | {
        "build_interval": POLL_SECONDS,
        "build_timeout": arguments.timeout,
        "hidden_stack_tag": "hidden",
        "image_ref": arguments.image,
        "minimal_image_ref": arguments.image,
        "minimal_instance_type": arguments.flavor,
        "instance_type": arguments.larger_flavor,
        "fixed_network_name": arguments.network,
        "floating_network_name": arguments.public_network,
    }
    next(option for option in plugin_config.HeatGroup if option.name == "build_interval").type = types.Float()
    lines = [f"{key} = {str(value).replace('$', '$$')}" for key, value in settings.items()]
    lines += ["[heat_features_enabled]", "stack_cancel = true"]
    lines += ["[service_available]", *(f"{service} = true" for service in ["cinder", "glance", "neutron", "nova"])]
    path = directory / "tempest.conf"
    path.write_text("\n".join(["[heat_plugin]", *lines, ""]))
    tempest_config.CONF.set_config_path(str(path))


def run_test(job: tuple[str, int]) -> Result:
    """Runs a test in a new process, because Heat's tests modify the templates that they share."""
    name, timeout = job

    def expire(*_: object) -> None:
        raise TimeoutError("the test took too long")

    # Some waits ignore the configured timeout. The timer repeats to limit the cleanup as well.
    signal.signal(signal.SIGALRM, expire)
    signal.setitimer(signal.ITIMER_REAL, 2 * timeout, timeout)
    started, result = time.monotonic(), unittest.TestResult()
    TESTS[name].run(result)
    signal.setitimer(signal.ITIMER_REAL, 0)
    errors = [trace for _, trace in result.errors + result.failures]
    skips = [reason for _, reason in result.skipped]
    if cases.has_rule(name, "differs"):
        outcome, details = ("differs", []) if errors else ("FAILED", ["rules.txt expects this test to fail"])
    else:
        outcome, details = ("FAILED", errors) if errors else ("skipped", skips) if skips else ("passed", [])
    return Result(name, outcome, time.monotonic() - started, "\n".join(details))


def run_all(names: list[str], arguments: argparse.Namespace) -> bool:
    """Runs and reports the tests. Returns whether every result is as expected."""
    started, results = time.monotonic(), []
    for needs_cloud, jobs in (False, arguments.jobs), (True, arguments.cloud_jobs):
        batch = [(name, arguments.timeout) for name in names if cases.has_rule(name, "cloud") == needs_cloud]
        with FORK.Pool(jobs, maxtasksperchild=1) as pool:
            for result in pool.imap_unordered(run_test, batch):
                reason = f": {result.details}" if result.outcome == "skipped" else ""
                print(f"{result.outcome:8}{result.seconds:6.1f} s  {result.name}{reason}", flush=True)
                results.append(result)
            # Leaving the block would send SIGTERM, which a worker can swallow while it starts.
            pool.close()
            pool.join()
    failures = [result for result in results if result.outcome == "FAILED"]
    for failure in failures:
        print(f"\n---- {failure.name} ----\n{failure.details}")
    counts = Counter(result.outcome for result in results)
    print(
        f"\n{counts['passed']} passed, {counts['differs']} differ on purpose, {counts['skipped']} skipped, "
        f"{len(failures)} failed in {time.monotonic() - started:.0f} s"
    )
    return not failures


def main() -> None:
    arguments = parse_arguments()
    warnings.simplefilter("ignore")
    logging.disable()
    # Exit through the `finally` blocks, which stop the member.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    cloud, admin_cloud = os.environ.get("OS_CLOUD"), os.environ.get("OS_ADMIN_CLOUD")
    excluded = ["never", *([] if cloud else ["cloud"]), *([] if admin_cloud else ["admin"])]
    with (
        tempfile.TemporaryDirectory() as directory,
        member(arguments.binary, Path(directory), cloud) as url,
        identity(url, cloud, admin_cloud) as login,
    ):
        configure(Path(directory), login, arguments)
        TESTS.update(cases.discover(*excluded))
        names = [name for name in TESTS if any(part in name for part in arguments.only or [""])]
        if not names:
            sys.exit("No test matches --only. The tests that need a cloud run only if OS_CLOUD is set.")
        names.sort(key=lambda name: not cases.has_rule(name, "slow"))
        sys.exit(0 if run_all(names, arguments) else 1)


if __name__ == "__main__":
    main()

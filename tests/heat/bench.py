"""Create and delete each OpenStack example with Heat and with Anneal, and compare times and calls.

Heat is the orchestration endpoint in the catalog of the cloud that OS_CLOUD selects. Anneal is a
temporary member that authenticates against the same Keystone. Exits with status 1 if Anneal misses
a target.
"""

import argparse
import contextlib
import json
import statistics
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import openstack
import yaml
from counting_proxy import ApiCall, CountingProxy
from keystone_member import keystone_member

EXAMPLES = Path(__file__).parents[2] / "examples" / "openstack"
POLL_SECONDS = 0.2
TIMEOUT_SECONDS = 600
TARGET_MEDIAN_RATIO = 2.0
# Makes each engine log in and load its clients before the first measurement.
WARM_UP = """
heat_template_version: 2021-04-16
resources: {net: {type: OS::Neutron::Net}}
"""


@dataclass(frozen=True)
class Measurement:
    create_seconds: float
    delete_seconds: float
    calls: int

    @property
    def seconds(self) -> float:
        return self.create_seconds + self.delete_seconds


@dataclass(frozen=True)
class Engine:
    """Heat or Anneal, as a client of the orchestration API sees it."""

    name: str
    endpoint: str
    session: Any
    proxy: CountingProxy

    def measure(self, template: str, parameters: dict[str, str]) -> Measurement:
        declared = yaml.safe_load(template).get("parameters", {})
        name = f"bench-{uuid.uuid4().hex[:8]}"
        given = {key: value for key, value in parameters.items() if key in declared}
        body = {"stack_name": name, "template": template, "parameters": given}
        self.proxy.calls.clear()
        started = time.monotonic()
        stack = self.session.post(f"{self.endpoint}/stacks", json=body).json()["stack"]
        url = f"{self.endpoint}/stacks/{name}/{stack['id']}"
        try:
            self.wait(url, "CREATE")
        finally:
            created = time.monotonic()
            self.session.delete(url)
            self.wait(url, "DELETE")
        return Measurement(created - started, time.monotonic() - created, len(self.proxy.calls))

    def wait(self, url: str, action: str) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)
            stack = self.session.get(f"{url}?resolve_outputs=false").json()["stack"]
            if stack["stack_status"] == f"{action}_COMPLETE":
                return
            if stack["stack_status"] == f"{action}_FAILED":
                raise RuntimeError(f"{self.name}: {stack['stack_status_reason']}")
        raise TimeoutError(f"{self.name}: {action} of {url} did not finish")


@contextlib.contextmanager
def scratch_network(cloud: Any) -> Iterator[str]:
    """Yield the ID of a network for the examples that need an existing network."""
    network = cloud.network.create_network(name="bench")
    try:
        cloud.network.create_subnet(network_id=network.id, ip_version=4, cidr="192.168.99.0/24")
        yield network.id
    finally:
        cloud.network.delete_network(network)


def print_trace(calls: list[ApiCall]) -> None:
    ordered = sorted(calls, key=lambda call: call.started)
    for call in ordered:
        offset = call.started - ordered[0].started
        print(f"{offset:7.2f} +{call.seconds:5.2f} {call.status} {call.method:6} {call.url}")


def measure_examples(
    engines: list[Engine], parameters: dict[str, str], args: argparse.Namespace
) -> dict[str, dict[str, Measurement]]:
    """Return the median measurement of each example and engine."""
    for engine in engines:
        engine.measure(WARM_UP, {})
    results: dict[str, dict[str, Measurement]] = {}
    for path in sorted(EXAMPLES.glob(f"{args.only}.yaml")):
        runs: dict[str, list[Measurement]] = {engine.name: [] for engine in engines}
        for _ in range(args.rounds):
            for engine in engines:
                run = engine.measure(path.read_text(), parameters)
                runs[engine.name].append(run)
                print(f"{path.stem} with {engine.name}: {run.seconds:.1f} s", file=sys.stderr)
                if args.trace:
                    print_trace(engine.proxy.calls)
            # Alternate the order, so that neither engine always meets the warmer cloud.
            engines = engines[::-1]
        results[path.stem] = {
            name: Measurement(
                statistics.median(run.create_seconds for run in own),
                statistics.median(run.delete_seconds for run in own),
                statistics.median_high(run.calls for run in own),
            )
            for name, own in runs.items()
        }
    return results


def report(results: dict[str, dict[str, Measurement]]) -> bool:
    """Print the results as a Markdown table, and return whether the targets are met."""
    print("| Example | Heat: create + delete | Anneal | Ratio | Heat's calls | Anneal's calls |")
    print("|---|---|---|---|---|---|")
    ratios = []
    for example, result in results.items():
        pair = result["Heat"], result["Anneal"]
        ratios.append(pair[0].seconds / pair[1].seconds)
        times = [f"{it.create_seconds:.1f} + {it.delete_seconds:.1f} s" for it in pair]
        calls = [str(it.calls or "not counted") for it in pair]
        print("|", " | ".join([example, *times, f"{ratios[-1]:.2f}", *calls]), "|")
    median = statistics.median(ratios)
    print(f"\nMedian ratio: {median:.2f} (target: {TARGET_MEDIAN_RATIO:.0f})")
    print(f"Lowest ratio: {min(ratios):.2f} (target: 1)")
    return median >= TARGET_MEDIAN_RATIO and min(ratios) >= 1


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--anneal", required=True, help="path of the anneal binary")
    parser.add_argument("--image", default="tiny")
    parser.add_argument("--flavor", default="m1.nano")
    parser.add_argument("--public-network", default="public")
    parser.add_argument("--rounds", type=int, default=2, help="runs per example and engine")
    parser.add_argument("--only", default="*", help="pattern of the examples to run")
    parser.add_argument("--trace", action="store_true", help="print every counted call")
    parser.add_argument("--json", type=Path, help="file to write the results to")
    parser.add_argument(
        "--start-heat",
        metavar="COMMAND",
        help="shell command that starts Heat in the background; Heat's calls are counted only if "
        "Heat inherits `http_proxy` from this command",
    )
    parser.add_argument("--stop-heat", metavar="COMMAND", help="shell command to run at the end")
    return parser.parse_args()


def main() -> int:
    args = parse_arguments()
    cloud: Any = openstack.connect()
    urls = [it["url"] for service in cloud.service_catalog for it in service["endpoints"]]
    hosts = {urlsplit(url).hostname for url in [*urls, cloud.auth["auth_url"]]}
    heat_proxy, anneal_proxy = CountingProxy(hosts), CountingProxy(hosts)
    with contextlib.ExitStack() as cleanup:
        if args.stop_heat:
            cleanup.callback(subprocess.run, args.stop_heat, shell=True)
        if args.start_heat:
            subprocess.run(args.start_heat, shell=True, env=heat_proxy.environment(), check=True)
        member = keystone_member(args.anneal, cloud, anneal_proxy.environment())
        engines = [
            Engine("Heat", cloud.endpoint_for("orchestration"), cloud.session, heat_proxy),
            Engine("Anneal", cleanup.enter_context(member), cloud.session, anneal_proxy),
        ]
        parameters = {
            "image": args.image,
            "flavor": args.flavor,
            "public_network": args.public_network,
            "network": cleanup.enter_context(scratch_network(cloud)),
        }
        results = measure_examples(engines, parameters, args)
    if args.json:
        args.json.write_text(json.dumps(results, default=asdict, indent=1))
    return 0 if report(results) else 1


if __name__ == "__main__":
    sys.exit(main())

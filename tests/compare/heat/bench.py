"""Run each OpenStack example with Heat and with Anneal, and compare the times and the API calls.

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
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import openstack
import yaml
from counting_proxy import ApiCall, CountingProxy
from keystone_member import keystone_member
from keystoneauth1.exceptions import ClientException

EXAMPLES = Path(__file__).parents[3] / "examples" / "openstack"
# A status request costs Heat far more CPU than Anneal, so more frequent polls would slow Heat down.
POLL_SECONDS = 0.5
TIMEOUT_SECONDS = 600
START_TIMEOUT_SECONDS = 60
TARGET_MEDIAN_RATIO = 2.0
# Makes each engine log in and load its clients before the first measurement.
WARM_UP = """
heat_template_version: 2021-04-16
parameters: {image: {type: string}, flavor: {type: string}, network: {type: string}}
resources:
  volume: {type: OS::Cinder::Volume, properties: {size: 1}}
  server:
    type: OS::Nova::Server
    properties:
      image: {get_param: image}
      flavor: {get_param: flavor}
      networks: [{network: {get_param: network}}]
"""
# The changed parameters of the examples that are also updated.
UPDATES = {"moving-volume": {"at": "green"}, "web-server": {"greeting": "Goodbye"}}
# The matching private key was discarded.
PUBLIC_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIKFCdaqYXTUkYlxtlhvnp0LOVIaBoUTdp2UbCuBy1Xfz"


@dataclass(frozen=True)
class Measurement:
    seconds: float
    calls: int


# The measurements of a stack, by action: `create`, `update` or `delete`.
Run = dict[str, Measurement]
# The runs of each example, by engine.
Results = dict[str, dict[str, list[Run]]]


@dataclass(frozen=True)
class Engine:
    """Heat or Anneal, as a client of the orchestration API sees it."""

    name: str
    endpoint: str
    session: Any
    proxy: CountingProxy

    def run(self, template: str, parameters: dict[str, str], update: dict[str, str]) -> Run:
        """Create a stack, update the stack if `update` is not empty, and delete the stack."""
        declared = yaml.safe_load(template)["parameters"]
        given = {key: value for key, value in parameters.items() if key in declared}
        name = f"bench-{uuid.uuid4().hex[:8]}"
        body = {"template": template, "parameters": given}
        run: Run = {}
        self.proxy.calls.clear()
        with contextlib.ExitStack() as cleanup:
            with self.measuring(run, "create"):
                request = {**body, "stack_name": name}
                stack = self.session.post(f"{self.endpoint}/stacks", json=request).json()["stack"]
                url = f"{self.endpoint}/stacks/{name}/{stack['id']}"
                cleanup.callback(self.delete, run, url)
                self.wait(url, "CREATE")
            if update:
                with self.measuring(run, "update"):
                    self.session.put(url, json={**body, "parameters": given | update})
                    self.wait(url, "UPDATE")
        return run

    def delete(self, run: Run, url: str) -> None:
        with self.measuring(run, "delete"):
            self.session.delete(url)
            self.wait(url, "DELETE")

    @contextlib.contextmanager
    def measuring(self, run: Run, action: str) -> Iterator[None]:
        started, calls = time.monotonic(), len(self.proxy.calls)
        yield
        run[action] = Measurement(time.monotonic() - started, len(self.proxy.calls) - calls)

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

    def wait_until_started(self) -> None:
        deadline = time.monotonic() + START_TIMEOUT_SECONDS
        while True:
            try:
                # Heat never answers a request that arrives before its engine has started.
                self.session.get(f"{self.endpoint}/stacks?limit=1", timeout=10)
                return
            except ClientException:
                if time.monotonic() > deadline:
                    raise
                time.sleep(POLL_SECONDS)


def load_example(path: Path) -> str:
    """Return the template, with a public key for each key pair.

    Nova no longer generates keys since microversion 2.92, and Heat then requires `public_key`.
    """
    template = yaml.safe_load(path.read_text())
    for resource in template["resources"].values():
        if resource["type"] == "OS::Nova::KeyPair":
            resource["properties"].setdefault("public_key", PUBLIC_KEY)
    return str(yaml.safe_dump(template, sort_keys=False))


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
    engines: list[Engine], parameters: dict[str, str], args: argparse.Namespace, deadline: float
) -> Results:
    """Run the examples in rounds. A further round starts only if it should end by `deadline`."""
    for engine in engines:
        engine.wait_until_started()
        engine.run(WARM_UP, parameters, {})
    results: Results = defaultdict(lambda: defaultdict(list))
    for _ in range(args.rounds):
        started = time.monotonic()
        for path in sorted(EXAMPLES.glob(f"{args.only}.yaml")):
            for engine in engines:
                run = engine.run(load_example(path), parameters, UPDATES.get(path.stem, {}))
                results[path.stem][engine.name].append(run)
                times = ", ".join(f"{action} {it.seconds:.1f} s" for action, it in run.items())
                print(f"{path.stem} with {engine.name}: {times}", file=sys.stderr, flush=True)
                if args.trace:
                    print_trace(engine.proxy.calls)
        # Alternate the order, so that neither engine always meets the warmer cloud.
        engines = engines[::-1]
        now = time.monotonic()
        if now + (now - started) > deadline:
            break
    return results


def print_row(label: str, runs: dict[str, list[Run]], actions: list[str]) -> float:
    """Print the medians of the `actions` as a table row, and return the ratio of the times."""
    totals, times, calls = [], [], []
    for own in runs["Heat"], runs["Anneal"]:
        seconds = [statistics.median(run[action].seconds for run in own) for action in actions]
        totals.append(sum(seconds))
        times.append(" + ".join(f"{it:.1f}" for it in seconds) + " s")
        count = statistics.median_high(sum(run[action].calls for action in actions) for run in own)
        calls.append(str(count or "not counted"))
    ratio = totals[0] / totals[1]
    cells = [f"`{label}`", " + ".join(actions), *times, f"{ratio:.2f}", *calls]
    print("|", " | ".join(cells), "|")
    return ratio


def report(results: Results) -> bool:
    """Print the results as a Markdown table, and return whether the targets are met."""
    print("| Example | Actions | Heat | Anneal | Ratio | Heat's calls | Anneal's calls |")
    print("|---|---|---|---|---|---|---|")
    ratios = [print_row(name, runs, ["create", "delete"]) for name, runs in results.items()]
    updates = [print_row(name, results[name], ["update"]) for name in results if name in UPDATES]
    median, lowest = statistics.median(ratios), min(ratios + updates)
    rounds = min(len(runs["Heat"]) for runs in results.values())
    print(f"\nRounds: {rounds}")
    print(f"Median ratio of create + delete: {median:.2f} (target: {TARGET_MEDIAN_RATIO:.0f})")
    print(f"Lowest ratio: {lowest:.2f} (target: 1)")
    return median >= TARGET_MEDIAN_RATIO and lowest >= 1


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--anneal", required=True, help="path of the anneal binary")
    parser.add_argument("--image", default="tiny")
    parser.add_argument("--flavor", default="m1.nano")
    parser.add_argument("--public-network", default="public")
    parser.add_argument("--rounds", type=int, default=3, help="runs per example and engine")
    parser.add_argument(
        "--minutes", type=float, default=7, help="skip the rounds that would end after this time"
    )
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
    deadline = time.monotonic() + 60 * args.minutes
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
        results = measure_examples(engines, parameters, args, deadline)
    if args.json:
        args.json.write_text(json.dumps(results, default=asdict, indent=1))
    return 0 if report(results) else 1


if __name__ == "__main__":
    sys.exit(main())

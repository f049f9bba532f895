"""Measures `validate` and `plan` beside OpenTofu, and checks that Anneal scales linearly.

Both tools print their normal text output. Each time is the median of several runs, and the tools
alternate so that both see the same machine load.
"""

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

import workspace
from services import serve

DIRECTORY_TARGET_RATIO = 2
INSTANCES_TARGET_RATIO = 20
# Tolerated growth of the cost per instance between two sizes. Caches account for some growth.
LINEAR_TOLERANCE = 1.5
# A single run of this length is precise enough.
LONG_RUN_SECONDS = 30

LINKED_INSTANCES = """
resource "terraform_data" "first" {
  count = %(half)d
  input = { name = "item-${count.index}", index = count.index }
}

resource "terraform_data" "second" {
  count = %(half)d
  input = terraform_data.first[count.index].id
}
"""
INDEPENDENT_INSTANCES = """
resource "terraform_data" "item" {
  count = %(count)d
  input = "item-${count.index}"
}
"""


@dataclass
class Measurement:
    seconds: float
    peak_mib: float


@dataclass
class Bench:
    anneal: str
    tofu: str
    runs: int
    env: dict[str, str]

    def run(self, command: list[str], directory: Path) -> Measurement:
        started = time.monotonic()
        with tempfile.TemporaryFile() as errors:
            process = subprocess.Popen(
                [*command, "-no-color"],
                cwd=directory,
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=errors,
            )
            _, status, usage = os.wait4(process.pid, 0)
            process.returncode = os.waitstatus_to_exitcode(status)
            if process.returncode != 0:
                errors.seek(0)
                raise SystemExit(f"{' '.join(command)} failed:\n{errors.read().decode()}")
        return Measurement(time.monotonic() - started, usage.ru_maxrss / 1024)

    def measure(self, programs: list[str], verb: str, directory: Path) -> list[Measurement]:
        samples: list[list[Measurement]] = [[] for _ in programs]
        for _ in range(self.runs):
            for program, results in zip(programs, samples):
                if not results or results[0].seconds < LONG_RUN_SECONDS:
                    results.append(self.run([program, verb], directory))
        return [
            Measurement(
                statistics.median(result.seconds for result in results),
                max(result.peak_mib for result in results),
            )
            for results in samples
        ]

    def beside(self, label: str, verb: str, directory: Path, target_ratio: int) -> bool:
        tofu, anneal = self.measure([self.tofu, self.anneal], verb, directory)
        ratio = tofu.seconds / anneal.seconds
        print(
            f"{verb} {label}: tofu {tofu.seconds:.2f} s, anneal {anneal.seconds:.2f} s, "
            f"{ratio:.1f} times as fast (target: {target_ratio})",
            flush=True,
        )
        return ratio >= target_ratio

    def scaling(self, sizes: list[int], directory: Path) -> bool:
        is_linear = True
        previous: tuple[int, Measurement] | None = None
        for size in sizes:
            (directory / "main.tf").write_text(LINKED_INSTANCES % {"half": size // 2})
            (result,) = self.measure([self.anneal], "plan", directory)
            line = (
                f"plan {size:,} linked instances: {result.seconds:.2f} s, {result.peak_mib:.0f} MiB"
            )
            if previous is not None:
                growth = size / previous[0]
                slower = result.seconds / previous[1].seconds
                larger = result.peak_mib / previous[1].peak_mib
                line += f" ({growth:.0f}x size: {slower:.1f}x time, {larger:.1f}x memory)"
                is_linear &= max(slower, larger) <= growth * LINEAR_TOLERANCE
            print(line, flush=True)
            previous = size, result
        return is_linear


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    workspace.add_common_arguments(parser)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--instances", type=int, default=10_000)
    parser.add_argument("directories", type=workspace.absolute, nargs="*", metavar="DIR")
    args = parser.parse_args()
    met = []
    with serve(args.moto, args.registry) as services, tempfile.TemporaryDirectory() as temporary:
        scratch = Path(temporary)
        bench = Bench(str(args.anneal), args.tofu, args.runs, services.environment(scratch))
        for index, directory in enumerate(args.directories):
            copy = workspace.copy(directory, scratch / str(index))
            bench.run([bench.tofu, "init", "-backend=false"], copy)
            # The first plan starts moto and records its responses.
            bench.run([bench.tofu, "plan"], copy)
            for verb in ("validate", "plan"):
                met.append(bench.beside(directory.name, verb, copy, DIRECTORY_TARGET_RATIO))
        generated = scratch / "instances"
        generated.mkdir()
        count = args.instances
        (generated / "main.tf").write_text(INDEPENDENT_INSTANCES % {"count": count})
        met.append(bench.beside(f"{count:,} instances", "plan", generated, INSTANCES_TARGET_RATIO))
        met.append(bench.scaling([count // 10, count, count * 10], generated))
    print(f"{sum(met)} of {len(met)} targets met")
    return 0 if all(met) else 1


if __name__ == "__main__":
    sys.exit(main())

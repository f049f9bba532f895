"""Formats the results of a run."""

from collections import Counter
from collections.abc import Iterable

from cargo import Test
from execution import Result
from tiers import Tiers

SLOWEST = 10


def counts(results: Iterable[Result]) -> str:
    outcomes = Counter(result.outcome for result in results)
    skipped = f", {outcomes['skipped']} skipped" if outcomes["skipped"] else ""
    return f"{outcomes['passed']} passed, {outcomes['failed']} failed{skipped}"


def details(result: Result) -> str:
    return f"== {result.outcome}: {result.test}\n{result.text.strip()}\n"


def slowest_first(results: list[Result]) -> list[Result]:
    return sorted(results, key=lambda result: -result.seconds)


def times(results: list[Result]) -> str:
    return "seconds\tcpu_seconds\toutcome\tcrate\tkind\tname\n" + "".join(
        f"{it.seconds:.2f}\t{it.cpu_seconds:.2f}\t{it.outcome}\t{it.test.crate}\t{it.test.kind}\t{it.test.name}\n"
        for it in slowest_first(results)
    )


def section(title: str, lines: Iterable[str]) -> str:
    body = "".join(f"  {line}\n" for line in lines)
    return f"{title}:\n{body}\n" if body else ""


def summary(results: list[Result], left_out: list[Test], unbuilt: list[str], tiers: Tiers) -> str:
    slowest = (f"{it.seconds:6.1f} s  {it.test}" for it in slowest_first(results)[:SLOWEST])
    skipped = (f"{it.test}: {it.text}" for it in results if it.outcome == "skipped")
    failed = (f"make test CRATE={it.test.crate} ONLY={it.test.name}" for it in results if it.outcome == "failed")
    sizes = Counter(map(tiers.group, left_out))
    groups = [f"{size:4} {group.name}" for group, size in sizes.most_common() if group]
    groups += [f" all tests of {crate}" for crate in unbuilt]
    return (
        section("Slowest tests", slowest)
        + section("Skipped", sorted(skipped))
        + section("To rerun the failed tests", sorted(failed))
        + section("Left out, and run by `make test-all`", groups)
        + counts(results)
    )

"""Compares results with `differences.toml`."""

import tomllib
from collections import Counter
from dataclasses import dataclass, field

from suite import RECORDINGS, Outcome, Result


@dataclass
class Verdict:
    counts: Counter[str] = field(default_factory=Counter)
    problems: list[str] = field(default_factory=list)

    def __str__(self) -> str:
        return ", ".join(f"{count} {label}" for label, count in self.counts.items()) or "no cases"


class Differences:
    """The cases of one release that must fail, and the suites that do not run."""

    def __init__(self, version: str) -> None:
        listed = tomllib.loads((RECORDINGS / "differences.toml").read_text())
        for entry in (*listed["difference"], *listed["not_run"]):
            if not entry.get("reason", "").strip():
                raise SystemExit(f"differences.toml: the entry for {entry['suites']} needs a reason")
        self._version = version
        self._differences = [entry for entry in listed["difference"] if version in entry["releases"]]
        self._not_run = [entry for entry in listed["not_run"] if version in entry["releases"]]

    def without_suite(self, suites: list[str]) -> list[str]:
        """Return a problem for each listed suite that the release does not have."""
        listed = {name for entry in (*self._differences, *self._not_run) for name in entry["suites"]}
        return [f"{self._version} has no suite {name}: correct differences.toml" for name in sorted(listed - {*suites})]

    def skip_reason(self, suite: str) -> str:
        return next((entry["reason"] for entry in self._not_run if suite in entry["suites"]), "")

    def judge(self, suite: str, results: list[Result], *, is_complete: bool) -> Verdict:
        """Judge the results of a suite. If `is_complete` is set, every listed case must be among the results."""
        expected = {case for entry in self._differences if suite in entry["suites"] for case in entry["cases"]}
        verdict = Verdict()
        for result in results:
            label = result.outcome.value
            if result.outcome is Outcome.FAILED and result.case in expected:
                label = "failed as listed"
            elif result.outcome is Outcome.FAILED:
                verdict.problems.append(f"unlisted failure of `{result.case}`: {result.detail}")
            verdict.counts[label] += 1
        due = expected if is_complete else expected & {result.case for result in results}
        failed = {result.case for result in results if result.outcome is Outcome.FAILED}
        verdict.problems += [f"`{case}` no longer fails: edit differences.toml" for case in sorted(due - failed)]
        return verdict

#!/usr/bin/env python3
"""Compares the evaluator with `tofu console` on generated expressions.

    cargo build --release -p anneal-tf-eval --example answers
    tests/compare/hcl/expressions/compare.py --anneal target/release/examples/answers --cases 100000

Exits with 1 if an answer differs, unless the difference is known. Cases on which tofu panics
have no reference answer, and are counted separately. `--record` rewrites the subset that the tests
of `anneal-tf-eval` replay.
"""

from __future__ import annotations

import argparse
import json
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

import generator
import oracle

BATCH = 2_000
CONTROL = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]|\r(?! )")
# Differences that `docs/reference/terraform-language.md` lists, with a pattern for the expression.
KNOWN = {
    "a repetition directly after regex flags": re.compile(r"\(\?[imU]\)([*+?]|\{[0-9])"),
    "cidrhost of an IPv4-mapped prefix": re.compile(r'cidrhost\((\w+\()*"::ffff:'),
    "a negative prefix length": re.compile(r'cidrsubnet\((\w+\()*"[^"]*/0"\)*, (\w+\()*\(-'),
    "a subnet number above 64 bits": re.compile(r"cidrsubnet\(.*, 18446744073709551617\)"),
}
# From OpenTofu 1.12, a comparison with null does not inherit the marks of nested values.
NULL_COMPARISON = re.compile(r"[=!]= (null|one\(|var\.no_)|(null|var\.no_\w+) [=!]=")
# From OpenTofu 1.13, `contains` accepts null as its last argument.
NULL_NEEDLE = re.compile(r"\bcontains\(.*, ?(\w+\()*(null|one\(\[\]\)|var\.no_\w+)\)")


def differs_since_1_12(case: str, theirs: str, ours: str) -> bool:
    """Returns whether a comparison with null has the same value, which only tofu marks."""
    value, _, rest = ours.partition(" | ")
    marked = f"<S> | {rest.partition(' | ')[0]} | [ {value},"
    return theirs.startswith(marked) and bool(NULL_COMPARISON.search(case))


def known_difference(case: str) -> str | None:
    return next((name for name, pattern in KNOWN.items() if pattern.search(case)), None)


def load(cache: Path | None) -> dict[str, str]:
    if cache is None or not cache.exists():
        return {}
    with cache.open(encoding="utf-8") as lines:
        return dict(json.loads(line) for line in lines)


def encode(pairs: list[tuple[str, str]]) -> str:
    return "".join(json.dumps(pair, ensure_ascii=False) + "\n" for pair in pairs)


def remember(answers: dict[str, str], pairs: list[tuple[str, str]], cache: Path | None) -> None:
    answers.update(pairs)
    if cache is not None:
        with cache.open("a", encoding="utf-8") as file:
            file.write(encode(pairs))


def reference_answers(cases: list[str], cache: Path | None) -> dict[str, str]:
    answers = load(cache)
    missing = [case for case in cases if case not in answers]
    for start in range(0, len(missing), BATCH):
        batch = missing[start : start + BATCH]
        remember(answers, list(zip(batch, oracle.ask(batch))), cache)
        print(f"asked tofu about {start + len(batch)} of {len(missing)} cases", file=sys.stderr)
    return answers


def our_answers(program: Path, cases: list[str]) -> dict[str, str]:
    request = "".join(json.dumps(case) + "\n" for case in cases).encode()
    run = subprocess.run([program], input=request, stdout=subprocess.PIPE, check=True)
    return dict(zip(cases, map(json.loads, run.stdout.splitlines()), strict=True))


def report(cases: list[str], theirs: dict[str, str], ours: dict[str, str]) -> bool:
    """Prints the unexpected differences and the totals, and returns whether there were none."""
    counts: Counter[str] = Counter()
    for case in sorted(cases, key=len):
        if theirs[case] == oracle.CRASH and ours[case] != "panic":
            counts["have no reference answer, because tofu panics"] += 1
        elif theirs[case] == ours[case]:
            counts["agree on " + ("an error" if ours[case] == oracle.ERROR else "a value")] += 1
        elif known := known_difference(case):
            counts[f"differ as documented: {known}"] += 1
        elif differs_since_1_12(case, theirs[case], ours[case]):
            counts["follow OpenTofu 1.12: a comparison with null is not sensitive"] += 1
        elif theirs[case] == oracle.ERROR and NULL_NEEDLE.search(case):
            counts["follow OpenTofu 1.13: `contains` accepts null"] += 1
        elif ours[case] in oracle.repeated_answers(case):
            counts["agree with one of several answers that tofu gives at random"] += 1
        else:
            counts["differ"] += 1
            print(f"{case}\n    tofu:   {theirs[case]}\n    anneal: {ours[case]}")
    for outcome, count in counts.most_common():
        print(f"{count:7} {outcome}")
    return counts["differ"] == 0


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("--anneal", type=Path, required=True, help="the `answers` example")
    parser.add_argument("--cases", type=int, default=100_000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--cache", type=Path, help="a file that stores tofu's answers between runs")
    parser.add_argument("--record", action="store_true")
    options = parser.parse_args()

    cases = generator.cases(options.seed, options.cases)
    theirs = reference_answers(cases, options.cache)
    # tofu prints the control characters of a multi-line string, whereas Anneal escapes them.
    cases = [f"jsonencode({case})" if CONTROL.search(theirs[case]) else case for case in cases]
    theirs |= reference_answers([case for case in cases if case not in theirs], options.cache)
    ours = our_answers(options.anneal, cases)
    # `can` turns a panic in tofu into an ordinary error, so disputed errors need a second look.
    disputed = [case for case in cases if theirs[case] == oracle.ERROR != ours[case]]
    remember(
        theirs, [(case, oracle.CRASH) for case in disputed if oracle.panics(case)], options.cache
    )

    if options.record:
        recorded = [
            (case, theirs[case])
            for case in cases
            if not (known_difference(case) or differs_since_1_12(case, theirs[case], ours[case]))
        ]
        answered = [pair for pair in recorded if pair[1] != oracle.CRASH]
        (oracle.DATA / "generated.jsonl").write_text(encode(answered), encoding="utf-8")
    return 0 if report(cases, theirs, ours) else 1


if __name__ == "__main__":
    sys.exit(main())

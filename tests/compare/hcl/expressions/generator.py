"""Generates random well-typed and ill-typed expressions from `grammar.py`."""

from __future__ import annotations

import random
import re

from grammar import (
    ELEMENTS,
    FRAGMENTS,
    GENERIC,
    HEREDOCS,
    IRREGULAR,
    LEAVES,
    LOOPS,
    NULL,
    RULES,
    TREE_LEAVES,
    TREES,
    UNIONS,
    UNKNOWN,
)

OPERAND = re.compile(r"(@@?)([a-z0-9]+)")
MAX_LENGTH = 400
# tofu takes minutes to print a number with such an exponent.
HUGE_EXPONENT = re.compile(r"[0-9.][eE][+-]?[0-9]{5}")
# Kinds of the whole expression, weighted by their number of rules.
ROOTS = [kind for kind in UNKNOWN if kind != "index" for _ in RULES[kind]]

Variables = list[tuple[str, str]]


class Generator:
    def __init__(self, seed: str) -> None:
        self.random = random.Random(seed)
        # Scales the probability of ill-typed, null, unknown and marked operands.
        self.noise = 0.0

    def case(self) -> str:
        self.noise = self.random.choice([0.0, 0.5, 1.0, 1.0, 2.0])
        return self.compound(self.random.choice(ROOTS), self.random.choice([1, 1, 2, 2, 3]), [])

    def irregular_case(self) -> str:
        self.noise = 0.0
        return self.expand(self.random.choice(IRREGULAR), self.random.choice([2, 2, 3, 4]), [])

    def irregular_operand(self, kind: str, depth: int) -> str:
        choose = self.random.choice
        if kind == "decimal":
            digits = "".join(self.random.choices("0123456789", k=choose([1, 2, 5, 17, 30])))
            return f"({choose(['', '', '-'])}{digits}e{self.random.randint(-20, 5)})"
        if kind in FRAGMENTS:
            return (
                '"'
                + "".join(self.random.choices(FRAGMENTS[kind], k=self.random.randint(1, 6)))
                + '"'
            )
        nested = depth > 0 and self.chance(0.75)
        tree = self.expand(choose(TREES), depth, []) if nested else choose(TREE_LEAVES)
        return f"sensitive({tree})" if self.chance(0.03) else tree

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def operand(self, kind: str, depth: int, variables: Variables) -> str:
        if kind in ("tree", "decimal") or kind in FRAGMENTS:
            return self.irregular_operand(kind, depth)
        if self.chance(0.04 * self.noise):
            kind = "any"
        while kind in UNIONS:
            kind = self.random.choice(UNIONS[kind])
        text = self.unmarked(kind, depth, variables)
        return f"sensitive({text})" if self.chance(0.07 * self.noise) else text

    def unmarked(self, kind: str, depth: int, variables: Variables) -> str:
        matching = [name for name, bound in variables if bound == kind]
        if matching and self.chance(0.7):
            return self.random.choice(matching)
        if self.chance(0.08 * self.noise):
            return self.random.choice(UNKNOWN.get(kind, ["var.string"]))
        if self.chance(0.06 * self.noise):
            typed_null = NULL.get(kind, "null")
            return self.random.choice(
                ["var.any", "var.any", "null", typed_null, "var.ephemeral", "[][0]"]
            )
        if depth > 0 and kind in RULES and self.chance(0.7):
            return self.compound(kind, depth, variables)
        leaf = self.random.choice(LEAVES[kind])
        # A following `.name` or `[key]` must not become part of a number.
        return f"({leaf})" if leaf[0] == "-" else leaf

    def compound(self, kind: str, depth: int, variables: Variables) -> str:
        if kind in LOOPS and self.chance(0.12):
            return self.loop(kind, depth, variables)
        rules = GENERIC if self.chance(0.17) else RULES[kind]
        if kind == "string" and self.chance(0.005):
            rules = HEREDOCS
        return self.expand(self.random.choice(rules).replace("@same", f"@{kind}"), depth, variables)

    def loop(self, kind: str, depth: int, variables: Variables) -> str:
        source = self.random.choice(list(ELEMENTS))
        bound = [(f"v{depth}", ELEMENTS[source])]
        if self.chance(0.5):
            bound.insert(
                0, (f"k{depth}", "string" if source in ("set", "map", "multimap") else "number")
            )
        rule = self.random.choice(LOOPS[kind]).replace("VARS", ", ".join(name for name, _ in bound))
        head, tail = rule.split("SOURCE")
        collection = self.operand(source, depth - 1, variables)
        return head + collection + self.expand(tail, depth, variables + bound)

    def expand(self, rule: str, depth: int, variables: Variables) -> str:
        def replace(match: re.Match[str]) -> str:
            if match[1] == "@@":
                return self.random.choice(LEAVES[match[2]])
            text = self.operand(match[2], depth - 1, variables)
            is_accessed = rule[match.end() : match.end() + 1] in (".", "[")
            return f"({text})" if is_accessed and text[0].isdigit() else text

        return OPERAND.sub(replace, rule)


def cases(seed: int, count: int) -> list[str]:
    """Returns `count` distinct expressions. A larger count extends the same sequence."""
    regular, irregular = Generator(f"expressions {seed}"), Generator(f"irregular {seed}")
    found: dict[str, None] = {}
    while len(found) < count:
        case = irregular.irregular_case() if len(found) % 4 == 3 else regular.case()
        if len(case) <= MAX_LENGTH and not HUGE_EXPONENT.search(case):
            found[case] = None
    return list(found)

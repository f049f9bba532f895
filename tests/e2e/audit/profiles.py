"""The choices that stay the same throughout a history."""

from dataclasses import dataclass
from enum import StrEnum
from random import Random


class Syntax(StrEnum):
    TEMPLATE = "template"
    TERRAFORM = "tf"


class Drift(StrEnum):
    REPORT = "report"  # Only an apply repairs drift.
    CHECK = "check"  # `anneal stack check` repairs drift.
    BACKGROUND = "background"  # The cluster finds and repairs drift by itself.


@dataclass(frozen=True)
class Profile:
    seed: int
    syntax: Syntax
    members: int  # 0 stands for local state.
    drift: Drift
    unique_names: bool  # Rules out creating a replacement first, which could never succeed.

    @classmethod
    def of(cls, seed: int) -> "Profile":
        """Any six consecutive seeds cover both languages with local state, a single member and three members."""
        rng = Random(seed)
        members = (0, 1, 3)[seed % 3]
        syntax = Syntax.TEMPLATE if seed % 2 else Syntax.TERRAFORM
        # A template's apply leaves reported drift in place, so success would not mean that the cloud matches.
        policies = [Drift.CHECK] if syntax is Syntax.TEMPLATE else [Drift.CHECK, Drift.REPORT]
        drift = Drift.BACKGROUND if members and rng.random() < 0.5 else rng.choice(policies)
        return cls(seed, syntax, members, drift, unique_names=rng.random() < 0.5)

    def __str__(self) -> str:
        place = {0: "local state", 1: "1 member"}.get(self.members, f"{self.members} members")
        return f"seed {self.seed} ({self.syntax}, {place}, drift: {self.drift})"

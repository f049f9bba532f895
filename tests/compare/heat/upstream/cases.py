"""Finds Heat's tests in the installed packages, and applies `rules.txt` to them."""

from __future__ import annotations

import importlib
import pkgutil
import re
import unittest
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path

import testscenarios

PACKAGES = [
    "heat_integrationtests.functional",
    "heat_tempest_plugin.tests.functional",
    "heat_tempest_plugin.tests.scenario",
]
API_TESTS = "heat_tempest_plugin.tests.api.test_heat_api"

RULES = [
    line.split()[:2]
    for line in Path(__file__).with_name("rules.txt").read_text().splitlines()
    if line and not line.startswith("#")
]


def has_rule(name: str, *rules: str) -> bool:
    """Returns whether any of `rules` applies to the test `name`."""
    return any(rule in rules and fnmatchcase(name, f"{pattern}*") for rule, pattern in RULES)


def leaves(suite: unittest.TestSuite) -> Iterator[unittest.TestCase]:
    for test in suite:
        if isinstance(test, unittest.TestSuite):
            yield from leaves(test)
        else:
            yield test


def discover(*excluded: str) -> dict[str, unittest.TestSuite]:
    """Returns the tests that none of the `excluded` rules apply to, by name.

    A name has the form `MODULE.CLASS.METHOD`. The requests in a file of API tests depend on each
    other, so the whole file counts as the single test `api.FILE`.
    """
    loader = unittest.defaultTestLoader
    found = {}
    for package in PACKAGES:
        for module in pkgutil.iter_modules(importlib.import_module(package).__path__):
            # Importing a module may already contact the service that the module needs.
            if not module.name.startswith("test_") or has_rule(module.name.removeprefix("test_") + ".", *excluded):
                continue
            tests = loader.loadTestsFromModule(importlib.import_module(f"{package}.{module.name}"))
            for test in testscenarios.generate_scenarios(leaves(tests)):
                name = re.sub(r"\[.*?\]", "", test.id().removeprefix(f"{package}.test_"))
                found[name] = unittest.TestSuite([test])
    for file in importlib.import_module(API_TESTS).load_tests(loader, None, None):
        stem = next(leaves(file)).id().removeprefix(f"{API_TESTS}.").partition("_")[0]
        found[f"api.{stem.lower()}"] = unittest.TestSuite([file])
    return {name: suite for name, suite in found.items() if not has_rule(name, *excluded)}

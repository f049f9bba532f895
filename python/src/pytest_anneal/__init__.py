"""The pytest plugin, which provides the `anneal_member` fixture.

pytest loads this module for every test suite in the environment. The module is outside the `anneal` package so that
suites that do not use the fixture never import that package, which loads gRPC and starts a thread.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator

    from anneal.testing import Member

# Enough to show a crash without hiding the failed assertion.
_MAX_REPORTED_LOG_LINES = 30


@pytest.fixture
def anneal_member() -> Iterator[Member]:
    """Run this test's flows on a new, empty Anneal member. `anneal_member.skip_time(duration)` advances its clock."""
    from anneal import testing  # noqa: PLC0415 - see the module's docstring

    with testing.member() as member:
        yield member


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Add the end of the member's log to the report of a failed test."""
    report = (yield).get_result()
    if report.when == "call" and report.failed:
        # A suite may override the fixture with an object of its own.
        member = getattr(item, "funcargs", {}).get("anneal_member")
        if isinstance(log := getattr(member, "log", None), str):
            report.sections.append(("Anneal member log", "\n".join(log.splitlines()[-_MAX_REPORTED_LOG_LINES:])))

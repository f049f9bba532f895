"""Fixtures shared by the tests. `ANNEAL_BINARY` is the executable under test."""

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from support import Sandbox

from pytest_anneal import anneal_member  # noqa: F401 - the package is not installed, so pytest does not find its entry point


def pytest_configure(config: pytest.Config) -> None:
    """Keep the tests away from the developer's own cluster and flow state."""
    for name in [name for name in os.environ if name.startswith("ANNEAL_") and name != "ANNEAL_BINARY"]:
        del os.environ[name]
    state = tempfile.TemporaryDirectory(prefix="anneal-test-", ignore_cleanup_errors=True)
    config.add_cleanup(state.cleanup)
    os.environ["ANNEAL_FLOWS_DIR"] = state.name


@pytest.fixture
def sandbox(tmp_path: Path) -> Iterator[Sandbox]:
    sandbox = Sandbox(tmp_path)
    yield sandbox
    sandbox.close()

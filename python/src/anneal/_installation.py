"""Detects another distribution that owns the files of this package.

Up to 0.2.0 this distribution was named `anneal`, as is an unrelated project on PyPI. pip installs `anneal-iac` over either
without a warning, and later deletes the shared files when the other distribution is upgraded or removed.
"""

import warnings
from pathlib import Path


def warn_about_conflict() -> None:
    """Warn if a distribution named `anneal` is installed in the same directory."""
    for record in Path(__file__).parents[1].glob("anneal-*.dist-info"):
        warnings.warn(
            f"{record.stem} and anneal-iac are both installed in {record.parent}, and overwrite each other's files. "
            "Run `pip uninstall anneal anneal-iac`, and then install anneal-iac again.",
            RuntimeWarning,
            stacklevel=2,
        )

"""Checks that a crate cannot reach a package without its licence."""

import sys
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parents[2] / "packaging/notices"))
from component import Component, InventoryError
from crates import Inventory, Package, check_contents

LICENSE = "Permission is granted. " * 30


def describe(directory: Path, files: dict[str, str], declared: str | None = "MIT") -> Component:
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(content)
    package = Package("sample", "1.0.0", directory, declared, is_third_party=True, links_native_library=False)
    return Inventory([package]).describe(package)


def test_nested_licences_and_notices_are_collected(tmp_path: Path) -> None:
    files = {"LICENSE-MIT": LICENSE, "NOTICE.txt": "notice", "src/spin/LICENSE": "nested", "tests/LICENSE": "not linked"}
    assert describe(tmp_path, files).texts == [LICENSE, "notice", "nested"]


@pytest.mark.parametrize(
    ("files", "declared", "error"),
    [
        ({"README.md": LICENSE}, "MIT", "has no licence text"),
        ({"LICENSE": "../LICENSE"}, "MIT", "has no licence text"),
        ({"NOTICE": LICENSE}, "MIT", "has no licence text"),
        ({"LICENSE": LICENSE}, None, "declares no licence"),
        ({"LICENSE": LICENSE, "vendor/zlib.c": ""}, "MIT", "code that is not Rust"),
    ],
)
def test_incomplete_crate_is_rejected(tmp_path: Path, files: dict[str, str], declared: str | None, error: str) -> None:
    with pytest.raises(InventoryError, match=f"sample 1.0.0 .*{error}"):
        describe(tmp_path, files, declared)


def test_binary_with_an_unlisted_crate_is_rejected(tmp_path: Path) -> None:
    sample = describe(tmp_path, {"LICENSE": LICENSE})
    binary = tmp_path / "anneal"
    binary.write_bytes(b"/registry/src/index/sample-1.0.0/src/lib.rs/registry/src/index/fail-0.5.1/src/lib.rs")
    with pytest.raises(InventoryError, match=r"contains fail-0\.5\.1$"):
        check_contents(binary, sample)

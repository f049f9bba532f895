"""Writes THIRD-PARTY-NOTICES.txt and sbom.cdx.json for a binary that was built from this checkout on this machine."""

import argparse
import sys
from pathlib import Path

import crates
import documents
import toolchain
from component import Component, InventoryError, run


def describe(binary: Path) -> Component:
    _, version, *variant = run(binary, "version").split()
    is_client = "(client)" in variant
    features = ["--no-default-features", "--features=client"] if is_client else []
    anneal = crates.linked_crates(toolchain.host_target(), features)
    if version != anneal.version:
        raise InventoryError(f"{binary} has version {version}, but the checkout has version {anneal.version}")
    if is_client:
        anneal.name = "anneal (client)"
    anneal.dependencies.append(toolchain.standard_library())
    if toolchain.is_static(binary):
        anneal.dependencies += toolchain.static_libraries(has_cpp=not is_client)
    return anneal


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--verify", action="store_true", help="compare with the binary, and validate the SBOM")
    arguments = parser.parse_args()
    binary = arguments.binary.resolve()
    try:
        anneal = describe(binary)
        sbom = documents.sbom(anneal)
        if arguments.verify:
            crates.check_contents(binary, anneal)
            documents.check_schema(sbom)
    except InventoryError as error:
        sys.exit(f"notices: {error}")
    arguments.directory.mkdir(parents=True, exist_ok=True)
    (arguments.directory / "THIRD-PARTY-NOTICES.txt").write_text(documents.notices(anneal), encoding="utf-8")
    (arguments.directory / "sbom.cdx.json").write_text(sbom, encoding="utf-8")


if __name__ == "__main__":
    main()

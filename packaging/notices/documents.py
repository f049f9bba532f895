"""Renders the contents of a binary as licence notices and as a CycloneDX SBOM."""

import platform
import textwrap

from cyclonedx.model import bom, component
from cyclonedx.model.license import LicenseExpression
from cyclonedx.output.json import JsonV1Dot6
from cyclonedx.schema import SchemaVersion
from packageurl import PackageURL

from component import Component, InventoryError

WIDTH = 100
INTRODUCTION = """\
Third-party software in {anneal}

Anneal is licensed under Apache-2.0. Its binary also contains the software that is listed below,
followed by the licences and notices. Software without a version is part of a listed crate.
"""
# Section 6 of the LGPL 2.1 asks for this notice, and for the means to link with a modified library.
GLIBC = """\
The binary is statically linked with the GNU C Library (glibc), which is covered by the GNU Lesser
General Public License, version 2.1 or later. You may modify the binary, reverse engineer it to debug
your changes, and link it with another version of glibc. The sources of glibc and Anneal are in
anneal-{version}-linux-{machine}-sources.tar.gz, which is published with this release. To link again,
install your glibc and run scripts/static.sh in Anneal's sources.
"""


def notices(anneal: Component) -> str:
    third_parties = [part for part in anneal.closure() if part.texts]
    sections = [INTRODUCTION.format(anneal=anneal)]
    if any(part.name == "glibc" for part in third_parties):
        sections.append(GLIBC.format(version=anneal.version, machine=platform.machine()))
    sections.append("".join(f"{part}: {part.license}\n" for part in third_parties))

    # Hundreds of crates have the same text, which is printed once.
    texts: dict[str, tuple[str, dict[str, None]]] = {}
    for part in third_parties:
        for text in part.texts:
            texts.setdefault(" ".join(text.split()), (text.strip("\n"), {}))[1][str(part)] = None
    for text, owners in texts.values():
        heading = textwrap.fill(", ".join(owners), WIDTH, break_on_hyphens=False)
        sections.append(f"{'=' * WIDTH}\n{heading}\n{'-' * WIDTH}\n\n{text}\n")
    return "\n".join(sections)


def sbom(anneal: Component) -> str:
    entries = {
        part: component.Component(
            type=component.ComponentType.APPLICATION if part is anneal else component.ComponentType.LIBRARY,
            bom_ref=str(part),
            name=part.name,
            version=part.version,
            purl=PackageURL.from_string(part.purl) if part.purl else None,
            licenses=[LicenseExpression(part.license)],
        )
        for part in anneal.closure()
    }
    document = bom.Bom(
        metadata=bom.BomMetaData(component=entries[anneal]),
        components=[entry for part, entry in entries.items() if part is not anneal],
    )
    for part, entry in entries.items():
        document.register_dependency(entry, [entries[dependency] for dependency in part.dependencies])
    return JsonV1Dot6(document).output_as_string(indent=2) + "\n"


def check_schema(sbom: str) -> None:
    # Loading the validator takes seconds.
    from cyclonedx.validation.json import JsonStrictValidator

    if error := JsonStrictValidator(SchemaVersion.V1_6).validate_str(sbom):
        raise InventoryError(f"the SBOM is not valid CycloneDX: {error}")

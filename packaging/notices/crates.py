"""Lists the crates that are linked into `anneal`, with their licences and the code that they bundle."""

import json
import os
import re
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote

from component import Component, InventoryError, read, run
from reviewed import REVIEWS, Bundled, Review, Text

NOTICE_PATH = re.compile(r"(?i)(^|/)\.?((un)?licen[cs]es?|copying|copyright|notice)([-._/]|$)")
FOREIGN_SUFFIXES = {".a", ".asm", ".c", ".cc", ".cpp", ".js", ".m", ".o", ".proto", ".s", ".wasm"}
UNLINKED_DIRECTORIES = {".github", "assets", "benches", "examples", "fuzz", "test", "tests"}
# A shorter file only refers to a licence. The shortest licence in use, 0BSD, has about 650 characters.
MIN_LICENSE_CHARACTERS = 500
ADVICE = "Read its sources, and add an entry to packaging/notices/reviewed.py."


@dataclass(frozen=True)
class Package:
    name: str
    version: str
    directory: Path
    license: str | None
    is_third_party: bool
    links_native_library: bool


def linked_crates(target: str, features: list[str]) -> Component:
    """Return the crate `anneal`, with its dependencies."""
    cargo = os.environ.get("CARGO", "cargo")
    metadata = json.loads(run(cargo, "metadata", "--locked", "--format-version=1", f"--filter-platform={target}"))
    packages = [
        Package(
            name=package["name"],
            version=package["version"],
            directory=Path(package["manifest_path"]).parent,
            license=package["license"],
            is_third_party=package["source"] is not None,
            links_native_library=package["links"] is not None,
        )
        for package in metadata["packages"]
    ]
    by_id = {(package.name, package.version): package for package in packages}
    inventory = Inventory(packages)
    # The graph of `cargo metadata` includes every feature that a test enables. `cargo tree` resolves like a build.
    selection = ["--package=anneal", *features, f"--target={target}", "--edges=normal,no-proc-macro"]
    path: list[Component] = []
    for line in run(cargo, "tree", "--locked", "--prefix=depth", "--color=never", *selection).splitlines():
        match = re.match(r"(\d+)(\S+) v(\S+)", line)
        if not match:
            raise InventoryError(f"cannot parse this line from cargo tree: {line}")
        component = inventory.describe(by_id[match[2], match[3]])
        del path[int(match[1]) :]
        if path:
            path[-1].dependencies.append(component)
        path.append(component)
    return path[0]


class Inventory:
    """Creates a single component for each crate and for each bundled project."""

    def __init__(self, packages: list[Package]) -> None:
        self._directories = {package.name: package.directory for package in packages}
        self._components: dict[Package | Bundled, Component] = {}

    def describe(self, package: Package) -> Component:
        if package not in self._components:
            self._components[package] = self._describe(package)
        return self._components[package]

    def _describe(self, package: Package) -> Component:
        review = REVIEWS.get(package.name, Review())
        crate = f"the crate {package.name} {package.version}"
        license = review.license or package.license
        if not license:
            raise InventoryError(f"{crate} declares no licence. {ADVICE}")
        # Old manifests write `MIT/Apache-2.0`.
        component = Component(package.name, package.version, re.sub(r" */ *", " OR ", license))
        if not package.is_third_party:
            # No package URL, because `anneal` on crates.io is an unrelated project.
            return component

        files = shipped_files(package.directory)
        has_foreign_code = any(file.suffix.lower() in FOREIGN_SUFFIXES for file in files)
        if (has_foreign_code or package.links_native_library) and package.name not in REVIEWS:
            raise InventoryError(f"{crate} contains or links code that is not Rust. {ADVICE}")
        texts = review.texts or [Text(str(file)) for file in files if is_notice(file)]
        contents = {text: self._load(text, package) for text in texts}
        licenses = (content for text, content in contents.items() if "notice" not in Path(text.path).name.lower())
        if not any(len(content) >= MIN_LICENSE_CHARACTERS for content in licenses):
            raise InventoryError(f"{crate} has no licence text. {ADVICE}")
        component.texts = list(contents.values())
        component.purl = f"pkg:cargo/{package.name}@{quote(package.version)}"
        component.dependencies = [self._describe_bundled(bundled, package) for bundled in review.bundled]
        return component

    def _describe_bundled(self, bundled: Bundled, package: Package) -> Component:
        if bundled not in self._components:
            version = self._load(bundled.version, package) if bundled.version else None
            texts = [self._load(text, package) for text in bundled.texts]
            self._components[bundled] = Component(bundled.name, version, bundled.license, texts)
        return self._components[bundled]

    def _load(self, text: Text, package: Package) -> str:
        path = (self._directories[text.crate] if text.crate else package.directory) / text.path
        content = read(path)
        if text.pattern is None:
            return content
        match = re.search(text.pattern, content)
        if not match:
            raise InventoryError(f"{path} has changed. Update its pattern in packaging/notices/reviewed.py.")
        return match[match.lastindex or 0]


def shipped_files(directory: Path) -> list[Path]:
    """Return the relative paths of a package's files, without its tests and examples."""
    files: list[Path] = []
    for parent, children, names in os.walk(directory):
        children[:] = [child for child in children if child not in UNLINKED_DIRECTORIES]
        relative = Path(parent).relative_to(directory)
        files += (relative / name for name in names)
    return sorted(files)


def is_notice(file: Path) -> bool:
    return file.suffix != ".rs" and NOTICE_PATH.search(file.as_posix()) is not None


def check_contents(binary: Path, anneal: Component) -> None:
    """Fail if the binary's panic messages name a source file of a crate that is not listed."""
    listed = {f"{component.name}-{component.version}" for component in anneal.closure()}
    paths = re.findall(rb"/registry/src/[\w.-]+/([\w-]+-\d+\.\d+\.\d+[\w.+-]*)/", binary.read_bytes())
    if unlisted := sorted({path.decode() for path in paths} - listed):
        raise InventoryError(f"{binary} was built from other sources or features: it contains {', '.join(unlisted)}")

"""Copies a configuration, so that neither tool writes into the original directory."""

import argparse
import hashlib
import os
import re
import shutil
from pathlib import Path

SOURCE = re.compile(r'^\s*source\s*=\s*"(\.\.?(?:/[^"$]*)?)"', re.MULTILINE)
IGNORED_NAMES = (".git", ".terraform")


def add_common_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--anneal", type=absolute, required=True, help="the anneal binary")
    parser.add_argument("--tofu", default="tofu", help="the OpenTofu program")
    parser.add_argument("--moto", default="moto_server", help="moto's server program")
    parser.add_argument(
        "--registry",
        type=absolute,
        help="directory of registry modules, laid out as NAMESPACE/NAME/SYSTEM/VERSION/",
    )


def absolute(path: str) -> Path:
    return Path(path).resolve()


def source_root(directory: Path) -> Path:
    """Returns the closest directory that contains `directory` and all its local modules."""
    modules, pending = {directory}, [directory]
    while pending:
        module = pending.pop()
        for file in module.glob("*.tf"):
            for source in SOURCE.findall(file.read_text(errors="replace")):
                child = (module / source).resolve()
                if child.is_dir() and child not in modules:
                    modules.add(child)
                    pending.append(child)
    return Path(os.path.commonpath(list(modules)))


def digest(directory: Path) -> str:
    """Returns a digest of the files that `copy` copies."""
    root = source_root(directory)
    result = hashlib.sha256()
    for path in sorted(root.rglob("*")):
        relative = path.relative_to(root)
        if path.is_file() and not set(relative.parts).intersection(IGNORED_NAMES):
            result.update(bytes(relative) + hashlib.sha256(path.read_bytes()).digest())
    return result.hexdigest()


def copy(directory: Path, destination: Path) -> Path:
    """Copies the configuration and its local modules. Returns the copy of `directory`."""
    root = source_root(directory)
    shutil.copytree(root, destination / root.name, ignore=shutil.ignore_patterns(*IGNORED_NAMES))
    return destination / root.name / directory.relative_to(root)

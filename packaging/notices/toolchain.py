"""Lists the libraries that the compilers link into a binary."""

import html
import os
import re
import sys
from pathlib import Path
from urllib.parse import quote

from component import Component, InventoryError, read, run

RUSTC = os.environ.get("RUSTC", "rustc")
COMMON_LICENSES = Path("/usr/share/common-licenses")
GCC_RUNTIME_LICENSE = "GPL-3.0-or-later WITH GCC-exception-3.1"


def host_target() -> str:
    return run(RUSTC, "--print=host-tuple").strip()


def standard_library() -> Component:
    documents = Path(run(RUSTC, "--print=sysroot").strip(), "share/doc/rust")
    # The page also covers the crates that the library depends on, but only names the library's own licences.
    page = html.unescape(re.sub(r"<[^>]*>", "", read(documents / "COPYRIGHT-library.html")))
    texts = [re.sub(r"\n\s*\n", "\n\n", page)]
    texts += (read(documents / f"licenses/{name}.txt") for name in ("Apache-2.0", "MIT", "Unicode-3.0"))
    version = run(RUSTC, "--version").split()[1]
    return Component("Rust standard library", version, "(MIT OR Apache-2.0) AND Unicode-3.0", texts)


def is_static(binary: Path) -> bool:
    return sys.platform == "linux" and "(NEEDED)" not in run("readelf", "--dynamic", binary)


def static_libraries(*, has_cpp: bool) -> list[Component]:
    libraries = [
        system_library("glibc", "libc.a", "LGPL-2.1-or-later", "LGPL-2.1"),
        system_library("libgcc", "libgcc_eh.a", GCC_RUNTIME_LICENSE, "GPL-3"),
    ]
    if has_cpp:
        libraries.append(system_library("libstdc++", "libstdc++.a", GCC_RUNTIME_LICENSE, "GPL-3"))
    return libraries


def system_library(name: str, archive: str, license: str, common_license: str) -> Component:
    if not COMMON_LICENSES.is_dir():
        raise InventoryError(f"cannot find the licence of {name}: package static binaries on Debian or Ubuntu")
    path = Path(run(os.environ.get("CC", "cc"), f"-print-file-name={archive}").strip()).resolve()
    owner = run("dpkg-query", "--search", path).split(": ")[0]
    fields = "${Package} ${source:Package} ${source:Version}"
    package, source, version = run("dpkg-query", "--show", f"--showformat={fields}", owner).split()
    distribution = run("sh", "-c", '. /etc/os-release && echo "$ID"').strip()
    texts = [read(Path("/usr/share/doc", package, "copyright")), read(COMMON_LICENSES / common_license)]
    return Component(name, version, license, texts, f"pkg:deb/{distribution}/{source}@{quote(version)}?arch=source")

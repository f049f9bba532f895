"""Publishes a provider on loopback, through two registries with signed checksums and through network mirrors.

As with HashiCorp's providers, OpenTofu's and Terraform's registries serve different builds of each version.
"""

import base64
import contextlib
import hashlib
import io
import json
import platform
import ssl
import subprocess
import threading
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

OPENTOFU = "registry.opentofu.org"
TERRAFORM = "registry.terraform.io"
VERSIONS = ("1.0.0", "1.1.0", "2.0.0")
# The network mirrors lag behind the registries.
MIRRORED_VERSIONS = VERSIONS[:2]
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
THIS_PLATFORM = f"{platform.system().lower()}_{ARCHITECTURE}"
OTHER_PLATFORMS = ("freebsd_arm", "windows_386")
PLATFORMS = (THIS_PLATFORM, *OTHER_PLATFORMS)


@dataclass(frozen=True)
class Package:
    """A package of `acme/box`, whose executable is never run. Its contents differ with each field."""

    version: str
    host: str = OPENTOFU
    platform: str = THIS_PLATFORM
    build: str = "official"

    @property
    def archive_name(self) -> str:
        return f"terraform-provider-box_{self.version}_{self.platform}.zip"

    def files(self) -> dict[str, bytes]:
        return {"LICENSE": b"free\n", f"terraform-provider-box_v{self.version}": f"#!/bin/sh\n# {self}\n".encode()}

    def archive(self) -> bytes:
        output = io.BytesIO()
        with zipfile.ZipFile(output, "w") as archive:
            for name, contents in self.files().items():
                entry = zipfile.ZipInfo(name)
                entry.external_attr = 0o100755 << 16
                archive.writestr(entry, contents)
        return output.getvalue()

    def sha256(self) -> str:
        return hashlib.sha256(self.archive()).hexdigest()

    def zh(self) -> str:
        return f"zh:{self.sha256()}"

    def h1(self) -> str:
        lines = (f"{hashlib.sha256(data).hexdigest()}  {name}\n" for name, data in sorted(self.files().items()))
        return "h1:" + base64.b64encode(hashlib.sha256("".join(lines).encode()).digest()).decode()

    def write_packed(self, directory: Path) -> None:
        path = directory / self.host / "acme/box" / self.archive_name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(self.archive())

    def write_unpacked(self, directory: Path) -> None:
        package = directory / self.host / "acme/box" / self.version / self.platform
        package.mkdir(parents=True)
        for name, contents in self.files().items():
            (package / name).write_bytes(contents)
            (package / name).chmod(0o755)


class Publisher(ThreadingHTTPServer):
    """Serves each registry below /HOST/. The mirrors /h1/, /both/ and /none/ are named after their hashes."""

    def __init__(self, directory: Path) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"https://127.0.0.1:{self.server_port}"
        self.certificate = directory / "tls.pem"
        self.pages: dict[str, bytes] = {}
        key = directory / "tls.key"
        run(
            *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=publisher"),
            *("-addext", "subjectAltName=IP:127.0.0.1", "-out", str(self.certificate), "-keyout", str(key)),
        )
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.certificate, key)
        self.socket = tls.wrap_socket(self.socket, server_side=True)
        with keyring(directory / "gnupg") as gpg:
            for host in (OPENTOFU, TERRAFORM):
                self.add_registry(host, gpg)
        for name in ("h1", "both", "none"):
            self.add_mirror(name)

    def add_json(self, path: str, document: object) -> None:
        self.pages[path] = json.dumps(document).encode()

    def add_registry(self, host: str, gpg: list[str]) -> None:
        keys = {"gpg_public_keys": [{"ascii_armor": run(*gpg, "--armor", "--export").decode()}]}
        platforms = [dict(zip(("os", "arch"), name.split("_"), strict=True)) for name in PLATFORMS]
        versions = [{"version": version, "protocols": ["5.0"], "platforms": platforms} for version in VERSIONS]
        self.add_json(f"/{host}/acme/box/versions", {"versions": versions})
        for version in VERSIONS:
            packages = [Package(version, host, name) for name in PLATFORMS]
            sums = f"/{host}/files/{version}.sums"
            self.pages[sums] = "".join(f"{it.sha256()}  {it.archive_name}\n" for it in packages).encode()
            self.pages[f"{sums}.sig"] = run(*gpg, "--detach-sign", stdin=self.pages[sums])
            for package, target in zip(packages, platforms, strict=True):
                archive = f"/{host}/files/{package.archive_name}"
                self.pages[archive] = package.archive()
                description = {
                    **target,
                    "protocols": ["5.0"],
                    "filename": package.archive_name,
                    "shasum": package.sha256(),
                    "download_url": archive,
                    "shasums_url": sums,
                    "shasums_signature_url": f"{sums}.sig",
                    "signing_keys": keys,
                }
                self.add_json(f"/{host}/acme/box/{version}/download/{target['os']}/{target['arch']}", description)

    def add_mirror(self, name: str) -> None:
        base = f"/{name}/{OPENTOFU}/acme/box"
        self.add_json(f"{base}/index.json", {"versions": {version: {} for version in MIRRORED_VERSIONS}})
        for version in MIRRORED_VERSIONS:
            archives = {}
            for package in (Package(version, platform=it) for it in PLATFORMS):
                hashes = {"h1": [package.h1()], "both": [package.h1(), package.zh()], "none": []}[name]
                archives[package.platform] = {"url": package.archive_name, "hashes": hashes}
                self.pages[f"{base}/{package.archive_name}"] = package.archive()
            self.add_json(f"{base}/{version}.json", {"archives": archives})


class Handler(BaseHTTPRequestHandler):
    server: Publisher

    def do_GET(self) -> None:
        page = self.server.pages.get(self.path)
        if page is None:
            self.send_error(404)
            return
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(page)))
        self.end_headers()
        self.wfile.write(page)

    def log_message(self, format: str, *args: object) -> None:
        """Disables the access log."""


def run(*command: str, stdin: bytes = b"") -> bytes:
    return subprocess.run(command, input=stdin, capture_output=True, check=True).stdout


@contextlib.contextmanager
def keyring(directory: Path) -> Iterator[list[str]]:
    """Yields the start of a `gpg` command that signs with a new key."""
    directory.mkdir(mode=0o700)
    gpg = ["gpg", "--homedir", str(directory), "--batch"]
    try:
        run(*gpg, "--passphrase", "", "--quick-generate-key", "publisher", "rsa2048", "sign")
        yield gpg
    finally:
        run("gpgconf", "--homedir", str(directory), "--kill", "gpg-agent")


@contextlib.contextmanager
def publish(directory: Path) -> Iterator[Publisher]:
    with Publisher(directory) as publisher:
        threading.Thread(target=publisher.serve_forever, daemon=True).start()
        try:
            yield publisher
        finally:
            publisher.shutdown()

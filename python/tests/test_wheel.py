"""Builds the wheel, and uses it in a new virtual environment outside the checkout."""

import os
import platform
import re
import subprocess
import sys
from pathlib import Path

import pytest
from support import Sandbox

REPOSITORY = Path(__file__).parents[2]
VERSION = re.findall(r'^version = "(.*)"', (REPOSITORY / "python/pyproject.toml").read_text(), re.MULTILINE)[0]
PROGRAM = """
    import anneal

    @anneal.step
    def double(number: int) -> int:
        return 2 * number

    def run():
        with anneal.flow("answer") as flow:
            result = double(21)
        return flow.wait()[result]

    def test_answer(anneal_member):
        assert run() == 42

    if __name__ == "__main__":
        print(run(), anneal.__file__)
    """


def make_wheel(binary: str | Path, directory: Path) -> subprocess.CompletedProcess[str]:
    command = ["make", "--no-print-directory", "wheel", f"ANNEAL={binary}", f"PACKAGES={directory}"]
    return subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True)


def compile_c(output: Path, source: str, *flags: str | Path) -> Path:
    subprocess.run(["cc", "-o", output, "-x", "c", "-", "-x", "none", *flags], input=source, text=True, check=True)
    return output


def fake_binary(directory: Path, *flags: str | Path, version: str = VERSION) -> Path:
    return compile_c(directory / "anneal", f'#include <stdio.h>\nint main(void) {{ puts("anneal {version}"); }}', *flags)


def test_installing_the_wheel_is_all_the_setup(sandbox: Sandbox, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYTHONPATH", raising=False)
    built = make_wheel(os.environ["ANNEAL_BINARY"], sandbox.path)
    assert built.returncode == 0, built.stderr
    assert "-py3-none-manylinux_" in built.stdout
    venv = sandbox.path / "venv"
    python = venv / "bin/python"
    sandbox.run("-m", "venv", "--without-pip", venv)
    pins = REPOSITORY / "python/requirements/test.txt"
    install = [sys.executable, "-m", "pip", "--python", python, "install", "--quiet", "--no-compile", "--constraint", pins]
    subprocess.run([*install, built.stdout.strip()], check=True)

    # The environment is not activated, and names neither the checkout nor a binary.
    sandbox.env = {"PATH": str(sandbox.path / "empty"), "HOME": str(sandbox.path), "ANNEAL_FLOWS_DIR": str(sandbox.flows)}
    sandbox.write("answer.py", PROGRAM)
    assert sandbox.run("answer.py", executable=python).stdout.startswith(f"42 {venv}/")
    assert sandbox.run("version", executable=venv / "bin/anneal").stdout.startswith(f"anneal {VERSION}")
    assert list(venv.glob("lib/*/site-packages/anneal/py.typed"))
    (metadata,) = venv.glob(f"lib/*/site-packages/anneal_iac-{VERSION}.dist-info")
    notices = (metadata / "licenses/THIRD-PARTY-NOTICES.txt").read_text()
    assert "\nRocksDB " in notices
    # `cargo metadata` lists this crate below the binary, but no feature of the binary enables it.
    assert "\nlibz-sys " not in notices
    assert '"RocksDB"' in (metadata / "sboms/anneal.cdx.json").read_text()

    subprocess.run([*install, "pytest"], check=True)
    assert "1 passed" in sandbox.run("answer.py", executable=venv / "bin/pytest").stdout

    assert not sandbox.run("-c", "import anneal", executable=python).stderr
    (metadata.parent / "anneal-0.2.0.dist-info").mkdir()
    assert "pip uninstall anneal anneal-iac" in sandbox.run("-c", "import anneal", executable=python).stderr


def test_static_binary_is_tagged_for_glibc_and_musl(tmp_path: Path) -> None:
    built = make_wheel(fake_binary(tmp_path, "-static"), tmp_path)
    machine = platform.machine()
    assert built.stdout.endswith(f"-py3-none-manylinux_2_17_{machine}.musllinux_1_1_{machine}.whl\n"), built.stderr


def test_binary_that_needs_a_nonstandard_library_is_rejected(tmp_path: Path) -> None:
    library = compile_c(tmp_path / "libstorage.so", "int storage;", "-shared", "-Wl,-soname,libstorage.so")
    built = make_wheel(fake_binary(tmp_path, f"-Wl,--no-as-needed,-rpath,{tmp_path}", library), tmp_path)
    assert "needs shared libraries" in built.stderr
    assert "libstorage.so" in built.stderr
    assert not list(tmp_path.glob("*.whl"))


def test_binary_of_another_version_is_rejected(tmp_path: Path) -> None:
    assert "has version 0.0.1" in make_wheel(fake_binary(tmp_path, version="0.0.1"), tmp_path).stderr
    assert not list(tmp_path.glob("*.whl"))


@pytest.mark.parametrize(
    ("version", "tag", "error"),
    [
        (VERSION, "v0.0.1", "the tag is v0.0.1"),
        ("0.0.1", "", f'this release needs "anneal {VERSION}"'),
        # The fake accepts every command, including `failpoints`.
        (VERSION, "", "has failpoints"),
    ],
)
def test_release_rejects_wrong_input(tmp_path: Path, version: str, tag: str, error: str) -> None:
    binary = fake_binary(tmp_path, version=version)
    command = ["make", "release", f"STATIC={binary}", f"CLIENT={binary}", f"RELEASE_TAG={tag}", f"PACKAGES={tmp_path}"]
    assert error in subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True).stderr
    assert not (tmp_path / "release").exists()

#!/usr/bin/env bash
# Prints the interpreter of a virtual environment with the packages of python/requirements/NAME.txt.
# The environment is cached in the target directory until the requirements change.
#
# Usage: venv.sh NAME
set -euo pipefail
cd "$(dirname "$0")/.."
requirements=python/requirements/$1.txt
mkdir -p "${CARGO_TARGET_DIR:-target}"
venv=$(cd "${CARGO_TARGET_DIR:-target}" && pwd)/python-$1
# Concurrent tests share the environment; the first one creates it. macOS has no flock, and no
# tests.
exec 9>"$venv.lock"
[ "$(uname -s)" = Darwin ] || flock 9
if [ ! -x "$venv/bin/python" ] || ! cmp -s "$requirements" "$venv/ready"; then
  python3 -c 'import ensurepip' 2>/dev/null || scripts/setup.sh python3-venv
  echo "Installing $requirements in $venv." >&2
  python3 -m venv --clear "$venv" >&2
  "$venv/bin/python" -m pip install --quiet --disable-pip-version-check --requirement "$requirements" >&2
  cp "$requirements" "$venv/ready"
fi
echo "$venv/bin/python"

#!/usr/bin/env bash
# Installs Heat's functional tests from PyPI into the target directory, and runs them against a
# temporary member. Requires Python 3.11 or later.
#
# Usage: test-heat.sh BINARY [OPTION...]   See tests/compare/heat/upstream/run.py for the options.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
runner=$root/tests/compare/heat/upstream
venv=${CARGO_TARGET_DIR:-$root/target}/heat-tests

requirements=$(cat "$runner/clients.txt" "$runner/suites.txt")
if [ "$requirements" != "$(cat "$venv/installed" 2>/dev/null)" ]; then
  echo "Installing Heat's tests into $venv"
  python3 -m venv --clear "$venv"
  install=("$venv/bin/pip" install --quiet --disable-pip-version-check)
  "${install[@]}" --requirement "$runner/clients.txt"
  "${install[@]}" --no-deps --requirement "$runner/suites.txt"
  echo "$requirements" >"$venv/installed"
fi
exec "$venv/bin/python" -B "$runner/run.py" "$@"

#!/usr/bin/env bash
# Runs the Python package's tests, and continues after a failure. Each file gets its own pytest
# process, because steps and the default cluster are process-wide.
#
# Usage: test-python.sh PATH-TO-ANNEAL [FILTER]. FILTER selects the files whose name contains it.
set -euo pipefail
ANNEAL_BINARY=$(realpath -e "$1")
cd "$(dirname "$0")/.."
python=$(scripts/venv.sh test)
export ANNEAL_BINARY PYTHONPATH=$PWD/python/src PYTHONDONTWRITEBYTECODE=1
# A hung test fails its file instead of blocking the whole run.
limit_seconds=900
failed=()
for file in python/tests/test_*"${2:-}"*.py; do
  echo "== $file"
  timeout --foreground "$limit_seconds" "$python" -m pytest --quiet "$file" || failed+=("$(basename "${file#*/test_}" .py)")
done
for name in "${failed[@]}"; do echo "To rerun a failed file: make test-python ONLY=$name"; done
[ ${#failed[@]} = 0 ]

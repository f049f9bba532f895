#!/usr/bin/env bash
# Runs the Python package's tests, and continues after a failure. Each file gets its own pytest
# process, because steps and the default cluster are process-wide.
#
# Usage: test-python.sh PATH-TO-ANNEAL [FILTER]. FILTER is the name of a file, or a part of
# several names.
set -euo pipefail
ANNEAL_BINARY=$(realpath -e "$1")
cd "$(dirname "$0")/.."
python=$(scripts/venv.sh test)
export ANNEAL_BINARY PYTHONPATH=$PWD/python/src PYTHONDONTWRITEBYTECODE=1
# The tests start hundreds of programs, each of which would compile the package again.
"$python" -m compileall -q --invalidation-mode checked-hash python/src

# Runs one file, and prints its output in one piece. A hung test fails its file after 15 minutes,
# instead of blocking the whole run.
run_file() {
  local output status=0
  output=$(timeout --foreground 900 "$python" -m pytest --quiet --durations=0 "$1" 2>&1) || status=1
  [ $status = 0 ] || output+=$'\n'"To rerun this file: make test-python ONLY=$(basename "${1#*/test_}" .py)"
  printf '== %s\n%s\n' "$1" "$output"
  return $status
}
export -f run_file
export python

# The tests mostly wait for members, so two files run at a time.
files=("python/tests/${2:-}")
[ -f "${files[0]}" ] || files=(python/tests/test_*"${2:-}"*.py)
printf '%s\0' "${files[@]}" | xargs -0 -n 1 -P 2 bash -c 'run_file "$0"' || exit 1

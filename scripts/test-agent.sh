#!/usr/bin/env bash
# Installs the guest agent (os-collect-config and the scripts of heat-agents) from PyPI into the
# target directory, and runs software deployments with it against a temporary member.
#
# Usage: test-agent.sh BINARY [OPTION...]   See tests/compare/heat/agent/run.py for the options.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
runner=$root/tests/compare/heat/agent
venv=${CARGO_TARGET_DIR:-$root/target}/heat-agent
scripts=heat-agents==13.0.0

requirements=$(cat "$runner/requirements.txt" && echo "$scripts")
if [ "$requirements" != "$(cat "$venv/installed" 2>/dev/null)" ]; then
  echo "Installing the agent into $venv"
  python3 -m venv --clear "$venv"
  pip=("$venv/bin/pip" --quiet --disable-pip-version-check)
  "${pip[@]}" install --requirement "$runner/requirements.txt"
  # Only the source archive contains the scripts.
  "${pip[@]}" download --no-deps --no-binary heat-agents --dest "$venv/archive" "$scripts"
  mkdir "$venv/heat-agents"
  tar -xf "$venv"/archive/* --strip-components 1 -C "$venv/heat-agents"
  echo "$requirements" >"$venv/installed"
fi
exec "$venv/bin/python" -B "$runner/run.py" --heat-agents "$venv/heat-agents" "$@"

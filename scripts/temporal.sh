#!/usr/bin/env bash
# Prints the path of the Temporal CLI. If PATH has none, installs conda-forge's build in DIRECTORY.
#
# Usage: temporal.sh DIRECTORY
set -euo pipefail
command -v temporal && exit
if [ ! -x "$1/bin/temporal" ]; then
  command -v micromamba >/dev/null || {
    echo "temporal was not found in PATH. Install the Temporal CLI, or install micromamba to have it downloaded." >&2
    exit 1
  }
  echo "Installing the Temporal CLI in $1." >&2
  micromamba create --quiet --yes --prefix "$1" --override-channels --channel conda-forge temporalio-cli >&2
fi
echo "$1/bin/temporal"

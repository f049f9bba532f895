#!/usr/bin/env bash
# Prints the path of the Temporal CLI. If PATH has none, installs conda-forge's build in DIRECTORY.
#
# Usage: temporal.sh DIRECTORY
set -euo pipefail
command -v temporal && exit
"$(dirname "$0")/conda.sh" "$1" temporalio-cli
echo "$1/bin/temporal"

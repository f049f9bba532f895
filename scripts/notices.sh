#!/usr/bin/env bash
# Writes the third-party licence notices and the SBOM of a binary into DIRECTORY.
#
# Usage: notices.sh PATH-TO-ANNEAL DIRECTORY [--verify]
set -euo pipefail
scripts=$(dirname "$0")
python=$("$scripts/venv.sh" packaging)
exec "$python" -B "$scripts/../packaging/notices" "$@"

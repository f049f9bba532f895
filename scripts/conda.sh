#!/usr/bin/env bash
# Installs packages from conda-forge in DIRECTORY, unless they are installed already.
#
# Usage: conda.sh DIRECTORY PACKAGE...
set -euo pipefail
[ -e "$1/installed" ] && exit
command -v micromamba >/dev/null || {
  echo "Install micromamba to have ${*:2} downloaded." >&2
  exit 1
}
echo "Installing ${*:2} in $1." >&2
micromamba create --quiet --yes --prefix "$1" --override-channels --channel conda-forge "${@:2}" >&2
touch "$1/installed"

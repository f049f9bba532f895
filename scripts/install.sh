#!/usr/bin/env bash
# Installs `anneal`, its man pages and its shell completions under PREFIX. Completion in Bash
# requires the bash-completion package.
#
# Usage: install.sh PATH-TO-ANNEAL PREFIX
set -euo pipefail
prefix=$2

"$(dirname "$0")/lay-out.sh" "$1" "$prefix"
echo "$prefix/bin/anneal"
case ":$PATH:" in
  *":$prefix/bin:"*) ;;
  *) echo "$prefix/bin is not on your PATH. To add it, run: export PATH=\"$prefix/bin:\$PATH\"" ;;
esac

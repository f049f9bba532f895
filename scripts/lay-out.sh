#!/usr/bin/env bash
# Copies the stripped binary, the man pages and the Bash, Zsh and fish completions under PREFIX.
# Function names are kept unless STRIP=all.
#
# Usage: lay-out.sh PATH-TO-ANNEAL PREFIX
set -euo pipefail
umask 022
prefix=$2
anneal=$prefix/bin/anneal

mkdir -p "$prefix/bin"
install -m 755 "$1" "$anneal"
if [ "${STRIP:-}" = all ]; then strip "$anneal"; else strip -S "$anneal" 2>/dev/null || true; fi
completion() {
  mkdir -p "$prefix/share/${2%/*}"
  "$anneal" completion "$1" >"$prefix/share/$2"
}
completion bash bash-completion/completions/anneal
completion zsh zsh/site-functions/_anneal
completion fish fish/vendor_completions.d/anneal.fish
"$anneal" manual "$prefix/share/man/man1"
gzip --force --best --no-name "$prefix"/share/man/man1/anneal*.1

#!/usr/bin/env bash
# Copies the stripped binary, the man pages and the Bash, Zsh and fish completions under PREFIX.
#
# Usage: lay-out.sh PATH-TO-ANNEAL PREFIX
set -euo pipefail
anneal=$1
prefix=$2

install -D -m 755 "$anneal" "$prefix/bin/anneal"
# Strip debug info to reduce the size. Function names are kept unless STRIP sets another flag.
strip "${STRIP:---strip-debug}" "$prefix/bin/anneal" 2>/dev/null || true
anneal=$prefix/bin/anneal
completion() { install -D -m 644 <("$anneal" completion "$1") "$prefix/share/$2"; }
completion bash bash-completion/completions/anneal
completion zsh zsh/site-functions/_anneal
completion fish fish/vendor_completions.d/anneal.fish
"$anneal" manual "$prefix/share/man/man1"
gzip --force --best --no-name "$prefix"/share/man/man1/anneal*.1

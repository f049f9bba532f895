#!/usr/bin/env bash
# Prints the directory of a binary for the demos. Unless a current one exists, builds the binary of the
# tests, so that `make test` compiles none of it again.
set -euo pipefail
CDPATH= cd -P "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-target}

# Cargo itself would rebuild a binary whose settings differ, such as that of `.ci/run`. Its list of
# the binary's sources shows whether these are the current files of this checkout.
is_current() { # BINARY
  local newer
  grep -qsF "${PWD// /\\ }/interfaces/cli/src/main.rs" "$1.d" || return
  newer=$(cut -d: -f2- "$1.d" | xargs bash -c 'find "$@" Cargo.lock -maxdepth 0 -newer "$0"' "$1" 2>&1) || return
  newer+=$(find . -name target -prune -o -name Cargo.toml -newer "$1" -print)
  [ -z "$newer" ] && "$1" serve --help >/dev/null 2>&1
}

for profile in release debug; do
  if is_current "$target/$profile/anneal"; then echo "$target/$profile"; exit; fi
done
make --no-print-directory debug-binary >&2
echo "$target/debug"

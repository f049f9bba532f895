#!/usr/bin/env bash
# Checks what has changed since a commit: formatting, architecture rules, Clippy on each changed
# crate and its dependents, the fast tests of each changed crate, and ten end-to-end tests.
#
# Usage: check.sh [BASE]. BASE defaults to HEAD, or to its parent if nothing is uncommitted.
set -euo pipefail
cargo=${CARGO:-cargo}
base=${1:-$([ -n "$(git status --porcelain)" ] && echo HEAD || echo HEAD~)}
if ! git rev-parse --quiet --verify "$base^{commit}" >/dev/null; then
  echo "error: '$base' is not a commit. Name the commit to compare with: make check BASE=main" >&2
  exit 2
fi

declare -A packages changed=()
members=$("$cargo" tree --locked --workspace --depth 0 --prefix none)
while read -r package _ path; do
  path=${path#"($(pwd -P)/"}
  [ -z "$package" ] || packages[${path%)}]=$package
done <<<"$members"

# Crates are nested, so a file belongs to the closest one.
while IFS= read -rd '' path; do
  while [[ $path == */* ]]; do
    path=${path%/*}
    [ -z "${packages[$path]:-}" ] || { changed[$path]=${packages[$path]}; break; }
  done
done < <(git diff -z --name-only --no-renames "$base" -- && git ls-files -z --others --exclude-standard)
# A failed listing must not pass for an unchanged tree.
wait $!
unset 'changed[tests/tools/features]'
crates=${!changed[*]}
echo "Crates changed since $base: ${crates:-none}"
git diff --quiet "$base" -- Cargo.toml Cargo.lock ||
  echo "Cargo.toml or Cargo.lock has changed, which can affect every crate. Also run: .ci/run"

"$cargo" fmt --all --check
# Cargo skips the crates that the change does not affect.
"$cargo" clippy --locked --workspace --all-features --all-targets -- -Dwarnings
exec python3 -B "$(dirname "$0")/../tests/tools/runner" check --crates "$crates tests/tools/architecture"

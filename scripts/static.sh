#!/usr/bin/env bash
# Builds a statically linked `anneal` and prints its path. Shares all but the final compilation step
# with `make build`.
set -euo pipefail
cd "$(dirname "$0")/.."
library=$(${CXX:-c++} -print-file-name=libstdc++.a)
# `-print-file-name` prints the bare name if the library is not found.
[ -e "$library" ] || { echo "static: $library is missing: on Debian, apt-get install g++" >&2; exit 1; }

# The linker uses the first match on its search path, so add a directory with only the static library.
only=${CARGO_TARGET_DIR:-$PWD/target}/static-libraries
rm -rf "$only"
mkdir -p "$only"
ln -s "$library" "$only/"

${CARGO:-cargo} rustc --release --locked -p anneal --bin anneal --message-format json-render-diagnostics -- \
  -L "native=$only" -C target-feature=+crt-static -C relocation-model=static |
  sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' | tail -n 1

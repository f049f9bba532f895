#!/usr/bin/env bash
# Builds a statically linked `anneal` and prints its path. Shares all but the final compilation step
# with `make build`.
set -euo pipefail
cd "$(dirname "$0")/.."
from=$(cc -print-file-name=librocksdb.a)
libraries=("$from" "$(c++ -print-file-name=libstdc++.a)")
for name in gflags snappy lz4 zstd bz2 z; do libraries+=("$(cc -print-file-name="lib$name.a")"); done
for library in "${libraries[@]}"; do
  # `-print-file-name` prints the bare name if the library is not found.
  [ -e "$library" ] || { echo "static: $library is missing: on Debian, apt-get install librocksdb-dev g++" >&2; exit 1; }
done

# The linker uses the first match on its search path, so add a directory of static libraries only.
only=${CARGO_TARGET_DIR:-$PWD/target}/static-libraries
mkdir -p "$only"
ln -sf "${libraries[1]}" "$only/libstdc++.a"
echo "INPUT(${libraries[*]})" >"$only/librocksdb.a"

${CARGO:-cargo} rustc --release --locked -p anneal --bin anneal --message-format json-render-diagnostics -- \
  -L "native=$only" -C target-feature=+crt-static -C relocation-model=static |
  sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' | tail -n 1

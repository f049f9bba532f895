#!/usr/bin/env bash
# Checks the public Rust API against the latest release. The tool and the release's rustdoc output
# are cached under CARGO_TARGET_DIR.
set -euo pipefail
cd "$(dirname "$0")/.."
# The tool must support the rustdoc format of the Rust version in Cargo.toml.
tool_version=0.52.0
cargo=${CARGO:-cargo}
read -r release commit < <(tail -n 1 tests/released/versions.txt)
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
home=$target/semver
mkdir -p "$home"
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

tool=$home/tool-$tool_version
if [ ! -x "$tool/bin/cargo-semver-checks" ]; then
  echo "Building cargo-semver-checks $tool_version. This takes several minutes; the result is cached." >&2
  # The tool runs once, so optimizing it would cost more time than it saves.
  CARGO_PROFILE_DEV_DEBUG=false "$cargo" install --locked --debug --config 'profile.dev.package."*".opt-level=0' \
    --target-dir "$scratch/tool" --root "$tool" "cargo-semver-checks@$tool_version"
fi

# JSON output is unstable. Enabling it for Cargo too would rerun build scripts, and recompile the
# dependencies.
printf '#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc "$@"\n' >"$home/rustdoc"
chmod +x "$home/rustdoc"
crates=$(python3 -B tests/tools/semver crates)

# Copies the rustdoc JSON of the crates that exist in the current directory's workspace to OUTPUT.
# Usage: document TARGET_DIRECTORY OUTPUT CARGO_FLAG...
document() {
  local directory=$1 output=$2 crate packages=() files=()
  shift 2
  for crate in $crates; do
    grep -qx "name = \"$crate\"" Cargo.lock || continue
    packages+=(-p "$crate")
    files+=("$directory/doc/${crate//-/_}.json")
  done
  RUSTDOC=$home/rustdoc CARGO_TARGET_DIR=$directory \
    RUSTDOCFLAGS="-Zunstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow" \
    "$cargo" doc --locked --no-deps --lib "${packages[@]}" "$@"
  mkdir -p "$output"
  cp "${files[@]}" "$output"
}

released=$home/$commit-$({ rustc --version; echo "$crates"; } | cksum | cut -d ' ' -f 1)
if [ ! -d "$released" ]; then
  if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
    echo "Cannot document release $release: commit $commit is not in this clone." >&2
    echo "Fetch it (git fetch --unshallow in a shallow clone)." >&2
    exit 1
  fi
  echo "Documenting release $release. This takes several minutes; the result is cached." >&2
  mkdir "$scratch/source"
  git archive "$commit" | tar -x -m -C "$scratch/source"
  (
    cd "$scratch/source"
    # Nothing is linked, so the bindings need not compile RocksDB. A release checks only that the
    # library's file exists, and that the headers are recent.
    touch "$scratch/librocksdb.so"
    bindings=$("$cargo" metadata --locked --format-version 1 | grep -o '[^"]*/librocksdb-sys-[^"/]*/Cargo.toml')
    export ROCKSDB_LIB_DIR=$scratch SNAPPY_LIB_DIR=$scratch ROCKSDB_INCLUDE_DIR=${bindings%/*}/rocksdb/include
    document "$home/target" "$released.partial" --no-default-features
  )
  mv "$released.partial" "$released"
  rm -r "$home/target"
fi

# These features are those of `make verify`, which has usually checked the dependencies already.
document "$target" "$scratch/current" --all-features -p anneal-test-features
python3 -B tests/tools/semver check --tool "$tool/bin/cargo-semver-checks" --released "$released" --current "$scratch/current"
echo "semver: the Rust API is compatible with $release, apart from the exceptions in tests/tools/semver/api.toml"

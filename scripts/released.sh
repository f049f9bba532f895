#!/usr/bin/env bash
# Prints the path of the released binary that upgrade tests start from. Set RELEASED=PATH to use an
# existing binary. Otherwise the latest release, or the version or commit in RELEASE, is built from
# the Git history and cached under CARGO_TARGET_DIR.
set -euo pipefail
cd "$(dirname "$0")/.."
versions=tests/released/versions.txt
release=${RELEASE:-$(awk 'END { print $1 }' $versions)}
commit=$(awk -v release="$release" '$1 == release { release = $2 } END { print release }' $versions)
[ -z "${RELEASED:-}" ] || { realpath "$RELEASED"; exit; }
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
home=$target/released/$commit
[ ! -x "$home/anneal" ] || { echo "$home/anneal"; exit; }

if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
  echo "Cannot build release $release: commit $commit is not in this clone." >&2
  echo "Fetch it (git fetch --unshallow in a shallow clone), or set RELEASED=PATH to an existing binary." >&2
  exit 1
fi
echo "Building release $release. This takes up to half an hour; the result is cached." >&2
rm -rf "$home"
mkdir -p "$home/target/release"
# Build outside the checkout, so that its Cargo configuration does not apply.
source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
git archive "$commit" | tar -x -C "$source"
"$source/scripts/setup.sh" >&2

# Use a separate target directory, because Cargo cannot distinguish the packages of two copies of a
# workspace. Seed the directory with dependencies that are already built.
if [ -d "$target/release/build" ]; then
  cp -a "$target/release/build" "$home/target/release/"
  rm -rf "$home"/target/release/build/anneal*
fi
(cd "$source" && CARGO_TARGET_DIR=$home/target "${CARGO:-cargo}" build --release --locked -p anneal --bin anneal >&2)
mv "$home/target/release/anneal" "$home/anneal"
rm -r "$home/target"
echo "$home/anneal"

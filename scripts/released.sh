#!/usr/bin/env bash
# Prints the path of the released binary that upgrade tests start from. RELEASED=PATH names one. Otherwise the latest
# release, or the commit in RELEASE, is built once from this repository's history, below CARGO_TARGET_DIR.
set -euo pipefail
cd "$(dirname "$0")/.."
commit=${RELEASE:-4b966fbe}
[ -z "${RELEASED:-}" ] || { realpath "$RELEASED"; exit; }
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
home=$target/released/$commit
[ ! -x "$home/anneal" ] || { echo "$home/anneal"; exit; }

if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
  echo "The released build is made from commit $commit, which this copy of the repository does not have." >&2
  echo "Fetch it (git fetch --unshallow, in a shallow clone), or name a binary: RELEASED=PATH." >&2
  exit 1
fi
echo "The released build, $commit, is compiled once, which takes some minutes." >&2
rm -rf "$home"
mkdir -p "$home/source" "$home/target/release/deps"
git archive "$commit" | tar -x -C "$home/source"
[ ! -d .cargo ] || cp -r .cargo "$home/source/"

# A target directory of its own: cargo takes the packages of two copies of one workspace for the same. What both are made of is
# copied there, if it is built already.
if [ -d "$target/release/.fingerprint" ]; then
  cp -a "$target/release/.fingerprint" "$target/release/build" "$home/target/release/"
  rm -rf "$home"/target/release/{.fingerprint,build}/anneal*
  find "$target/release/deps" -type f ! -name '*anneal*' -exec cp -pt "$home/target/release/deps" {} +
fi
(cd "$home/source" && CARGO_TARGET_DIR=$home/target "${CARGO:-cargo}" build --release --locked -p anneal --bin anneal >&2)
mv "$home/target/release/anneal" "$home/anneal"
rm -r "$home/source" "$home/target"
echo "$home/anneal"

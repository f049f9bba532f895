#!/usr/bin/env bash
# Builds the files of a release for this machine's platform, and prints their directory. macOS gets
# only the client.
#
# Usage: release.sh DIRECTORY. The result replaces DIRECTORY/release.
#
#   RELEASE_TAG=v1.2.3   fail unless the tag and the changelog match the version
#   STATIC=path          package this static binary instead of building it
#   ANNEAL=path          put this binary into the Debian package instead of building it
#   CLIENT=path          package this client instead of building it
set -euo pipefail
fail() { echo "release: $*" >&2; exit 1; }
mkdir -p "$1"
out=$(realpath "$1")/release
cd "$(dirname "$0")/.."
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
if [ -n "${RELEASE_TAG:-}" ]; then
  [ "$RELEASE_TAG" = "v$version" ] || fail "the tag is $RELEASE_TAG, but Cargo.toml has version $version"
  grep -qxF "## $version" CHANGELOG.md || fail "CHANGELOG.md has no section for $version"
fi
# A failed run must not leave an earlier release that looks like its result.
rm -rf "$out"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
files=$work/files
mkdir "$files"

# Usage: check BINARY EXPECTED-VERSION. Also writes the binary's SBOM into $work.
check() {
  local reported
  reported=$("$1" version)
  [ "$reported" = "$2" ] || fail "$1 is \"$reported\", but this release needs \"$2\""
  if "$1" failpoints >/dev/null 2>&1; then fail "$1 has failpoints, which are for tests only"; fi
  scripts/notices.sh "$1" "$work" --verify
}

# Usage: package BINARY EXPECTED-VERSION. Adds a tarball and its SBOM.
package() {
  local tarball
  check "$@"
  tarball=$(scripts/tarball.sh "$1" "$files")
  mv "$work/sbom.cdx.json" "${tarball%.tar.gz}.cdx.json"
}

# glibc's licence requires its source, and the means to link Anneal again, beside a static binary.
package_sources() {
  local glibc name
  glibc=$(dpkg-query --show --showformat='${source:Version}' "libc6-dev:$(dpkg --print-architecture)")
  name=anneal-$version-linux-$(uname -m)-sources
  mkdir -p "$work/$name/anneal"
  (cd "$work" && apt-get -qq -o APT::Sandbox::User=root download "glibc-source=$glibc") ||
    fail "cannot download the source of glibc $glibc. Run apt-get update, upgrade libc6-dev, and try again."
  dpkg-deb --extract "$work"/glibc-source_*.deb "$work/glibc"
  mv "$work/glibc/usr/src/glibc" "$work/$name/"
  git ls-files -z | tar -c --null --files-from - | tar -x -C "$work/$name/anneal"
  tar -czf "$files/$name.tar.gz" --owner=0 --group=0 --numeric-owner --sort=name -C "$work" "$name"
}

if [ "$(uname -s)" = Linux ]; then
  static=${STATIC:-$(scripts/static.sh)}
  package "$static" "anneal $version"
  scripts/wheel.sh "$static" "$files" >/dev/null
  package_sources
  [ -n "${ANNEAL:-}" ] || "${CARGO:-cargo}" build --release --locked -p anneal --bin anneal
  dynamic=${ANNEAL:-${CARGO_TARGET_DIR:-target}/release/anneal}
  check "$dynamic" "anneal $version"
  deb=$(scripts/deb.sh "$dynamic" "$files")
  mv "$work/sbom.cdx.json" "${deb%.deb}.cdx.json"
fi
client=${CLIENT:-$(scripts/static.sh client)}
package "$client" "anneal $version (client)"

(cd "$files" && shasum -a 256 -- *) >"$work/SHA256SUMS"
mv "$work/SHA256SUMS" "$files"
mv "$files" "$out"
echo "$out"

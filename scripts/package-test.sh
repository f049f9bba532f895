#!/usr/bin/env bash
# Tests each installation method outside the checkout, and lists the tests that were skipped. Each
# test runs on a temporary overlay of the root filesystem, in its own network and PID namespaces.
#
# Usage: package-test.sh PACKAGE TARBALL
#
#   ROOT=directory   use another Debian root filesystem
#   BASE=image       base image for the container; CONTAINER=no skips the container test
#   FROM_GIT=yes     also test `cargo install`, which compiles from scratch
set -euo pipefail
cd "$(dirname "$0")/.."
package=$(realpath "$1")
tarball=$(realpath "$2")
trials=$PWD/packaging/trials
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
skipped=() failed=()

base=${BASE:-docker.io/library/debian:12-slim}
alone=(unshare --mount --pid --fork --net --mount-proc --kill-child)
[ "$(id -u)" = 0 ] || alone+=(--map-root-user)

# Usage: try SCRIPT NAME FILE. Runs a script from packaging/trials in isolation.
try() {
  local script=$1 name=$2
  shift 2
  echo "== $name"
  if "${alone[@]}" "$trials/unshare.sh" "${ROOT:-/}" "$trials/$script" "$@" </dev/null; then echo "   passed"; else failed+=("$name"); fi
}

if ! command -v ip >/dev/null; then
  skipped+=("package and tarball: iproute2 is missing")
elif ! "${alone[@]}" true 2>/dev/null; then
  skipped+=("package and tarball: no permission to create namespaces")
else
  try package.sh "Debian package: install, start, upgrade, remove, purge" "$package"
  try tarball.sh "tarball: run in an empty chroot" "$tarball"
fi

if [ "${CONTAINER:-yes}" = no ]; then
  skipped+=("container: CONTAINER=no")
elif ! command -v podman >/dev/null; then
  skipped+=("container: podman is missing")
elif ! podman image exists "$base" && ! podman pull --quiet "$base" >/dev/null 2>&1; then
  skipped+=("container: failed to pull $base; set BASE to another image")
else
  echo "== container"
  if "$trials/container.sh" "$package"; then echo "   passed"; else failed+=("container"); fi
fi

if [ "${FROM_GIT:-no}" = yes ]; then
  echo "== cargo install"
  # Run outside the checkout, so that its Cargo configuration does not apply.
  if (cd "$work" && ${CARGO:-cargo} install --locked --git "file://$OLDPWD" --root "$work/installed" anneal) &&
    "$work/installed/bin/anneal" version; then echo "   passed"; else failed+=("cargo install"); fi
else
  skipped+=("cargo install: needs a full build; set FROM_GIT=yes to enable")
fi

for one in "${skipped[@]}"; do echo "skipped: $one"; done
for one in "${failed[@]}"; do echo "FAILED: $one"; done
[ ${#failed[@]} -eq 0 ]

#!/usr/bin/env bash
# Installs each file of a Linux release in a minimal Debian system, and runs the tutorial with it.
# Each test gets a temporary overlay of that system, and its own network and PID namespaces. Needs
# root.
#
# Usage: release-test.sh DIRECTORY
#
#   ONLY=name        run a single script from packaging/trials
#   MIRROR=url       Debian mirror for debootstrap
#   BASE=image       base image for the container; CONTAINER=no skips the container test
#   FROM_GIT=yes     also test `cargo install`, which compiles from scratch
set -euo pipefail
fail() { echo "release-test: $*" >&2; exit 1; }
[ -e "$1/SHA256SUMS" ] || fail "$1 has no release. Run make release first."
[ "$(id -u)" = 0 ] || fail "debootstrap and mounts need root"
release=$(realpath "$1")
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
skipped=() failed=()
(cd "$release" && sha256sum --check --strict SHA256SUMS)

# The system has no compiler and no Rust. The extra packages serve the wheel and the test of names.
extra=dnsmasq-base,libnss-myhostname,python3-venv
root=$(realpath -m "${CARGO_TARGET_DIR:-target}/clean-root")
if [ "$(cat "$root/.packages" 2>/dev/null)" != $extra ]; then
  echo "Installing Debian 12 in $root."
  rm -rf --one-file-system "$root"
  unshare --mount debootstrap --variant=minbase --include=$extra bookworm "$root" ${MIRROR:+"$MIRROR"} >"$root.log" ||
    fail "debootstrap failed; see $root.log"
  echo $extra >"$root/.packages"
fi

# The tests have no network, and see only these files.
input=$work/input
cp -r "$release" "$input"
cp packaging/trials/tutorial.sh docs/getting-started/tutorial.md "$input"
"$(scripts/venv.sh packaging)" -m pip download --quiet --disable-pip-version-check --only-binary :all: \
  --python-version 3.11 --constraint python/requirements/test.txt --dest "$input/wheels" "$release"/*.whl
chmod -R a+rX "$input"

is_selected() { [ "${ONLY:-$1}" = "$1" ]; }
count=0
# Usage: try NAME DESCRIPTION COMMAND...
try() {
  is_selected "$1" || return 0
  count=$((count + 1))
  echo "== $1: $2"
  if "${@:3}" </dev/null; then echo "   passed"; else failed+=("$1"); fi
}
# Usage: trial NAME DESCRIPTION
trial() {
  try "$1" "$2" timeout 600 unshare --mount --pid --fork --net --mount-proc --kill-child \
    packaging/trials/unshare.sh "$root" "packaging/trials/$1.sh" "$input"
}
# Runs outside the checkout, so that its Cargo configuration does not apply.
install_from_git() {
  (cd "$work" && ${CARGO:-cargo} install --locked --git "file://$OLDPWD" --root "$work/installed" anneal) &&
    "$work/installed/bin/anneal" version
}

trial package "install, run the tutorial, start the service, upgrade, remove and purge"
trial tarball "run the tutorial, and run a member in an empty chroot"
trial client "run the tutorial against members of the full binary"
trial wheel "run the tutorial and a Python flow"
trial names "resolve host names and users with the static binaries"

base=${BASE:-docker.io/library/debian:12-slim}
if [ "${CONTAINER:-yes}" = no ] || ! is_selected container; then
  skipped+=("container: not selected")
elif ! command -v podman >/dev/null; then
  skipped+=("container: podman is missing")
elif ! podman image exists "$base" && ! podman pull --quiet "$base" >/dev/null 2>&1; then
  skipped+=("container: failed to pull $base; set BASE to another image")
else
  try container "build the image, and run a member" packaging/trials/container.sh "$release"/*.deb
fi

if [ "${FROM_GIT:-no}" = yes ]; then
  try git "cargo install" install_from_git
else
  skipped+=("cargo install: needs a full build; set FROM_GIT=yes to enable")
fi

for one in "${skipped[@]}"; do echo "skipped: $one"; done
for one in "${failed[@]}"; do echo "FAILED: $one"; done
echo "$((count - ${#failed[@]})) passed, ${#failed[@]} failed"
[ $count -gt 0 ] && [ ${#failed[@]} -eq 0 ]

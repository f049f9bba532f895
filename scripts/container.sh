#!/usr/bin/env bash
# Builds a container image from the Debian package with podman, buildah or docker, and prints the
# image name. BASE sets the base image, TAG sets the name, and BUILD_FLAGS adds builder flags.
#
# Usage: container.sh PACKAGE
set -euo pipefail
cd "$(dirname "$0")/.."
package=$1
version=$(dpkg-deb --field "$package" Version)
image=${TAG:-anneal:${version%-*}}

# The Docker client can build only if its daemon is reachable.
if command -v podman >/dev/null; then build=(podman build --format docker)
elif command -v buildah >/dev/null; then build=(buildah build --format docker)
elif docker info >/dev/null 2>&1; then build=(docker build)
else
  echo "container: no image builder found; install podman" >&2
  exit 1
fi
[ -z "${BASE:-}" ] || build+=(--build-arg "BASE=$BASE")
# shellcheck disable=SC2206 # word splitting is intended
build+=(${BUILD_FLAGS:-})

context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
cp "$package" "$context/anneal.deb"
"${build[@]}" --file packaging/Containerfile --tag "$image" "$context" >&2
echo "$image"

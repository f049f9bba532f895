#!/usr/bin/env bash
# Packages the Python library and a binary as a wheel, and prints its path.
#
# Usage: wheel.sh PATH-TO-ANNEAL DIRECTORY
set -euo pipefail
umask 022
fail() { echo "wheel: $*" >&2; exit 1; }
anneal=$(realpath -e "$1")
out=$(realpath -m "$2")
cd "$(dirname "$0")/.."
version=$(sed -n 's/^version = "\(.*\)"/\1/p' python/pyproject.toml)
found=$("$anneal" version | cut -d' ' -f2)
[ "$found" = "$version" ] || fail "$anneal has version $found, but the Python package has version $version"
python=$(scripts/venv.sh packaging)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Build from a copy, because setuptools writes into the source directory.
mkdir "$work/source"
cp -r python/pyproject.toml python/src LICENSE "$work/source"
scripts/notices.sh "$anneal" "$work/source"
sed -i '/^license = /a license-files = ["LICENSE", "THIRD-PARTY-NOTICES.txt"]' "$work/source/pyproject.toml"
"$python" -m pip wheel --quiet --no-index --no-deps --no-build-isolation --wheel-dir "$work/pure" "$work/source" >&2
"$python" -m wheel unpack --dest "$work" "$work"/pure/*.whl >/dev/null
release=anneal_iac-$version
root=$work/$release

install -D -m 644 "$work/source/sbom.cdx.json" "$root/$release.dist-info/sboms/anneal.cdx.json"
install -D -m 755 packaging/launcher.py "$root/$release.data/scripts/anneal"
mkdir "$root/anneal/bin"
strip --strip-unneeded -o "$root/anneal/bin/anneal" "$anneal"

set_platforms() {
  local metadata=$root/$release.dist-info/WHEEL
  sed -i '/^Tag:/d; /^$/d; s/^Root-Is-Purelib:.*/Root-Is-Purelib: false/' "$metadata"
  printf 'Tag: py3-none-%s\n' "$@" >>"$metadata"
}

machine=$(uname -m)
if [[ $(readelf --dynamic "$anneal") == *NEEDED* ]]; then
  # auditwheel finds the oldest platform that has all the libraries and symbols that the binary
  # uses.
  set_platforms "linux_$machine"
  draft=$root-py3-none-linux_$machine.whl
  # Compression takes most of the build time, and `wheel pack` cannot turn it off.
  "$python" - "$draft" "$root" <<'END'
import sys, zipfile
from wheel.wheelfile import WheelFile
with WheelFile(sys.argv[1], "w", zipfile.ZIP_STORED) as draft:
    draft.write_files(sys.argv[2])
END
  report=$("$python" -m auditwheel show "$draft" | tr '\n' ' ')
  rm "$draft"
  [[ $report =~ following\ platform\ tag:\ \"(manylinux[a-z0-9_]+)\" ]] ||
    fail "$anneal needs shared libraries that other machines may lack. Run make wheel without ANNEAL to link them statically.
$(readelf --dynamic "$anneal" | grep NEEDED)"
  set_platforms "${BASH_REMATCH[1]}"
else
  # A static binary does not use the system's C library.
  set_platforms "manylinux_2_17_$machine" "musllinux_1_1_$machine"
fi

"$python" -m wheel pack --dest-dir "$work" "$root" >/dev/null
name=$(basename "$work"/*.whl)
install -D -m 644 "$work/$name" "$out/$name"
echo "$out/$name"

#!/usr/bin/env bash
# Packages a statically linked binary as a tarball and prints its path.
#
# Usage: tarball.sh PATH-TO-ANNEAL DIRECTORY
set -euo pipefail
umask 022
cd "$(dirname "$0")/.."
anneal=$(realpath "$1")
out=$2
if ldd "$anneal" 2>/dev/null | grep -q '=>'; then
  echo "tarball: $anneal is dynamically linked; build a static binary with scripts/static.sh" >&2
  exit 1
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
version=$("$anneal" version | cut -d' ' -f2)
name=anneal-$version-linux-$(uname -m)
root=$work/$name
mkdir "$root"

STRIP=--strip-unneeded scripts/lay-out.sh "$anneal" "$root"
sed 's|/usr/bin/anneal|/usr/local/bin/anneal|' packaging/anneal.service >"$root/anneal.service"
"$root/bin/anneal" config example | sed 's|^#data-dir = .*|data-dir = "/var/lib/anneal/member"|' >"$root/anneal.toml"
cp LICENSE "$root/LICENSE"
cat >"$root/README" <<END
Anneal $version. The binary is self-contained and runs from any directory: bin/anneal --help

To install Anneal system-wide, run as root:

  cp -r bin share /usr/local/
  install -D -m 644 anneal.toml /etc/anneal/anneal.toml
  install -m 644 anneal.service /etc/systemd/system/
  systemctl enable --now anneal
END

mkdir -p "$out"
tar -C "$work" --owner=0 --group=0 --numeric-owner --sort=name -czf "$out/$name.tar.gz" "$name"
echo "$out/$name.tar.gz"

#!/usr/bin/env bash
# Packages a binary from scripts/static.sh as a tarball and prints its path. Also runs on macOS.
#
# Usage: tarball.sh PATH-TO-ANNEAL DIRECTORY
set -euo pipefail
umask 022
anneal=$(realpath "$1")
mkdir -p "$2"
out=$(realpath "$2")
cd "$(dirname "$0")/.."
if [ "$(uname -s)" = Darwin ]; then
  system=macos tar_flags=(--uid 0 --gid 0 --no-mac-metadata --no-xattrs)
elif [[ $(readelf --dynamic "$anneal") == *NEEDED* ]]; then
  echo "tarball: $anneal is dynamically linked; build a static binary with scripts/static.sh" >&2
  exit 1
else
  system=linux tar_flags=(--owner=0 --group=0 --sort=name)
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
reported=$("$anneal" version)
version=$(cut -d' ' -f2 <<<"$reported")
if [[ $reported == *'(client)'* ]]; then product="anneal-client"; else product=anneal; fi
name=$product-$version-$system-$(uname -m)
root=$work/$name

scripts/notices.sh "$anneal" "$root/share/doc/anneal"
cp LICENSE "$root/share/doc/anneal/"
STRIP=all scripts/lay-out.sh "$anneal" "$root"
cat >"$root/README" <<END
$reported. The binary is self-contained and runs from any directory: bin/anneal --help
The licences are in share/doc/anneal.

To install Anneal system-wide, run as root:

  cp -R bin share /usr/local/
END
if [ $product = anneal ]; then
  sed 's|/usr/bin/anneal|/usr/local/bin/anneal|' packaging/anneal.service >"$root/anneal.service"
  "$anneal" config example | sed 's|^#data-dir = .*|data-dir = "/var/lib/anneal/member"|' >"$root/anneal.toml"
  cat >>"$root/README" <<END
  install -D -m 600 anneal.toml /etc/anneal/anneal.toml
  (umask 077; touch /etc/default/anneal)
  install -m 644 anneal.service /etc/systemd/system/
  systemctl enable --now anneal
END
fi

tar -czf "$out/$name.tar.gz" --numeric-owner "${tar_flags[@]}" -C "$work" "$name"
echo "$out/$name.tar.gz"

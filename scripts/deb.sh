#!/usr/bin/env bash
# Builds a Debian package from a release binary and prints its path. MAINTAINER="Name <mail>" sets
# the maintainer, and REVISION sets the Debian revision (default: 1).
#
# Usage: deb.sh PATH-TO-ANNEAL DIRECTORY
set -euo pipefail
umask 022
cd "$(dirname "$0")/.."
anneal=$(realpath "$1")
out=$2
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
chmod 755 "$root"

doc=$root/usr/share/doc/anneal
scripts/notices.sh "$anneal" "$doc"
STRIP=all scripts/lay-out.sh "$anneal" "$root/usr"
mv "$root/usr/share/zsh/site-functions" "$root/usr/share/zsh/vendor-completions"
binary=$root/usr/bin/anneal
install -D -m 644 packaging/anneal.service "$root/usr/lib/systemd/system/anneal.service"
mkdir -p "$root/etc/anneal" "$root/DEBIAN"
"$binary" config example | sed 's|^#data-dir = .*|data-dir = "/var/lib/anneal/member"|' >"$root/etc/anneal/anneal.toml"
# Both files may hold credentials, and the programs of every namespace can read what is world-readable.
chmod 600 "$root/etc/anneal/anneal.toml"
install -D -m 600 packaging/debian/default "$root/etc/default/anneal"
printf '%s\n' /etc/anneal/anneal.toml /etc/default/anneal >"$root/DEBIAN/conffiles"
for script in preinst postinst prerm postrm; do install -m 755 "packaging/debian/$script" "$root/DEBIAN/$script"; done

version=$("$binary" version | cut -d' ' -f2)-${REVISION:-1}
maintainer=${MAINTAINER:-$(git log -1 --format='%an <%ae>' 2>/dev/null || echo 'Anneal <root@localhost>')}
install -D -m 644 packaging/debian/copyright "$doc/copyright"
install -D -m 644 packaging/debian/lintian-overrides "$root/usr/share/lintian/overrides/anneal"
date=$(git log -1 --format=%cD 2>/dev/null || date -R)
printf 'anneal (%s) unstable; urgency=medium\n\n  * Built from the repository; see CHANGELOG.md for changes.\n\n -- %s  %s\n' \
  "$version" "$maintainer" "$date" | gzip --best --no-name >"$doc/changelog.Debian.gz"

# Lists the packages that provide the binary's shared libraries. The installed versions become the
# minimum versions. `ldd` fails for a static binary, which needs none.
needs() {
  { ldd "$binary" 2>/dev/null || true; } | awk '$2 == "=>" && $3 ~ /^\// { print $3 }' | while read -r library; do
    package=$(dpkg-query -S "$(realpath "$library")" "*/$(basename "$library")" 2>/dev/null | head -n 1 | cut -d: -f1)
    [ -z "$package" ] || dpkg-query -W -f='${Package} (>= ${Version})\n' "$package" | sed -E 's/(>= [^-)+]*)[^)]*/\1/'
  done | sort -u | paste -sd, | sed 's/,/, /g'
}
depends=$(needs)
{
  echo "Package: anneal"
  echo "Version: $version"
  echo "Architecture: $(dpkg --print-architecture)"
  echo "Maintainer: $maintainer"
  echo "Installed-Size: $(du -sk --exclude=DEBIAN "$root" | cut -f1)"
  [ -z "$depends" ] || echo "Depends: $depends"
  echo "Recommends: bash-completion, ca-certificates"
  echo "Section: admin"
  echo "Priority: optional"
  cat packaging/debian/description
} >"$root/DEBIAN/control"
(cd "$root" && find usr -type f -print0 | sort -z | xargs -0 md5sum) >"$root/DEBIAN/md5sums"

mkdir -p "$out"
package=$out/anneal_${version}_$(dpkg --print-architecture).deb
dpkg-deb --root-owner-group -Zxz --build "$root" "$package" >/dev/null
echo "$package"

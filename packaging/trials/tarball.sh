# Runs the tutorial with the tarball's binary. Then runs a member in an empty chroot, to check that
# the binary has no runtime dependencies.
set -euo pipefail
chroot=$(command -v chroot)
mkdir -p /tmp/empty/{proc,dev,tmp}
tar -C /tmp/empty --strip-components=1 -xzf "$1"/anneal-[0-9]*-"$(uname -m)".tar.gz
cp -R /tmp/empty/{bin,share} /usr/local/
grep -q '^glibc .*: LGPL' /usr/local/share/doc/anneal/THIRD-PARTY-NOTICES.txt
grep -q '"glibc"' /usr/local/share/doc/anneal/sbom.cdx.json
bash "$1/tutorial.sh"

mount -t proc proc /tmp/empty/proc
mount --rbind /dev /tmp/empty/dev
cat >/tmp/empty/greeting.yaml <<END
heat_template_version: 2021-04-16
resources:
  greeting: {type: 'Anneal::File', properties: {path: /greeting, content: hello}}
END
anneal() { env -i ANNEAL_ENDPOINTS=127.0.0.1:7400 "$chroot" /tmp/empty /bin/anneal "$@"; }
sed -i 's|"/var/lib/anneal/member"|"/data"|' /tmp/empty/anneal.toml

anneal config check anneal.toml
env -i "$chroot" /tmp/empty /bin/anneal serve --config anneal.toml &
member=$!
until anneal cluster status >/dev/null 2>&1; do
  kill -0 "$member" || { echo "the member exited unexpectedly" >&2; exit 1; }
  sleep 0.2
done
anneal apply greeting.yaml --yes
[ "$(cat /tmp/empty/greeting)" = hello ]
anneal stack delete greeting --wait
kill "$member"
wait "$member"

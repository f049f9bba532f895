# Checks that the static binaries resolve host names and users, on a system whose nsswitch.conf
# names a plugin that would crash them (see packaging/nss.c).
set -euo pipefail
tar -C /usr/local --strip-components=1 -xzf "$1"/anneal-[0-9]*-"$(uname -m)".tar.gz
tar -C /opt --strip-components=1 -xzf "$1"/anneal-client-*.tar.gz
cd /root
sed -i 's/^hosts:.*/hosts: files myhostname dns/' /etc/nsswitch.conf
# The same settings as in a Kubernetes pod.
printf 'nameserver 127.0.0.1\nsearch svc.cluster.test\noptions ndots:5\n' >/etc/resolv.conf
echo '127.0.0.2 from-hosts' >>/etc/hosts
dnsmasq --no-resolv --no-hosts --local=/#/ --host-record=member.anneal.svc.cluster.test,127.0.0.2

anneal serve --data-dir member --listen member.anneal:7400 &
member=$!
until anneal cluster status --endpoints 127.0.0.2:7400 >/dev/null 2>&1; do
  kill -0 "$member" || { echo "the member exited unexpectedly" >&2; exit 1; }
  sleep 0.2
done
for binary in anneal /opt/bin/anneal; do
  for host in member.anneal member.anneal.svc.cluster.test from-hosts; do
    "$binary" stack list --endpoints "$host:7400" >/dev/null
  done
  # Without the restriction, the plugin would answer this query, and crash.
  status=0
  "$binary" stack list --endpoints missing.localhost:7400 --timeout 2s 2>/dev/null || status=$?
  [ $status -gt 0 ]
  [ $status -lt 128 ]
done

useradd owner
cat >owned.yaml <<END
heat_template_version: 2021-04-16
resources:
  file: {type: 'Anneal::File', properties: {path: /srv/owned, content: hello, owner: owner, group: owner}}
END
anneal apply owned.yaml --yes --endpoints member.anneal:7400
[ "$(stat -c %U:%G /srv/owned)" = owner:owner ]
kill "$member"
wait "$member"

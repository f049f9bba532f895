# Tests the Debian package's lifecycle: install, tutorial, start, upgrade, remove and purge.
set -euo pipefail
package=$(echo "$1"/*.deb)
unit=/usr/lib/systemd/system/anneal.service
cd /root
export ANNEAL_ENDPOINTS=127.0.0.1:7400
cat >greeting.yaml <<END
heat_template_version: 2021-04-16
resources:
  greeting: {type: 'Anneal::File', properties: {path: /srv/greeting, content: hello}}
END

# Starts the member with the command and environment from the systemd unit.
start() {
  local command
  command=$(sed -n 's/^ExecStart=//p' "$unit")
  # shellcheck disable=SC2046,SC2086 # word splitting is intended
  env $(sed -n 's/^Environment=//p' "$unit") ${command% \$ANNEAL_FLAGS} &
  member=$!
  until anneal cluster status >/dev/null 2>&1; do
    kill -0 "$member" || { echo "the member exited unexpectedly" >&2; exit 1; }
    sleep 0.2
  done
}
stop() { kill "$member"; wait "$member"; }

# The operator's own environment file is kept without a question, and becomes private.
echo ANNEAL_LOG=info >/etc/default/anneal
dpkg -i "$package" </dev/null
[ "$(cat /etc/default/anneal)" = ANNEAL_LOG=info ]
[ "$(stat -c %a /etc/default/anneal /etc/anneal/anneal.toml | sort -u)" = 600 ]
[ "$(dpkg-deb -c "$package" | grep -c '^-rw------- root/root .* \./etc/')" = 2 ]
grep -q '^RocksDB ' /usr/share/doc/anneal/THIRD-PARTY-NOTICES.txt
grep -q '"RocksDB"' /usr/share/doc/anneal/sbom.cdx.json
bash "$1/tutorial.sh"
anneal config check
start
anneal apply greeting.yaml --yes
[ "$(cat /srv/greeting)" = hello ]

# An upgrade must preserve the configuration and the member's data.
echo 'capacity = 7' >>/etc/anneal/anneal.toml
stop
dpkg -i "$package"
anneal config check | grep -q '^capacity  *7  */etc/anneal/anneal.toml:'
start
anneal stack list | grep -q greeting
anneal stack delete greeting --wait
[ ! -e /srv/greeting ]
stop

dpkg --remove anneal
[ ! -e /usr/bin/anneal ]
[ -d /var/lib/anneal/member ]
dpkg --purge anneal
[ ! -e /etc/default/anneal ]
[ ! -e /var/lib/anneal ] && [ ! -e /etc/anneal ]

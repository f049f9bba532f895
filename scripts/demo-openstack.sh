#!/usr/bin/env bash
# Deploys examples/openstack/web-server.yaml to the OpenStack cloud set in the environment. The demo
# recovers from a deleted server, updates a security group, and deletes the stack. IMAGE, FLAVOR and
# PUBLIC_NETWORK override the template's defaults.
#
# Usage: demo-openstack.sh DIRECTORY-OF-BINARIES
set -euo pipefail
if [ -z "${OS_CLOUD:-}${OS_AUTH_URL:-}" ]; then
  echo "No OpenStack cloud is configured. Set OS_CLOUD to an entry in clouds.yaml, or source an openrc file."
  exit 1
fi
bin=$1
example=$(cd "$(dirname "$0")/../examples/openstack" && pwd)/web-server.yaml
work=$(mktemp -d -t anneal-demo-XXXXXX)
stack=anneal-demo-$$
member= made=

free_port() { python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])' 2>/dev/null || echo $((20000 + RANDOM % 20000)); }
say() { printf '\n\033[1m── %s\033[0m\n' "$*"; }
run() { printf '\033[2m$ anneal %s\033[0m\n' "$*"; "$bin/anneal" "$@"; }
until_true() { # Usage: until_true DESCRIPTION SECONDS COMMAND...
  local what=$1 end=$((SECONDS + $2)); shift 2
  until "$@" >/dev/null 2>&1; do
    if [ "$SECONDS" -ge "$end" ]; then
      echo "demo: timed out waiting for $what. Member log:" >&2
      tail -n 30 "$work/member.log" >&2
      exit 1
    fi
    sleep 0.2
  done
}
finish() {
  status=$?
  trap - EXIT
  # Leaked cloud resources cost money, so signals must not interrupt the cleanup.
  trap 'echo "    still deleting the stack"' INT TERM
  if [ -n "$made" ]; then
    [ "$status" = 0 ] || say "Delete the stack"
    setsid --wait "$bin/anneal" destroy --stack "$stack" --yes --wait=5m >"$work/deletion" 2>&1 || {
      status=1
      echo "demo: cleanup failed; resources whose names start with $stack may remain in the cloud:" >&2
      cat "$work/deletion" >&2
    }
  fi
  if [ -n "$member" ]; then
    kill "$member" 2>/dev/null || true
    wait "$member" 2>/dev/null || true
  fi
  rm -rf "$work"
  exit "$status"
}
trap finish EXIT
trap 'exit 130' INT TERM

export ANNEAL_ENDPOINTS=127.0.0.1:$(free_port) ANNEAL_HOST_DIR=$work/host
cp "$example" "$work/web-server.yaml"
flags=("$work/web-server.yaml" --stack "$stack" --yes)
for given in "image=${IMAGE:-}" "flavor=${FLAVOR:-}" "public_network=${PUBLIC_NETWORK:-}"; do
  [ -z "${given#*=}" ] || flags+=(-p "$given")
done

list() {
  if ! command -v openstack >/dev/null; then
    echo "    (install the \`openstack\` client to list the cloud's resources here)"
    return
  fi
  printf '\033[2m$ openstack %s list\033[0m\n' "$1"
  openstack "$1" list -c Name -c Status -f value | grep "^$stack" | sed 's/^/    /' || true
}
server() { "$bin/anneal" resource show "$stack" server -o json | sed -n 's/^ *"physical_id": *"\(.*\)",*$/\1/p' | head -n 1; }
is_another() { [ -n "$(server)" ] && [ "$(server)" != "$1" ] && "$bin/anneal" stack show "$stack" -o json | grep -q '"status": *"converged"'; }

say "Start a single-member cluster for the cloud ${OS_CLOUD:-at $OS_AUTH_URL}"
# Use a separate session: the member must survive Ctrl-C to delete the stack.
setsid "$bin/anneal" serve --data-dir "$work/data" --listen "$ANNEAL_ENDPOINTS" >>"$work/member.log" 2>&1 &
member=$!
until_true "the member to start" 30 "$bin/anneal" cluster status
echo "pid $member"

say "Create a network, a router, a port, a security group, a key pair, a server and a floating IP"
made=yes
run apply "${flags[@]}" --drift heal --observe-interval 2s
list server

say "Apply the same template again: no changes and no cloud API calls are needed"
run apply "${flags[@]}"

if command -v openstack >/dev/null; then
  say "Delete the server outside Anneal: the drift is detected and the server is recreated"
  lost=$(server)
  printf '\033[2m$ openstack server delete %s\033[0m\n' "$lost"
  openstack server delete --wait "$lost"
  until_true "the server to be recreated" 300 is_another "$lost"
  "$bin/anneal" stack events "$stack" | grep -iE 'drift|vanish|gone|heal|repair|no longer exists' | tail -n 3 || true
  list server
fi

say "Open port 443: only the security group is updated"
sed -i 's/^\( *\)- { protocol: icmp }/&\n\1- { protocol: tcp, port_range_min: 443, port_range_max: 443 }/' "$work/web-server.yaml"
run apply "${flags[@]}"

say "Delete the stack"
run destroy --stack "$stack" --yes
made=
list server
echo "    all resources were deleted"

#!/usr/bin/env bash
# Deploys examples/web.yaml on a local member. The demo updates a page, repairs drift, kills the
# engine during an update, and deletes the stack. It then applies examples/release on three members
# while their hosts fail, and removes its temporary files.
#
# Usage: demo.sh DIRECTORY-OF-BINARIES
set -euo pipefail
bin=$(realpath "$1")
examples=$(cd "$(dirname "$0")/../examples" && pwd)
work=$(mktemp -d -t anneal-demo-XXXXXX)
member=
hosts=() # The pids of the three members, by host number.

free_port() { python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])' 2>/dev/null || echo $((20000 + RANDOM % 20000)); }
say() { printf '\n\033[1m── %s\033[0m\n' "$*"; }
run() { printf '\033[2m$ anneal %s\033[0m\n' "$*"; "$bin/anneal" "$@"; }
until_true() { # Usage: until_true DESCRIPTION COMMAND... Waits up to 30 s.
  local what=$1; shift
  for _ in $(seq 300); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done
  echo "demo: timed out after 30 s waiting for $what. Member logs:" >&2
  tail -n 30 "$work"/*.log >&2
  exit 1
}
finish() {
  status=$?
  trap - EXIT INT TERM
  if [ -n "$member" ]; then
    "$bin/anneal" destroy --stack web --yes --wait=30s >/dev/null 2>&1 || true
    kill "$member" 2>/dev/null || true
    wait "$member" 2>/dev/null || true
  fi
  for pid in "${hosts[@]}"; do
    kill -9 "$pid" 2>/dev/null || true
    wait "$pid" 2>/dev/null || true
  done
  rm -rf "$work"
  exit $status
}
trap finish EXIT INT TERM
cd "$work"

address=127.0.0.1:$(free_port)
port=$(free_port)
export ANNEAL_ENDPOINTS=$address ANNEAL_HOST_DIR=$work/host
cp -r "$examples/web.yaml" "$examples/webserver.pl" "$examples/pages" "$work/"
flags=("$work/web.yaml" --yes -p "root=$work/world" -p "port=$port")
options=(--observe-interval 1s)

start_member() {
  "$bin/anneal" serve --data-dir "$work/data" --listen "$address" 2>>"$work/member.log" >>"$work/member.log" &
  member=$!
  until_true "the member to start" "$bin/anneal" cluster status
}
read_page() { curl -fsS "$1"; }
page_says() { grep -q "$1" "$work/world/site/index.html"; }
announcing() { "$bin/anneal" resource show web announcement -o json | grep -q '"phase": *"in_flight"'; }

say "Start a single-member cluster on $address"
start_member
echo "pid $member"

say "Create a stack: a directory, a secret, a config file, pages, a web server and an API check"
run apply "${flags[@]}" "${options[@]}"
read_page "http://127.0.0.1:$port/" | sed 's/^/    /'

say "Apply the same template again: no changes are needed"
run apply "${flags[@]}"

say "Edit a page: Anneal updates the page and the announcement without restarting the server"
sed -i 's/The world matches/The world still matches/' "$work/pages/index.html"
run apply "${flags[@]}"
read_page "http://127.0.0.1:$port/" | grep h1 | sed 's/^/    /'

say "Overwrite the page and kill the web server: Anneal detects and repairs the drift"
echo "defaced" >"$work/world/site/index.html"
kill -9 "$("$bin/anneal" resource show web server -o json | grep -oE '"pid": *[0-9]+' | grep -oE '[0-9]+$')"
until_true "the page to be restored" page_says "The world still matches"
until_true "the server to be restarted" read_page "http://127.0.0.1:$port/health"
run stack events web | grep -iE 'drift|vanish|differ|heal|repair|no longer exists' | tail -n 4 || true
echo "    the page and the server match the template again"

say "Kill the engine (kill -9) during an update"
sed -i 's/still matches/matches again/' "$work/pages/index.html"
run apply "${flags[@]}" --wait=0 || [ $? = 4 ] # exit code 4: the change continues in the cluster
until_true "the announcement to start" announcing
kill -9 "$member"; wait "$member" 2>/dev/null || true
echo "    killed pid $member while the announcement was in progress"

say "Restart the engine: it checks the interrupted action and resumes the update"
start_member
"$bin/anneal" stack watch web &
watch=$!
until_true "the stack to converge" sh -c "'$bin/anneal' stack show web -o json | grep -q '\"status\": *\"converged\"'"
kill "$watch" 2>/dev/null || true
wait "$watch" 2>/dev/null || true
run stack show web
read_page "http://127.0.0.1:$port/" | grep h1 | sed 's/^/    /'

say "Delete the stack"
run destroy "$work/web.yaml" --yes
[ ! -e "$work/world" ] && echo "    all resources were deleted"

kill "$member"; wait "$member" || true
member=

addresses=()
start_host() { # Usage: start_host NUMBER [FLAG...]
  local n=$1; shift
  ANNEAL_HOST_DIR=$work/host$n/files "$bin/anneal" serve --data-dir "$work/host$n/data" --host-id "host$n" \
    --listen "${addresses[n]}" --takeover-after 2s "$@" >>"$work/host$n.log" 2>&1 &
  hosts[n]=$!
}
kill_host() {
  kill -9 "${hosts[$1]}"; wait "${hosts[$1]}" 2>/dev/null || true
  unset "hosts[$1]"
}
has_voters() { [ "$("$bin/anneal" cluster members -o json | grep -cE '"role": *"(voter|leader)"')" = "$1" ]; }
answers() { "$bin/anneal" cluster status --endpoints "${addresses[$1]}"; }
leader() { for n in 1 2 3; do "$bin/anneal" cluster members | grep -w leader | grep -qwF "${addresses[n]}" && echo "$n"; done; true; }
home() { for n in 1 2 3; do [ -z "$(find "$work/host$n" -name package.txt 2>/dev/null)" ] || echo "$n"; done; }
deploying() { "$bin/anneal" resource logs release terraform_data.deploy | grep -q "deploying release $1"; }

say "Start three members, each with its own host id and disk"
for n in 1 2 3; do addresses[n]=127.0.0.1:$(free_port); done
ANNEAL_ENDPOINTS=${addresses[1]},${addresses[2]},${addresses[3]}
start_host 1
until_true "member 1 to start" has_voters 1
for n in 2 3; do # Joining in order gives each member the number of its host.
  start_host "$n" --join "${addresses[1]}"
  until_true "member $n to join" has_voters "$n"
done
run cluster members

say "Apply .tf files: a provisioner builds a package, and another deploys it"
cp -r "$examples/release" "$work/"
run apply release --yes

say "Kill the leader (kill -9) during the next apply"
home=$(home)
# A provisioner that dies with its host is never repeated unattended, so let another host lead.
[ "$(leader)" != "$home" ] || run cluster transfer-leader "${addresses[home % 3 + 1]}"
victim=$(leader)
run apply release --yes -p release=2 &
client=$!
until_true "the deployment to start" deploying 2
kill_host "$victim"
echo "    killed the leader, host$victim, while the provisioner was running on host$home"
wait "$client"
echo "    the apply finished with exit code 0"
start_host "$victim"
until_true "host$victim to return" answers "$victim"

say "Lose the host that built the package, with its disk: another host rebuilds the directory"
kill_host "$home"
rm -rf "$work/host$home"
echo "    killed host$home and erased its disk"
run apply release --yes -p release=3
echo "    host$(home) deployed the package without building it again"

say "Next steps"
cat <<TRY
    export PATH="$bin:\$PATH"     # use the demo's binary in this shell, or run \`make install\`
    anneal apply examples/web.yaml   # then follow docs/getting-started/tutorial.md
TRY

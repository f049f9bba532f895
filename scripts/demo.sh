#!/usr/bin/env bash
# Deploys examples/web.yaml on a local member. The demo updates a page, repairs drift, kills the
# engine during an update, and deletes the stack and its temporary files.
#
# Usage: demo.sh DIRECTORY-OF-BINARIES
set -euo pipefail
bin=$(realpath "$1")
examples=$(cd "$(dirname "$0")/../examples" && pwd)
work=$(mktemp -d -t anneal-demo-XXXXXX)
member=

free_port() { python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])' 2>/dev/null || echo $((20000 + RANDOM % 20000)); }
say() { printf '\n\033[1m── %s\033[0m\n' "$*"; }
run() { printf '\033[2m$ anneal %s\033[0m\n' "$*"; "$bin/anneal" "$@"; }
until_true() { # Usage: until_true DESCRIPTION COMMAND... Waits up to 30 s.
  local what=$1; shift
  for _ in $(seq 300); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done
  echo "demo: timed out after 30 s waiting for $what. Member log:" >&2
  tail -n 30 "$work/member.log" >&2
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

say "Next steps"
cat <<TRY
    export PATH="$bin:\$PATH"     # use the demo's binary in this shell, or run \`make install\`
    anneal apply examples/web.yaml   # then follow docs/getting-started/tutorial.md
TRY

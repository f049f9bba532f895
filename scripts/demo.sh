#!/usr/bin/env bash
# Runs three members on this machine, and applies examples/release and examples/hello.yaml while the
# leader's host is lost. Each step checks what its heading claims, and the demo fails otherwise.
#
# Usage: demo.sh DIRECTORY-OF-BINARIES
set -euo pipefail
unset CDPATH
bin=$(realpath "$1")
examples=$(cd "$(dirname "$0")/../examples" && pwd)
# Only a hang takes this long, even on a busy machine.
readonly TIMEOUT_SECONDS=90

# The user's own cluster, credentials and Terraform settings must not take part.
unset "${!ANNEAL_@}" "${!TF_@}"
work=$(mktemp -d -t anneal-demo-XXXXXX)
site=$work/site
export ANNEAL_BY=demo ANNEAL_HOST_DIR=$work/client ANNEAL_PROGRESS_INTERVAL=0 TF_VAR_directory=$site
addresses=() # These two are indexed by the number of the host, which is also its member's id.
members=()

finish() {
  trap '' INT TERM
  # A provisioner ends with its member.
  for pid in $(jobs -p); do kill -9 "$pid" && wait "$pid"; done 2>/dev/null || true
  [ -e "$work/failed" ] || rm -rf "$work"
}
trap finish EXIT
trap 'exit 130' INT TERM
cd "$work"

## Printing

bold='' dim='' green='' plain=''
if [ -t 1 ] && [ -z "${NO_COLOR:-}" ] && [ "${TERM:-dumb}" != dumb ]; then
  bold=$'\e[1m' dim=$'\e[2m' green=$'\e[32m' plain=$'\e[0m'
fi
heading() { printf '\n%s%s%s\n' "$bold" "$*" "$plain"; }
prompt() { printf '%s$ %s%s\n' "$dim" "$*" "$plain"; }
note() { printf '%s# %s%s\n' "$dim" "$*" "$plain"; }
confirmed() { printf '%sok: %s%s\n' "$green" "$*" "$plain"; }

declare -A printed # The number of lines of each command's output that `show` has handled.
# Usage: show NAME [PATTERN]. Prints the new lines of a command that match PATTERN, by default its
# events and summaries. Dates are left out, to keep the lines short.
show() {
  local lines
  lines=$(wc -l <"$1.out")
  sed -n "$((${printed[$1]:-0} + 1)),${lines}p" <(head -n "$lines" "$1.out") |
    { grep -E "${2:-^(Plan:|No changes|warning:|[0-9-]+T|[a-z]+: (converged|deleted))}" || true; } |
    sed -E 's/^[0-9-]+T([0-9:]+)\.[0-9]+Z/\1/; s/^/  /'
  printed[$1]=$lines
}

## Checking

fail() {
  touch failed
  # The newest output is that of the step that failed. Until a command has run, only members have
  # any.
  { tail -n 15 "$(ls -t -- *.out | head -n 1)" || tail -n 15 ./*.log || true; } 2>/dev/null
  printf '\ndemo: FAILED: %s\nThe output of every command and member is in %s\n' "$*" "$work"
  exit 1
} >&2
check() { "${@:2}" >/dev/null 2>&1 || fail "it is not true that $1"; } # CLAIM COMMAND...
await() { # EVENT COMMAND...
  local deadline=$((SECONDS + TIMEOUT_SECONDS))
  until "${@:2}" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "waited $TIMEOUT_SECONDS s until $1"
    sleep 0.1
  done
}

anneal() { timeout --foreground "$TIMEOUT_SECONDS" "$bin/anneal" "$@" </dev/null; }
declare -A clients
start() { # NAME ARGUMENT...: starts a command, whose output goes to NAME.out
  prompt "anneal ${*:2}"
  : >"$1.out"
  "$bin/anneal" "${@:2}" </dev/null >>"$1.out" 2>&1 &
  clients[$1]=$!
}
has_exited() { ! kill -0 "${clients[$1]}"; }
succeed() { # NAME: waits for a command, which must exit with 0
  await "the command $1 exits" has_exited "$1"
  wait "${clients[$1]}" || fail "the command $1 exited with code $?"
}
run() { start "$@"; succeed "$1"; }

says() { "${@:2}" | grep -E "$1"; } # PATTERN COMMAND...
resource_says() { says "$3" anneal resource show "$1" "$2" -o json; } # STACK RESOURCE PATTERN
has_voters() { [ "$(anneal cluster members -o json | grep -oE '"role": *"(voter|leader)"' | wc -l)" = "$1" ]; }
leader() { anneal cluster members | awk '$3 == "leader" { print $1 }'; }
# The directory has no other release, and no `pause`.
is_deployed() { [ "$(ls "$site")" = "release-$1.txt" ] && [ "$(cat "$site/release-$1.txt")" = "release $1" ]; }
builder() { grep -rlx --include=package.txt "release $1" host? | cut -c5; } # RELEASE: prints a host
is_building() { [ -n "$(builder "$1")" ] && resource_says release terraform_data.build '"phase": *"in_flight"'; }

## The story

free_address() { # The system assigns no port below 32768 by itself.
  local port
  until port=$((20000 + RANDOM % 12000)); [[ "${addresses[*]}" != *":$port"* ]] &&
    ! (exec <>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; do :; done
  echo "127.0.0.1:$port"
}
start_member() { # HOST [FLAG...]
  local flags=(--host-id "host$1" --data-dir "host$1/data" --listen "${addresses[$1]}" "${@:2}")
  prompt "anneal serve ${flags[*]} &"
  ANNEAL_HOST_DIR=$work/host$1/files "$bin/anneal" serve "${flags[@]}" >"host$1.log" 2>&1 &
  members[$1]=$!
  await "member $1 votes" has_voters "$1"
  await "host$1 runs an engine" says "\"host_id\": *\"host$1\"" anneal engine list -o json
  check "host$1 has its own disk" test -s "host$1/data/VERSION"
}

start_cluster() {
  heading "1. Three servers, called members, start with their own host ids and disks"
  for host in 1 2 3; do addresses[host]=$(free_address); done
  export ANNEAL_ENDPOINTS=${addresses[1]},${addresses[2]},${addresses[3]}
  start_member 1
  for host in 2 3; do start_member $host --join "${addresses[1]}"; done
  run members cluster members
  show members .
  check "the cluster has a leader" says '^[123]$' leader
}

apply_configuration() {
  heading "2. A .tf stack is planned and applied"
  # The example's directory may hold the local state of the user's own trial.
  install -D -m 644 "$examples/release/main.tf" release/main.tf
  run create apply release --yes
  show create '^(  #|  \+ resource|    |Plan:|warning:|[0-9-]+T|release: )'
  check "the plan creates three resources" grep '^Plan: 3 to add, 0 to change, 0 to destroy' create.out
  check "release 1 is deployed" is_deployed 1
  run unchanged plan release --detailed-exitcode
  show unchanged
  check "a second plan has no changes" grep '^No changes' unchanged.out
  confirmed "release 1 is deployed. Later plans are shown only as their summary."
}

lose_leader() {
  local home victim
  heading "3. The leader's host is lost during a change, and the apply finishes"
  touch "$site/pause"
  start failover apply release --yes -var release=2
  await "release 2 is being built" is_building 2
  home=$(builder 2)
  show failover
  note "The build runs on host$home. Anneal never repeats a killed provisioner unasked,"
  note "so the host that we lose must be another one, which we first make the leader."
  victim=$((home % 3 + 1))
  run transfer cluster transfer-leader "${addresses[victim]}"
  await "host$victim leads" says "^$victim$" leader
  prompt "kill -9 ${members[victim]}; rm -rf host$victim    # the leader and its disk"
  { kill -9 "${members[victim]}"; wait "${members[victim]}" || true; } 2>/dev/null
  rm -rf "host$victim"
  check "the apply was still running" kill -0 "${clients[failover]}"
  rm "$site/pause"
  succeed failover
  show failover
  check "release 2 is deployed" is_deployed 2
  await "another member leads" says "^[^$victim]$" leader
  confirmed "host$(leader) leads now, the apply exited with 0, and release 2 is deployed."
}
overlap_changes() {
  heading "4. A second change is accepted while the first runs"
  touch "$site/pause"
  start first apply release --yes -var release=3
  await "release 3 is being built" is_building 3
  show first
  note "The build is still running, but the stack has no lock. In another terminal:"
  start second apply release --yes -var release=3 -var banner=Sale
  await "the banner is updated" grep 'terraform_data.banner  *updated' second.out
  check "the first change was still running" is_building 3
  rm "$site/pause"
  succeed second
  succeed first
  show second '^(Plan:|Note: an earlier|warning:|[0-9-]+T|release: )'
  check "release 3 is deployed" is_deployed 3
  check "the banner has changed" resource_says release terraform_data.banner '"output": *"Sale"'
  confirmed "the banner changed during the build, and both applies exited with 0."
}

is_page_intact() { [ "$(cat hello.txt)" = Hello ]; }
repair_drift() {
  heading "5. A template's drift is repaired"
  local template
  template=$(<"$examples/hello.yaml")
  echo "${template/"/tmp/hello.txt"/"\"$work/hello.txt\""}" >hello.yaml
  run hello apply hello.yaml --yes --observe-interval 1s
  show hello
  check "the file is created" is_page_intact
  prompt "echo defaced >hello.txt"
  echo defaced >hello.txt
  await "the file is restored" is_page_intact
  await "the repair is recorded" says 'page  *updated' anneal stack events hello
  run events stack events hello
  show events 'page  *(drifted|updated)'
  check "the drift is recorded" grep 'page  *drifted' events.out
  confirmed "hello.txt says \"$(cat hello.txt)\" again, and nobody had to apply."
}

destroy_stacks() {
  heading "6. Everything is destroyed"
  run destroy-release destroy release --yes
  show destroy-release '^(Plan:|warning:|release: )'
  run destroy-hello destroy hello.yaml --yes
  show destroy-hello '^(Plan:|warning:|hello: )'
  check "no stack is left" test "$(anneal stack list -o json | tr -d ' \n')" = '[]'
  check "no file is left" test ! -e hello.txt -a -z "$(ls -A "$site")"
  confirmed "no stack and no file is left."
}

echo "${bold}Anneal keeps infrastructure as declared, even while its own servers fail.$plain"
start_cluster
apply_configuration
lose_leader
overlap_changes
repair_drift
destroy_stacks

heading "Try it yourself"
printf '  export PATH=%q:$PATH\n' "$bin"
cat <<'END'
  anneal apply examples/release     # needs no cluster, unless ANNEAL_ENDPOINTS is set
  anneal destroy examples/release
  less docs/getting-started/tutorial.md    # drift, a cluster and a failover, by hand
END

# Follows tutorial.md as a new user, with the `anneal` in PATH, and compares the output with the
# page. The test `manual::tutorial_output_is_current` keeps that page current. If SERVER is given,
# `anneal` is a client: SERVER runs the members, and one more member replaces local state.
#
# Usage: tutorial.sh [SERVER]
set -euo pipefail
if [ "$(id -u)" = 0 ]; then
  useradd --create-home you
  exec setpriv --reuid you --regid you --init-groups env -i PATH="$PATH" HOME=/home/you USER=you bash "$0" "$@"
fi
page=$(dirname "$0")/tutorial.md server=${1:-anneal}
mkdir ~/tutorial
cd ~/tutorial

fail() { tail -n 15 ~/actual ./*.log >&2 || true; echo "tutorial: $*" >&2; exit 1; }
eventually() {
  local deadline=$((SECONDS + 60))
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "timed out: $*"
    sleep 0.2
  done
}
has_voters() { [ "$(anneal cluster members --endpoints 127.0.0.1:7401 | grep -cE 'leader|voter')" = "$1" ]; }

members=0
run() {
  # On a busy machine, another member may have been elected.
  [ "$1" != 'kill -9 %1' ] || eventually anneal cluster transfer-leader 1
  echo "\$ $1" >>~/actual
  if [[ $1 == *' &' ]]; then
    eval "${1/#anneal/$server}" >>jobs.log </dev/null
    eventually has_voters $((++members))
  else
    eval "$1" >>~/actual 2>&1 </dev/null || fail "failed: $1"
  fi
}

# Removes what depends on timing or on the machine, the lines about the client's extra member, and
# the shell's report of the killed job.
normalize() {
  sed -E -e '/^([0-9]{4}-[0-9]{2}-[0-9]{2}T|[0-9]+ of [0-9]+ settled|note: refreshing)/d' \
    -e '/^(Using|note: this plan creates stack .* on) the cluster at 127.0.0.1:7400/d' \
    -e '/: line [0-9]+: +[0-9]+ Killed/d' \
    -e 's/^([0-9]+ +127\.0\.0\.1:[0-9]+) .*/\1/; s/[0-9a-f]{32}/ID/g; s/ +/ /g; s/ $//' "$1"
}

if [ $# = 1 ]; then
  export ANNEAL_ENDPOINTS=127.0.0.1:7400
  # The subshell keeps this member out of the tutorial's job numbers.
  ("$server" serve --data-dir m0 --listen $ANNEAL_ENDPOINTS >m0.log 2>&1 &)
  eventually anneal cluster status
fi

block='' file=''
while IFS= read -r line; do
  case $block:$line in
    :'```'*) block=${line#'```'} file='' ;;
    *:'```') block='' ;;
    yaml:* | hcl:*)
      if [ -n "$file" ]; then echo "$line" >>"$file"; else file=${line#'# '} && install -D -m 644 /dev/null "$file"; fi ;;
    console:'$ '*) echo "$line" >>~/expected; run "${line#'$ '}" ;;
    console:'Using local state'*) [ $# = 1 ] || echo "$line" >>~/expected ;;
    console:*) echo "$line" >>~/expected ;;
  esac
done <"$page"
wait

[ $members -gt 0 ] || fail "$page started no member"
diff --unified <(normalize ~/expected) <(normalize ~/actual) || fail "the output differs from the page"

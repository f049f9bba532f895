#!/usr/bin/env bash
# What is tested on a real OpenStack cloud: test-openstack.sh [FILTER]. OS_CLOUD names it, in clouds.yaml. First the
# provider and whole stacks, and what only administrators make if OS_ADMIN_CLOUD names the same cloud with their credentials. Then,
# where the users `demo` and `admin` have the password `secret` (as in a cloud that is there for tests) and its openrc file was
# sourced too, the stand-in is held against the real services.
set -uo pipefail
cd "$(dirname "$0")/.."
cargo=${CARGO:-cargo}
all=(--locked --all-features -p anneal-test-features)

export ANNEAL_TEST_CLOUD=$OS_CLOUD ANNEAL_TEST_ADMIN_CLOUD=${OS_ADMIN_CLOUD:-}
status=0
# Usage: run_modules PACKAGE MODULE... Runs the tests of these modules whose name contains FILTER.
run_modules() {
  local test=("$cargo" test "${all[@]}" -p "$1" --test it --) listing names
  listing=$("${test[@]}" --list "${@:2}") || return
  mapfile -t names < <(sed -n 's/: test$//p' <<<"$listing" | grep -F -- "$filter")
  [ ${#names[@]} = 0 ] || "${test[@]}" --exact "${names[@]}"
}
filter=${1:-}
run_modules anneal-openstack drift:: imports:: lives:: lost:: replacements:: types:: || status=$?
run_modules anneal-tests openstack:: || status=$?

if [ "${OS_PASSWORD:-}" != secret ] || [ -z "${OS_AUTH_URL:-}" ]; then
  echo "The stand-in is not compared with this cloud: that takes the openrc file of one that is there for tests."
  exit $status
fi
"$cargo" build "${all[@]}" -p anneal-openstack-stand-in --bin openstack-stand-in || exit
coproc stand_in { exec "${CARGO_TARGET_DIR:-target}/debug/openstack-stand-in"; }
trap 'kill "$stand_in_PID" 2>/dev/null' EXIT
read -r url <&"${stand_in[0]}"
python3 tests/openstack/compare/compare.py "$url" || status=1
exit $status

#!/usr/bin/env bash
# Runs the provider and stack tests against the OpenStack cloud that OS_CLOUD names in clouds.yaml.
# Admin-only resource types are tested if OS_ADMIN_CLOUD names admin credentials for that cloud.
#
# Also compares the fake OpenStack with the real services, if an openrc file is sourced and the
# users `demo` and `admin` have the password `secret`, as is usual in a test cloud. `demo` must
# have no role other than `member`.
#
# Usage: test-openstack.sh [FILTER]
set -uo pipefail
cd "$(dirname "$0")/.."
cargo=${CARGO:-cargo}
all=(--locked --all-features -p anneal-test-features)

export ANNEAL_TEST_CLOUD=$OS_CLOUD ANNEAL_TEST_ADMIN_CLOUD=${OS_ADMIN_CLOUD:-}
status=0
CARGO=$cargo python3 -B tests/tools/runner all --crates "providers/openstack tests/e2e/cluster" --only "${1:-}" --slots 2 \
  --module={drift,imports,lifecycle,lost,replacements,types,openstack} || status=$?

if [ "${OS_PASSWORD:-}" != secret ] || [ -z "${OS_AUTH_URL:-}" ]; then
  echo "Skipping the comparison with the fake OpenStack: it requires the openrc file of a test cloud."
  exit $status
fi
"$cargo" build "${all[@]}" -p anneal-openstack-fake --bin openstack-fake || exit
coproc fake_cloud { exec "${CARGO_TARGET_DIR:-target}/debug/openstack-fake"; }
trap 'kill "$fake_cloud_PID" 2>/dev/null' EXIT
read -r url <&"${fake_cloud[0]}"
python3 tests/fakes/openstack/compare/compare.py "$url" || status=1
exit $status

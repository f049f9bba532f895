#!/usr/bin/env bash
# Tests the Helm chart and its guide with a real Kubernetes control plane. Needs root.
#
# Usage: chart-test.sh ANNEAL [SCENARIO...]
set -euo pipefail
cd "$(dirname "$0")/.."
[ "$(id -u)" = 0 ] || { echo "The chart test creates network namespaces, so run it as root." >&2; exit 1; }

tools=$(realpath -m "${CARGO_TARGET_DIR:-target}/kubernetes")
scripts/setup.sh iproute2 openssl tini
scripts/conda.sh "$tools" kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm etcd coredns bubblewrap

# The namespaces have no route to the outside, and all of their processes end with the test.
PATH=$tools/bin:$PATH:/usr/sbin exec unshare --net --mount --pid --fork --mount-proc --kill-child \
  tini -- python3 -B tests/e2e/kubernetes "$@"

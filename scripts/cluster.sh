#!/usr/bin/env bash
# Runs a local three-member cluster until Ctrl-C. Data is stored in ./cluster.anneal and reused by
# the next run.
#
# Usage: cluster.sh PATH-TO-ANNEAL
set -euo pipefail
anneal=$1
dir=${ANNEAL_CLUSTER_DIR:-cluster.anneal}
base=${ANNEAL_CLUSTER_PORT:-7401}
mkdir -p "$dir"

pids=()
finish() {
  trap - EXIT INT TERM
  [ ${#pids[@]} -eq 0 ] || kill "${pids[@]}" 2>/dev/null || true
  wait
}
trap finish EXIT INT TERM

endpoints=
for n in 0 1 2; do
  address=127.0.0.1:$((base + n))
  join=()
  [ $n = 0 ] || join=(--join "127.0.0.1:$base")
  "$anneal" serve --data-dir "$dir/member-$((n + 1))" --listen "$address" "${join[@]}" 2>>"$dir/member-$((n + 1)).log" &
  pids+=($!)
  endpoints=${endpoints:+$endpoints,}$address
  echo "member $((n + 1)): $address, pid $!, log $dir/member-$((n + 1)).log"
done

export ANNEAL_ENDPOINTS=$endpoints
for _ in $(seq 60); do
  voting=$("$anneal" cluster members -o json 2>/dev/null | grep -oE '"role": *"(voter|leader)"' | wc -l)
  [ "$voting" = 3 ] && break
  read -r -t 1 <> <(:) || true
done

cat <<TRY

A three-member cluster is running. Try these commands in another terminal:

  export ANNEAL_ENDPOINTS=$endpoints
  export PATH=\$PATH:$(dirname "$anneal")
  anneal cluster members
  anneal apply examples/slow.yaml --yes &
  kill -9 ${pids[0]}              # kill a member during the rollout; the others take over
  anneal destroy slow

Press Ctrl-C to stop the cluster. Its data remains in $dir.
TRY
wait

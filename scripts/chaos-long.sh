#!/usr/bin/env bash
# Runs a series of short chaos tests with consecutive seeds. Runs alternate between three members
# and five members with a learner. They also rotate through three modes: failpoints and disk faults,
# default faults only, and an upgrade from the binary in RELEASED (if set).
#
#   chaos-long.sh start  BIN DIR [MINUTES [SEED]]   run in the background (60 minutes, seed 1)
#   chaos-long.sh run    BIN DIR [MINUTES [SEED]]   run in the foreground
#   chaos-long.sh stop   BIN DIR                    stop early
#   chaos-long.sh report BIN DIR                    print the results so far
#
# BIN holds the binaries built by `make chaos`. DIR receives reports (DIR/reports), run artifacts
# (DIR/seed-N) and the summary (DIR/total.txt). SIGTERM or Ctrl-C stops the current run and adds its
# partial results to the summary. After `kill -9`, the current run still finishes; use `report`.
set -euo pipefail

usage() { sed -n '2,14s/^# \{0,1\}//p' "$0" >&2; exit 2; }
[ $# -ge 3 ] || usage
verb=$1 bin=$2 dir=$3 minutes=${4:-60} seed=${5:-1}
each=${CHAOS_RUN_MINUTES:-5}
log=$dir/chaos.log

total() { # Summarizes all reports. The exit code reflects the combined result.
  local code=0
  "$bin/chaos" --sum "$dir/reports" >"$dir/total.txt" || code=$?
  cat "$dir/total.txt"
  return $code
}

one_run() { # SEED
  local shape=(--members 3)
  [ $((seed % 2)) = 1 ] || shape=(--members 5 --learners 1)
  [ "$(id -u)" != 0 ] || shape+=(--partitions)
  if [ $((seed % 3)) = 0 ]; then
    shape+=(--failpoints)
    [ "$(id -u)" != 0 ] || shape+=(--disks)
  fi
  [ $((seed % 3)) != 2 ] || [ -z "${RELEASED:-}" ] || shape+=(--released "$RELEASED")
  # Use a separate session, so that the run receives Ctrl-C only once, forwarded by this script.
  setsid "$bin/chaos" --seed "$seed" --minutes "$each" "${shape[@]}" \
    --report "$dir/reports/seed-$(printf %06d "$seed").json" --keep "$dir/seed-$seed" >>"$log" 2>&1 &
  chaos=$!
  # A trap interrupts `wait`, so keep waiting until the run exits.
  while kill -0 "$chaos" 2>/dev/null; do wait "$chaos" || true; done
  chaos=
}

run() {
  local until=$((SECONDS + minutes * 60)) interrupted=
  chaos=
  trap 'interrupted=yes; [ -z "$chaos" ] || kill -TERM "$chaos" 2>/dev/null || true' INT TERM HUP
  mkdir -p "$dir/reports"
  echo $$ >"$dir/pid"
  while [ -z "$interrupted" ] && [ $SECONDS -lt $until ]; do
    one_run
    seed=$((seed + 1))
    total >/dev/null || true
  done
  rm -f "$dir/pid"
  [ -z "$interrupted" ] || echo "interrupted after $((SECONDS / 60)) of $minutes minutes"
  total
}

case $verb in
  start)
    mkdir -p "$dir"
    setsid nohup "$0" run "$bin" "$dir" "$minutes" "$seed" >"$dir/out.txt" 2>&1 </dev/null &
    echo "Running chaos tests for $minutes minutes (pid $!). To see the results so far: $0 report $bin $dir"
    ;;
  run) run ;;
  stop)
    pid=$(cat "$dir/pid")
    kill -TERM "$pid"
    while kill -0 "$pid" 2>/dev/null; do sleep 0.2; done
    total
    ;;
  report) total ;;
  *) usage ;;
esac

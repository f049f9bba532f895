#!/usr/bin/env bash
# Builds and runs the tests of the workspace in the current directory.
#
#   test.sh [CRATE [FILTER]]
#
# CRATE is a crate's directory, such as `node` or `tests/terraform`; empty selects all crates.
# FILTER selects the tests whose name contains it. The run continues after a failure. It ends with
# a command that reruns each failed test, and the line "N passed, N failed". The complete output is
# in $CARGO_TARGET_DIR/test.log.
set -uo pipefail

export cargo=${CARGO:-cargo} filter=${2:-}
selected=${1:-}
selected=${selected%/}
target=${CARGO_TARGET_DIR:-$PWD/target}
export logs=$target/test-logs
rm -rf "$target/test.log" "$logs"
mkdir -p "$logs" || exit

# Most tests wait for other processes, so more tests than cores run at a time.
export RUST_TEST_THREADS=${RUST_TEST_THREADS:-$((2 * $(nproc)))}
# A test binary runs many members in its own process.
ulimit -Sn "$(ulimit -Hn)"

# Usage: cargo_test PACKAGE [ARGUMENT...]. Selecting anneal-test-features keeps the features of
# dependencies the same as in a workspace build.
cargo_test() {
  "$cargo" test --locked --all-features -p "$1" -p anneal-test-features "${@:2}"
}

# Usage: run_crate CRATE PACKAGE [PART]. Prints the output of the tests, framed by lines that
# `summarize` reads. PART is `chaos` for only the chaos runs, or `rest` for all other tests.
run_crate() {
  local crate=$1 package=$2 status=0 selection=(--tests -- "$filter")
  case ${3:-} in
    chaos) selection=(--test it -- chaos_runs::) ;;
    rest) selection+=(--skip chaos_runs::) ;;
  esac
  echo "== testing $crate"
  cargo_test "$package" --no-fail-fast "${selection[@]}" || status=$?
  if [ -f "$crate/src/lib.rs" ] && [ "${3:-}" != chaos ]; then
    cargo_test "$package" --no-fail-fast --doc -- "$filter" || status=$?
  fi
  # A killed cargo may leave an unfinished line.
  printf '\n== exit status %d\n' "$status"
}

# Runs crates in sequence, each given as CRATE:PACKAGE[:PART], and prints one line for each.
run_group() {
  local entry crate package part log started
  for entry in "$@"; do
    IFS=: read -r crate package part <<<"$entry"
    log=$logs/$package$part.log started=$SECONDS
    run_crate "$crate" "$package" "$part" >"$log" 2>&1
    printf '%-18s %s in %d s\n' "$crate${part:+ ($part)}" "$(summarize "$log" | tail -n 1)" \
      $((SECONDS - started))
  done
}

# Runs two groups at the same time. Each is a nice value followed by the arguments of `run_group`.
run_in_parallel() {
  printf '%s\n' "$@" | xargs -L 1 -P 2 bash -c 'nice -n "$0" bash -c "run_group $*"'
}

# Reads the output of `run_crate`. libtest lists the failed tests just before its result line.
summarize() {
  awk '
    function rerun(rest) { list = list "  make test CRATE=" crate rest "\n"; explained = 1 }
    /^== testing / { crate = $3; explained = 0; unfinished++ }
    /^failures:$/ { count = 0; listing = 1; next }
    listing && /^    [^ ]/ { names[++count] = substr($0, 5); next }
    listing && !/^$/ { listing = 0; if (!/^test result: /) count = 0 }
    /^test result: (ok|FAILED)\. [0-9]+ passed; [0-9]+ failed/ { passed += $4; failed += $6 }
    /^error: (doc)?test failed, to rerun pass `/ {
      for (n = 1; n <= count; n++) rerun(names[n] ~ / / ? "  # doctest " names[n] : " ONLY=" names[n])
      if (!count) { failed++; rerun("  # a test binary exited before its tests finished") }
      count = 0
    }
    /^== exit status / {
      unfinished--
      if ($4 != 0 && !explained) { failed++; rerun("  # cargo failed") }
    }
    END {
      failed += unfinished
      if (list) printf "\nTo rerun the failed tests:\n\n%s\n", list
      printf "%d passed, %d failed\n", passed, failed
    }
  ' "$@"
}
export -f cargo_test run_crate run_group summarize

declare -A packages
members=$("$cargo" tree --locked --workspace --depth 0 --prefix none) || exit
while read -r package _ path; do
  path=${path#"($(pwd -P)/"}
  [ -n "$package" ] && [ "$package" != anneal-test-features ] && packages[${path%)}]=$package
done <<<"$members"
mapfile -t crates < <(printf '%s\n' "${!packages[@]}" | sort)

# A crate can be named without its group: `heat` for `interfaces/heat`.
for crate in "${crates[@]}"; do
  [ -n "$selected" ] && [ -z "${packages[$selected]:-}" ] && [ "${crate##*/}" = "$selected" ] && selected=$crate
done

if [ -n "$selected" ]; then
  if [ -z "${packages[$selected]:-}" ]; then
    echo "error: unknown crate '$selected'; choose one of: ${crates[*]}" >&2
    exit 2
  fi
  cargo_test "${packages[$selected]}" --tests --no-run || exit
  run_crate "$selected" "${packages[$selected]}" 2>&1 | tee "$logs/all.log"
else
  "$cargo" test --locked --all-features --workspace --tests --no-run || exit
  chaos= cpu_bound= end_to_end= others=
  for crate in "${crates[@]}"; do
    entry=" $crate:${packages[$crate]}"
    case $crate in
      tests) [ -n "$filter" ] && end_to_end=$entry || chaos=$entry:chaos end_to_end=$entry:rest ;;
      tests/*) end_to_end+=$entry ;;
      statemachine | languages/*) cpu_bound+=$entry ;;
      *) others+=$entry ;;
    esac
  done
  echo "Running the tests. Each crate is reported when it finishes; see $logs for progress."
  # The chaos clusters use CPU for as long as they run, so slowing them down only adds work. They
  # share the machine with nothing but CPU-bound tests. Those get a slightly lower priority: at the
  # lowest, they would starve on a busy machine.
  run_in_parallel "0$chaos" "5$cpu_bound" || exit
  run_in_parallel "0$end_to_end" "0$others" || exit
  for log in "$logs"/*.log; do
    [ "$(tail -n 1 "$log")" = "== exit status 0" ] || cat "$log"
  done
fi

cat "$logs"/*.log >"$target/test.log"
summary=$(summarize "$target/test.log")
if [ "$summary" = "0 passed, 0 failed" ]; then
  echo "error: no test name contains '$filter'" >&2
  exit 2
fi
echo "$summary" | tee -a "$target/test.log"
[[ $summary == *" passed, 0 failed" ]] || exit 101

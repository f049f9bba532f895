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
mkdir -p "$target"
rm -f "$target/test.log"
logs=$(mktemp -d) || exit
export logs
trap 'rm -rf "$logs"' EXIT

# Most tests wait for other processes, so more tests than cores run at a time.
export RUST_TEST_THREADS=${RUST_TEST_THREADS:-$((3 * $(nproc)))}

# Usage: cargo_test PACKAGE [ARGUMENT...]. See tests/features/ for the second package.
cargo_test() {
  "$cargo" test --locked --all-features -p "$1" -p anneal-test-features "${@:2}"
}

# Runs the tests of one crate and prints their output, framed by lines that `summarize` reads.
run_crate() {
  local crate=$1 package=$2 status=0
  echo "== testing $crate"
  cargo_test "$package" --no-fail-fast --tests -- "$filter" || status=$?
  if [ -f "$crate/src/lib.rs" ]; then
    cargo_test "$package" --no-fail-fast --doc -- "$filter" || status=$?
  fi
  echo "== exit status $status"
}

# Runs crates in sequence, each given as DIRECTORY=PACKAGE, and prints one line per crate.
run_lane() {
  local entry log started
  for entry in "$@"; do
    log=$logs/${entry#*=}.log started=$SECONDS
    run_crate "${entry%=*}" "${entry#*=}" >"$log" 2>&1
    printf '%-18s %s in %d s\n' "${entry%=*}" "$(summarize "$log" | tail -n 1)" $((SECONDS - started))
  done
}

# Reads the output of `run_crate`. libtest lists the failed tests just before its result line.
summarize() {
  awk '
    function rerun(rest) { list = list "  make test CRATE=" crate rest "\n"; explained = 1 }
    /^== testing / { crate = $3; explained = 0 }
    /^failures:$/ { count = 0; listing = 1; next }
    listing && /^    [^ ]/ { names[++count] = substr($0, 5); next }
    listing && !/^$/ { listing = 0; if (!/^test result: /) count = 0 }
    /^test result: / { passed += $4; failed += $6 }
    /^error: (doc)?test failed, to rerun pass `/ {
      for (n = 1; n <= count; n++) rerun(names[n] ~ / / ? "  # doctest " names[n] : " ONLY=" names[n])
      if (!count) { failed++; rerun("  # a test binary exited before its tests finished") }
      count = 0
    }
    /^== exit status / && $4 != 0 && !explained { failed++; rerun("  # cargo failed") }
    END {
      if (list) printf "\nTo rerun the failed tests:\n\n%s\n", list
      printf "%d passed, %d failed\n", passed, failed
    }
  ' "$@"
}
export -f cargo_test run_crate run_lane summarize

declare -A packages
members=$("$cargo" tree --locked --workspace --depth 0 --prefix none) || exit
while read -r package _ path; do
  path=${path#"($(pwd -P)/"}
  [ -n "$package" ] && [ "$package" != anneal-test-features ] && packages[${path%)}]=$package
done <<<"$members"
mapfile -t crates < <(printf '%s\n' "${!packages[@]}" | sort)

if [ -n "$selected" ]; then
  if [ -z "${packages[$selected]:-}" ]; then
    echo "error: unknown crate '$selected'; choose one of: ${crates[*]}" >&2
    exit 2
  fi
  cargo_test "${packages[$selected]}" --tests --no-run || exit
  run_crate "$selected" "${packages[$selected]}" 2>&1 | tee "$logs/all.log"
else
  "$cargo" test --locked --all-features --workspace --tests --no-run || exit
  # Three lanes run side by side. The end-to-end tests take longest and get their own. The pure
  # crates only compute, so they run at low priority and use the time that the others spend waiting.
  end_to_end= pure= others=
  for crate in "${crates[@]}"; do
    case $crate in
      tests) end_to_end+=" $crate=${packages[$crate]}" ;;
      statemachine | template) pure+=" $crate=${packages[$crate]}" ;;
      *) others+=" $crate=${packages[$crate]}" ;;
    esac
  done
  echo "Running the tests. Each crate is reported when it finishes."
  printf '%s\n' "0$end_to_end" "19$pure" "0$others" |
    xargs -L 1 -P 3 bash -c 'nice -n "$0" bash -c "run_lane $*"' || exit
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

#!/usr/bin/env bash
# Builds and runs the tests of the workspace in the current directory.
#
#   test.sh [CRATES [FILTER]]
#
# CRATES lists crates by directory, such as `node tests/terraform`; empty selects all crates. FILTER
# selects the tests whose name contains it, and FAST=yes omits the tests that `slow_tests` names.
# The run continues after a failure. It ends with a command that reruns each failed test, and the
# line "N passed, N failed". The complete output is in $CARGO_TARGET_DIR/test.log.
set -uo pipefail

export CARGO=${CARGO:-cargo}
read -ra selected <<<"${1:-}"
filter=${2:-}
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_TARGET_DIR=$target
logs=$target/test-logs
rm -rf "$target/test.log" "$logs"
mkdir -p "$logs" || exit

# Most tests wait for other processes, so more tests than cores run at a time.
export RUST_TEST_THREADS=${RUST_TEST_THREADS:-$((2 * $(nproc)))}
# A test binary runs many members in its own process.
ulimit -Sn "$(ulimit -Hn)"

# Usage: slow_tests CRATE. Prints the slow modules of the crate's integration tests, or `all` if
# those tests need a whole member.
slow_tests() {
  case $1 in
    interfaces/cli | interfaces/migration | node | tests | tests/configurations | tests/teams | tests/terraform) echo all ;;
    statemachine) echo lease_model:: simulation:: ;;
  esac
}

# Usage: run_job CRATE NAME PROGRAM [ARGUMENT...]. Runs a test program in the crate's directory, and
# frames its output with lines that `summarize` reads.
run_job() {
  local crate=$1 label="$1 ($2)" log=$logs/${1//\//-}-$2-$started_jobs.log status=0 started=$SECONDS
  {
    echo "== testing $crate"
    (cd "$crate" && exec "${@:3}") </dev/null 2>&1 || status=$?
    # A killed program may leave an unfinished line.
    printf '\n== exit status %d\n' "$status"
  } >"$log" 2>&1
  local result
  result=$(summarize "$log" | tail -n 1)
  [ "$result" = "0 passed, 0 failed" ] || printf '%-38s %s in %d s\n' "$label" "$result" $((SECONDS - started))
}

started_jobs=0

# Usage: run_jobs SLOTS [JOB...]. Runs the jobs in order, SLOTS at a time. Each job holds the
# tab-separated arguments of `run_job`.
run_jobs() {
  local job fields
  for job in "${@:2}"; do
    # `wait -n` can also return for a job that ended earlier.
    while (($(jobs -pr | wc -l) >= $1)); do wait -n; done
    IFS=$'\t' read -ra fields <<<"$job"
    started_jobs=$((started_jobs + 1))
    # A background job of a script ignores SIGINT and SIGQUIT, and so would every tested process.
    (trap - INT QUIT; run_job "${fields[@]}") &
  done
  wait
}

job() {
  local IFS=$'\t'
  echo "$*"
}

# Reads the output of `run_job`. libtest lists the failed tests just before its result line.
summarize() {
  awk '
    function rerun(rest) { list = list "  make test CRATE=" crate rest "\n"; explained = 1 }
    /^== testing / { crate = $3; explained = reported = 0; unfinished++ }
    /^failures:$/ { count = 0; listing = 1; next }
    listing && /^    [^ ]/ { names[++count] = substr($0, 5); next }
    listing && !/^$/ { listing = 0; if (!/^test result: /) count = 0 }
    /^test result: (ok|FAILED)\. [0-9]+ passed; [0-9]+ failed/ {
      passed += $4; failed += $6; reported = 1
      for (n = 1; n <= count; n++) rerun(names[n] ~ / / ? "  # doctest " names[n] : " ONLY=" names[n])
      count = 0
    }
    /^== exit status / {
      unfinished--
      if (($4 != 0 && !explained) || !reported) { failed++; rerun("  # a test program exited before its tests finished") }
    }
    END {
      failed += unfinished
      if (list) printf "\nTo rerun the failed tests:\n\n%s\n", list
      printf "%d passed, %d failed\n", passed, failed
    }
  ' "$@"
}

declare -A packages
members=$("$CARGO" tree --locked --workspace --depth 0 --prefix none) || exit
while read -r package _ path; do
  path=${path#"($(pwd -P)/"}
  [ -n "$package" ] && [ "$package" != anneal-test-features ] && packages[${path%)}]=$package
done <<<"$members"
mapfile -t all < <(printf '%s\n' "${!packages[@]}" | sort)

# Selecting anneal-test-features keeps the features of dependencies the same as in a workspace build.
crates=() selection=(-p anneal-test-features)
for name in "${selected[@]%/}"; do
  # A crate can be named without its group: `heat` for `interfaces/heat`.
  for crate in "${all[@]}"; do
    [ -z "${packages[$name]:-}" ] && [ "${crate##*/}" = "$name" ] && name=$crate
  done
  if [ -z "${packages[$name]:-}" ]; then
    echo "error: unknown crate '$name'; choose one of: ${all[*]}" >&2
    exit 2
  fi
  if [ -n "${FAST:-}" ] && [ "$(slow_tests "$name")" = all ]; then
    echo "Skipping the integration tests of $name. To run them: make test CRATE=$name"
  fi
  crates+=("$name") selection+=(-p "${packages[$name]}")
done
if [ ${#crates[@]} = 0 ]; then
  crates=("${all[@]}") selection=(--workspace)
  # Tests otherwise ask Cargo to build the binaries that they run.
  export ANNEAL_TEST_BINARIES_ARE_BUILT=yes
fi

# Build once, and run the programs directly: Cargo runs only one at a time.
built=$("$CARGO" test --locked --all-features "${selection[@]}" --tests --no-run \
  --message-format json-render-diagnostics) || exit
pattern='s|.*"manifest_path":"\([^"]*\)/Cargo.toml".*"kind":\["\([^"]*\)".*"executable":"\([^"]*/deps/[^"]*\)".*|\1\t\2\t\3|p'
chaos=() cpu_bound=() long=() short=()
while IFS=$'\t' read -r crate kind program; do
  crate=${crate#"$(pwd -P)/"} arguments=(${filter:+"$filter"}) slow=
  [ "$kind" != test ] || kind=integration slow=$(slow_tests "$crate")
  if [ -n "${FAST:-}" ]; then
    [ "$slow" != all ] || continue
    for module in $slow; do arguments+=(--skip "$module"); done
  elif [ "$crate:$kind" = tests:integration ] && [ -z "$filter" ]; then
    chaos+=("$(job "$crate" chaos "$program" chaos_runs::)")
    # These few tests take minutes each, so they must start first.
    long=("$(job "$crate" longest "$program" released:: steps::)" "${long[@]}")
    arguments+=(--skip chaos_runs:: --skip released:: --skip steps::)
  fi
  entry=$(job "$crate" "$kind" "$program" "${arguments[@]}")
  case $crate:$slow in
    tests:all) long=("$entry" "${long[@]}") ;;
    *:all) long+=("$entry") ;;
    statemachine:* | languages/*)
      cpu_bound=("$(job "$crate" "$kind" nice -n 5 "$program" "${arguments[@]}")" "${cpu_bound[@]}")
      ;;
    *) short+=("$entry") ;;
  esac
done < <(sed -n "$pattern" <<<"$built" | sort)
for crate in "${crates[@]}"; do
  if [ -f "$crate/src/lib.rs" ] && grep -rqE '^\s*//[/!]\s*```' "$crate/src"; then
    short+=("$(job "$crate" doc "$CARGO" test --locked --all-features -p "${packages[$crate]}" \
      -p anneal-test-features --doc -- ${filter:+"$filter"})")
  fi
done

echo "Running the tests. Each program is reported when it finishes; see $logs for progress."
# The chaos clusters use CPU for as long as they run, so slowing them down only adds work. They
# share the machine with nothing but CPU-bound tests, which get a slightly lower priority.
run_jobs 2 "${chaos[@]}" "${cpu_bound[@]}"
run_jobs 3 "${long[@]}" "${short[@]}"

shopt -s nullglob
for log in "$logs"/*.log; do
  [ "$(tail -n 1 "$log")" = "== exit status 0" ] || cat "$log"
done
cat /dev/null "$logs"/*.log >"$target/test.log"
summary=$(summarize "$target/test.log")
if [ "$summary" = "0 passed, 0 failed" ] && [[ -n $filter || -z ${FAST:-} ]]; then
  echo "error: no test name contains '$filter'" >&2
  exit 2
fi
echo "$summary" | tee -a "$target/test.log"
[[ $summary == *" passed, 0 failed" ]] || exit 101

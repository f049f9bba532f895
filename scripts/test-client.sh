#!/usr/bin/env bash
# Runs the tests of commands against a cluster with the client. Members run the full build.
#
# Usage: test-client.sh CLIENT
set -euo pipefail

ANNEAL_TEST_CLIENT=$(realpath -e "$1")
export ANNEAL_TEST_CLIENT

# Usage: run PACKAGE ARGUMENT...
run() {
  "${CARGO:-cargo}" test --locked --all-features -p "$1" -p anneal-test-features --test it -- "${@:2}"
}

run anneal labels:: superseded:: surface_answers:: terminal:: tls::
run anneal-test-configurations --include-ignored client:: cluster::access:: cluster::crashes::saved_plan \
  edits::{instances,removed,taint} showing::{saved_plan,state,streams}
run anneal-test-core commands::{backend_requires,concurrent,directories,errors,saved_plan_applies,upload}
run anneal-test-teams review::configurations:: review::entry_points:: review::templates:: sso::login::

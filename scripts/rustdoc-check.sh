#!/usr/bin/env bash
# Stands in for rustdoc in `make verify`, which needs only its warnings, and discards the pages. In
# a shared directory, every crate would rebuild the search index of all crates, which takes three
# times as long as the rest.
set -euo pipefail
pages=$(mktemp -d)
trap 'rm -rf "$pages"' EXIT
arguments=("$@")
for position in "${!arguments[@]}"; do
  [ "${arguments[position]}" != -o ] || arguments[position + 1]=$pages
done
rustdoc "${arguments[@]}"

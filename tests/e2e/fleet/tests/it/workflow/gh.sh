#!/usr/bin/env bash
# Stands in for `gh api` with the comments of pull request 42, each a JSON file in $COMMENTS.
# Refuses every argument and route that it does not implement.
set -euo pipefail
shopt -s nullglob
refuse() { echo "gh: $*" >&2 && exit 1; }

[ -n "${GH_TOKEN-}" ] || refuse "GH_TOKEN is not set"
[ "$1" = api ] || refuse "unknown command $1"
route=$2
shift 2
method='' filter=. body='' paginate=false
while [ $# -gt 0 ]; do
  case $1 in
    --method) method=$2 && shift ;;
    --jq) filter=$2 && shift ;;
    --field) [[ $2 == body=@* ]] || refuse "unknown field $2"; body=${2#body=@} && shift ;;
    --paginate) paginate=true ;;
    --silent) filter=empty ;;
    *) refuse "unknown argument $1" ;;
  esac
  shift
done
[ -n "$method" ] || method=$([ -n "$body" ] && echo POST || echo GET)

store() {
  jq --null-input --argjson id "$1" --rawfile body "$body" \
    '{$id, $body, user: {login: "github-actions[bot]"}}' >"$COMMENTS/$1.json"
  jq --raw-output "$filter" "$COMMENTS/$1.json"
}

pages=("$COMMENTS"/*.json)
case "$method ${route#repos/acme/infrastructure/issues/}" in
  "GET 42/comments")
    # A page has one comment, and `gh` filters each page separately.
    for page in "${pages[@]}"; do
      jq --slurp --raw-output "$filter" "$page"
      $paginate || break
    done
    ;;
  "POST 42/comments") store $((${#pages[@]} + 1)) ;;
  "PATCH comments/"*)
    [ -e "$COMMENTS/${route##*/}.json" ] || refuse "Not Found (HTTP 404)"
    store "${route##*/}"
    ;;
  *) refuse "Not Found (HTTP 404)" ;;
esac

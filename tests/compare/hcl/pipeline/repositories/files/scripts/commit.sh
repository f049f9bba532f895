set -eu
commit=$(git rev-parse HEAD)
printf '{"commit": "%s"}' "$commit"

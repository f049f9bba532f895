set -eu
version=$(cat "$(dirname "$0")/../VERSION")
printf '{"version": "%s"}' "$version"

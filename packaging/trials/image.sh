# Runs a member in a chroot of the image. The argument is a shell file that defines the image's
# user, environment, entrypoint and health check, and a `trial` function that prints the test
# script.
set -euo pipefail
# shellcheck source=/dev/null
. "$1"
cd "$directory"
# Use an array, not a function, so that `$!` is the entrypoint's PID and the signal reaches it.
as_user=(setpriv --reuid "$user" --regid "$user" --init-groups env -i TINI_SUBREAPER= "${variables[@]}")

# shellcheck disable=SC2086 # word splitting is intended
"${as_user[@]}" $start &
member=$!
# shellcheck disable=SC2086
until "${as_user[@]}" $health >/dev/null 2>&1; do
  kill -0 "$member" || { echo "the member exited unexpectedly" >&2; exit 1; }
  sleep 0.2
done
trial | "${as_user[@]}" sh -s
kill "$member"
wait "$member"

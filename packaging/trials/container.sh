#!/usr/bin/env bash
# Builds the image and runs a member from it without a network. If podman can build but not run
# containers, the member runs in a chroot of the image, with the image's configuration.
#
# Usage: container.sh PACKAGE
set -euo pipefail
cd "$(dirname "$0")/../.."

image=$(TAG=anneal-trial:$$ scripts/container.sh "$1")
clean_up() {
  [ -z "${settings:-}" ] || rm -f "$settings"
  [ -z "${files:-}" ] || podman image unmount "$image" >/dev/null
  [ -z "${container:-}" ] || podman rm --force --volumes "$container" >/dev/null
  podman rmi --force "$image" >/dev/null
}
trap clean_up EXIT
if ! error=$(podman run --rm --network none "$image" version 2>&1); then
  echo "   podman cannot run containers here (${error##*$'\n'}); running the member in a chroot of the image instead"
  files=$(podman image mount "$image")
  settings=$(mktemp)
  inspect() { podman image inspect --format "$1" "$image"; }
  {
    echo "user=$(inspect '{{.Config.User}}') directory=$(inspect '{{.Config.WorkingDir}}')"
    echo "start='$(inspect '{{join .Config.Entrypoint " "}} {{join .Config.Cmd " "}}')'"
    # Drop the first word, which is the health check's type (`CMD`).
    echo "health='$(inspect '{{join .Config.Healthcheck.Test " "}}' | cut -d' ' -f2-)'"
    echo "variables=($(inspect '{{join .Config.Env " "}}'))"
    printf 'trial() {\n  cat <<"TRIAL"\n%s\nTRIAL\n}\n' "$(cat packaging/trials/member.sh)"
  } >"$settings"
  unshare --mount --pid --fork --net --mount-proc --kill-child \
    packaging/trials/unshare.sh "$files" packaging/trials/image.sh "$settings" </dev/null
  exit
fi

container=$(podman run --detach --network none --hostname tried "$image")
until podman healthcheck run "$container" >/dev/null 2>&1; do
  [ "$(podman inspect --format '{{.State.Running}}' "$container")" = true ] || { podman logs "$container"; exit 1; }
  sleep 0.5
done
podman exec --interactive "$container" sh -s <packaging/trials/member.sh
podman stop --time 30 "$container" >/dev/null
[ "$(podman inspect --format '{{.State.ExitCode}}' "$container")" = 0 ]

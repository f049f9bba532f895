# shellcheck shell=bash disable=SC2154,SC2034
# Part of record-release.sh, which sources this file. Records the directory `planned`: a cluster
# whose stacks were changed through plans and reviews, and whose member was killed while some plans
# were unfinished. tests/e2e/core/tests/it/released/planned.rs finishes those plans.
#
# Every object is a JSON file in $world, named STACK-NAME.UNIQUE, so a duplicate is a second file.
# Version 2 of a stack keeps `kept`, updates `updated`, replaces `first` (create first) and `last`
# (delete first), deletes `removed` and creates `added`. The create of `first` blocks after taking
# effect while the file gates/STACK exists, and all other actions have to wait for that create.

install_provider() { # [VARIABLE=VALUE]: the package is a script, so its hash does not depend on the provider's build
  local platform package
  ln -sf "$provider" "$root/provider"
  for platform in linux_amd64 linux_arm64; do
    package=$root/mirror/registry.opentofu.org/hashicorp/rehearsal/1.0.0/$platform
    mkdir -p "$package"
    printf '#!/bin/sh\n%sexec %s\n' "${1:+$1 }" "$root/provider" >"$package/terraform-provider-rehearsal"
    chmod 755 "$package/terraform-provider-rehearsal"
  done
  printf 'provider_installation {\n  filesystem_mirror { path = "%s" }\n}\n' "$root/mirror" >"$root/tofurc"
  export TF_CLI_CONFIG_FILE=$root/tofurc
}

configuration() { # STACK; reads the body from stdin
  mkdir -p "$1"
  { printf 'provider "rehearsal" {\n  endpoint = "file://%s"\n}\n' "$world"; cat; } >"$1/main.tf"
}
thing() { # STACK NAME LINES
  printf 'resource "rehearsal_thing" "%s" {\n' "${2%-*}"
  printf '  %s\n' "name = \"$1-$2\"" "${@:3}"
  echo '}'
}
declare_configuration() { # STACK VERSION
  local after='depends_on = [rehearsal_thing.first]' before=
  [ "$2" = 2 ] || before='depends_on = [rehearsal_thing.removed]'
  {
    thing "$1" kept 'value = 1'
    thing "$1" "first-$2" "value = $2" "place = \"$2\"" "$before" 'lifecycle { create_before_destroy = true }' \
      'fault = "hang@create"' "while_file = \"$root/gates/$1\""
    thing "$1" "last-$2" "value = $2" 'place = rehearsal_thing.first.id'
    thing "$1" updated "value = $2" 'refs = [rehearsal_thing.first.id]'
    if [ "$2" = 1 ]; then thing "$1" removed 'value = 1'; else thing "$1" added 'value = 2' "$after"; fi
    echo 'output "first" { value = rehearsal_thing.first.name }'
  } | configuration "$1"
}

command_resource() { # STACK NAME VALUE KEYS [AFTER_CREATE] [PROPERTIES]
  local files=$world/$1-$2
  cat <<END
  ${2%-*}:
    type: Anneal::Command
    $4
    properties:
      create: 'echo "{\"value\": $3}" >\$(mktemp $files.XXXX); ${5:-true}'
      read: 'ls $files.* || exit 1'
      delete: 'rm -f $files.*'
      ${6:-}
END
}
declare_template() { # STACK VERSION
  local before='depends_on: []'
  [ "$2" = 2 ] || before='depends_on: removed'
  {
    echo resources:
    command_resource "$1" kept 1 ''
    command_resource "$1" "first-$2" "$2" "replacement_policy: create_first"$'\n'"    $before" \
      "while [ -e $root/gates/$1 ]; do sleep 0.1; done"
    command_resource "$1" "last-$2" "$2" $'replacement_policy: delete_first\n    depends_on: first'
    command_resource "$1" updated "$2" 'depends_on: first' '' \
      "update: 'echo \"{\\\"value\\\": $2}\" >\$(ls $world/$1-updated.*)'"
    if [ "$2" = 1 ]; then command_resource "$1" removed 1 ''; else command_resource "$1" added 2 'depends_on: first'; fi
  } | template "$1"
}

write_version() { # STACK VERSION: a stack named tf-* is a configuration. Prints the path to apply.
  case $1 in
    tf-*) declare_configuration "$@"; echo "$1" ;;
    *) declare_template "$@"; echo "$1.yaml" ;;
  esac
}
apply_version() { ok apply "$(write_version "$1" "$2")" --yes --wait=120s "${@:3}"; } # STACK VERSION FLAGS
await() { # COMMAND: gives up after a minute
  for _ in $(seq 600); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done
  echo "timed out waiting for: $*" >&2; exit 1
}
stall() { # STACK: applies version 2, and returns while the create of `first` is blocked
  touch "$root/gates/$1"
  may_fail apply "$(write_version "$1" 2)" --yes --wait=1s
  await compgen -G "$world/$1-first-2.*"
}
shows() { "$anneal" stack show "$1" -o json | jq -e "$2"; } # STACK CONDITION
pause_and_unblock() { ok stack pause "$1"; rm "$root/gates/$1"; await shows "$1" '.counts.in_flight == 0'; }
as() { local token=$1; shift; ANNEAL_TOKEN_FILE=$PWD/$token.token "$@"; } # TOKEN COMMAND
request_review() { # STACK: requests version 2, and saves the review's id in STACK.review
  as author ok plan "$(write_version "$1" 2)" --request-review --expires-in 7d
  "$anneal" review list -o json | jq -er --arg stack "$1" '.[] | select(.stack == $stack) | .id' >"$1.review"
}

configurations() { # targets, moves, imports, forgetting, taints, failures, provisioners and remote state
  local stack=tf-history
  apply_version $stack 1
  apply_version $stack 2 --target rehearsal_thing.first
  apply_version $stack 2
  apply_version $stack 2 --replace rehearsal_thing.kept
  ok resource mark $stack rehearsal_thing.added
  apply_version $stack 2
  rm "$world/$stack-added".*
  may_fail stack check $stack
  apply_version $stack 2
  echo "{\"id\": \"found\", \"name\": \"$stack-found\", \"value\": 1}" >"$world/found"
  configuration $stack <<END
variable "password" { ephemeral = true }
moved {
  from = rehearsal_thing.kept
  to   = rehearsal_thing.renamed
}
removed {
  from = rehearsal_thing.added
  lifecycle { destroy = false }
}
import {
  to = rehearsal_thing.found
  id = "found"
}
$(thing $stack kept 'value = 1' | sed 's/"kept"/"renamed"/')
$(thing $stack found 'value = 1')
$(thing $stack secret 'password = var.password' 'provisioner "local-exec" { command = "true" }')
$(thing $stack broken 'fault = "fail_after@create"' "while_file = \"$root/gates/$stack\"")
data "rehearsal_thing" "read" { name = rehearsal_thing.renamed.name }
END
  touch "$root/gates/$stack"
  may_fail apply $stack --yes --wait=3s --var password=hidden
  rm "$root/gates/$stack"
  ok apply $stack --yes --wait=120s --var password=hidden
  ok destroy $stack --yes --wait=120s --var password=hidden
  rm "$world/$stack-added".*

  apply_version tf-converged 2
  mkdir -p tf-reader/part
  echo 'variable "text" {}
resource "terraform_data" "copy" { input = var.text }' >tf-reader/part/main.tf
  cat >tf-reader/main.tf <<'END'
data "terraform_remote_state" "other" {
  backend = "anneal"
  config  = { stack = "tf-converged" }
}
module "part" {
  source   = "./part"
  for_each = toset(["a", "b"])
  text     = "${each.key} ${data.terraform_remote_state.other.outputs.first}"
}
END
  ok apply tf-reader --yes --wait=120s
}

holds() { # drift repairs that were approved, and one that is still held
  local n
  { echo resources:; for n in 1 2 3 4 5; do command_resource vanished "r$n" 1 ''; done; } | template vanished
  put vanished --drift heal
  rm "$world"/vanished-*
  may_fail stack check vanished
  await shows vanished '.held == 5'
  ok stack approve vanished --yes --wait=60s
  ok destroy vanished.yaml --yes --wait=60s

  # Recreating `port` changes its id, which forces a replacement of `data`.
  template held <<END
resources:
  port:
    type: Anneal::Command
    drift: heal
    properties:
      create: 'file=\$(mktemp $world/held-port.XXXX); echo "{\"value\": 1}" >\$file; echo "{\"id\": \"\${file##*.}\"}"'
      read: 'ls $world/held-port.* || exit 1'
      delete: 'rm -f $world/held-port.*'
$(command_resource held data 1 'replacement_policy: delete_first' '' 'environment: { PORT: { get_resource: port } }')
END
  ok apply held.yaml --yes --wait=60s
  for n in 1 2; do
    [ $n = 1 ] || ok stack approve held --yes --wait=60s
    rm "$world"/held-port.*
    may_fail stack check held
    await shows held '.held == 1'
  done
}

inbox() { # a signal to a whole stack
  template inbox <<'END'
resources:
  approval: { type: Anneal::Wait, properties: { signal: approved } }
END
  submit inbox
  ok stack signal inbox approved --data '{"by": "finance"}'
  put inbox
  ok stack delete inbox --wait=60s
}

teams() { # a policy, secrets, a webhook, and reviews that are applied or rejected
  local -x ANNEAL_NAMESPACE=team
  "$anneal" token create author --role operator --namespace team --expires never >author.token 2>/dev/null
  "$anneal" token create reviewer --role operator --namespace team --expires never >reviewer.token 2>/dev/null
  ok namespace set gone --preset restricted
  ok namespace unset gone
  ok webhook add hook --url "http://$listen/unused" --event drifted 2>/dev/null
  ok webhook remove hook
  echo outdated | ok secret set API_KEY
  echo recorded-secret | ok secret set API_KEY
  echo unused | ok secret set DELETED
  ok secret delete DELETED
  for stack in pending tf-pending approved tf-approved; do apply_version $stack 1; done
  template secret <<END
resources:
  copy: { type: Anneal::Command, properties: { create: 'printf %s "\$API_KEY" >$root/secret' } }
END
  ok namespace set team --deny-type Anneal::Process --max-stacks 10 --require-approval always
  request_review pending
  as reviewer ok review reject "$(cat pending.review)" --comment 'not yet'
  request_review applied
  as reviewer ok review approve "$(cat applied.review)" --yes
  ok review apply "$(cat applied.review)" --wait=120s
}

# A review expires after at most 7 days of wall time, so the reviews that stay open are requested
# from a member whose clock is 70 years ahead. libfaketime does not work with jemalloc.
build_future_clock() {
  cc -shared -fPIC -x c -o "$root/future.so" - <<'END'
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
  int result = syscall(SYS_clock_gettime, clock, time);
  if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += 70L * 365 * 24 * 3600;
  return result;
}
END
}
open_reviews() { # pending and approved reviews
  local -x ANNEAL_NAMESPACE=team
  for stack in pending tf-pending approved tf-approved; do request_review $stack; done
  for stack in approved tf-approved; do as reviewer ok review approve "$(cat $stack.review)" --yes; done
}

unfinished() { # saved plans, and plans that are paused in the middle of a replacement or a destroy
  for stack in saved tf-saved; do
    apply_version $stack 1
    ok plan "$(write_version $stack 2)" --out $stack.plan
  done
  for stack in paused tf-paused; do apply_version $stack 1; stall $stack; pause_and_unblock $stack; done
  {
    thing tf-destroyed base
    thing tf-destroyed middle 'refs = [rehearsal_thing.base.id]' 'fault = "hang@delete"' "while_file = \"$root/gates/tf-destroyed\""
  } | configuration tf-destroyed
  ok apply tf-destroyed --yes --wait=120s
  touch "$root/gates/tf-destroyed"
  may_fail destroy tf-destroyed --yes --wait=1s
  await eval "! compgen -G '$world/tf-destroyed-middle.*'"
  pause_and_unblock tf-destroyed
  for stack in killed tf-killed; do apply_version $stack 1; done
}

begin_directory() { # NAME [PROVIDER_VARIABLE=VALUE]: starts a new cluster, without objects or sources
  rm -rf "$root/host" "$root/sources" "$world"
  mkdir -p "$root/$1"/{stops,root} "$root"/{gates,sources} "$world"
  install_provider "${2:-}"
  # Secrets require encryption. The key protects only this recording, and is archived with it.
  (umask 077; printf '%064d\n' 0 >"$root/key")
  export ANNEAL_ENCRYPTION_KEY_FILE=$root/key
  cd "$root/sources"
  data=$root/$1/data stops=$root/$1/stops
  serve
}
crash_and_unblock() {
  crash
  # The plugin's supervisor outlives the member, and stores the response to the interrupted call.
  await eval "! pgrep -f 'mktemp $world'"
  rm "$root"/gates/*
  await eval "! head -qc1 '$root'/host/terraform/calls/* | grep -q k"
}
end_directory() { # NAME [PATH]: copies the files that the stacks need, and PATH, to NAME/root
  cd "$root"
  # Leave out logs, the sockets of running plugins, and caches that describe the provider's build.
  tar c --exclude={sources/log,host/output,host/terraform/keepers,'host/provider-*'} \
    host world sources mirror tofurc key "${@:2}" | tar x -C "$1/root"
}

record_plans() {
  begin_directory planned
  for history in configurations holds inbox teams; do echo "$history" >&2; $history; stop; serve; done
  stop
  build_future_clock; LD_PRELOAD=$root/future.so serve
  echo open_reviews >&2; open_reviews; stop; serve
  echo unfinished >&2; unfinished; stop; serve
  for stack in killed tf-killed; do stall $stack; done
  say "$root/planned"; crash_and_unblock
  end_directory planned
}

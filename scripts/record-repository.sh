# shellcheck shell=bash disable=SC2154,SC2034
# Part of record-release.sh, which sources this file after record-plans.sh. Records the directory
# `repository`: a cluster with an issuer, the records of `apply --all`, reviews of a key, and the other
# rows of feature level 5. The member is killed during an apply. The directory also has a backup of
# that cluster, and a local state. tests/e2e/core/tests/it/released/repository.rs continues.

issuer() { # an active key, a key that is only published, and a stack that saves the token of its apply
  local -x ANNEAL_NAMESPACE=issued
  ok cluster issuer enable https://issuer.invalid --token-lifetime 10m
  ok cluster issuer rotate
  ok namespace credentials set issued service --audience recorded --apply-env 'SERVICE_TOKEN={token}'
  ok namespace credentials set issued unused --audience unused
  ok namespace credentials unset issued unused
  configuration tf-issued <<END
variable "run" { default = 1 }
resource "terraform_data" "login" {
  triggers_replace = var.run
  provisioner "local-exec" { command = "printf %s \$SERVICE_TOKEN >$root/sources/issued.jwt" }
}
END
  ok apply tf-issued --yes --wait=120s
  ok namespace credentials set issued service --audience other --stacks 'other-*'
  "$anneal" cluster issuer show -o json >issuer.json
  "$anneal" namespace credentials list issued -o json >rules.json
  ok cluster issuer export keys
  ok namespace set isolated --user 61001 --plan-user 61101
}

in_repository() { (cd repo && "$@"); }
declare_root() { # NAME VALUE [LINE]: a root with one object, and an output of its value
  {
    thing "$1" data "value = $2"
    echo 'output "value" { value = rehearsal_thing.data.value }'
    echo "${3:-}"
  } | configuration "repo/$1"
}
commit() { # MESSAGE
  git -C repo add --all
  git -C repo -c user.name=recorder -c user.email=recorder@example.org commit --quiet --message "$1"
}
roots() { # only the record of its last apply says that `shop` has a variable file
  local name
  git init --quiet --template= --initial-branch=main repo
  echo .terraform >repo/.gitignore
  declare_root network 10
  declare_root shop 'data.terraform_remote_state.network.outputs.value + var.size' 'variable "size" { default = 0 }
data "terraform_remote_state" "network" {
  backend = "anneal"
  config  = { stack = "network" }
}'
  echo 'size = 5' >repo/shop/prod.tfvars
  for name in approved pending; do declare_root $name 1; done
  for name in network shop approved pending; do ok init repo/$name; done
  commit 'Add the roots'
  for name in network approved pending; do ok apply repo/$name --yes --wait=120s; done
  (cd repo/shop && ok apply --yes --wait=120s --var-file prod.tfvars)
  declare_root network 20
  commit 'Change the network'
  in_repository ok apply --all --yes --wait=120s
  in_repository "$anneal" plan --all -o json | jq -e '.counts.source_unchanged == 4' >/dev/null
}

standing_read() { # a stack that follows the outputs of another namespace
  "$anneal" token create follower --role operator --namespace following --viewer-of default --expires never >follower.token 2>/dev/null
  configuration tf-follower <<'END'
data "terraform_remote_state" "network" {
  backend = "anneal"
  config  = { namespace = "default", stack = "network" }
}
output "value" { value = data.terraform_remote_state.network.outputs.value }
END
  ANNEAL_NAMESPACE=following as follower ok apply tf-follower --yes --wait=120s --when-out-of-date review
  "$anneal" namespace show default -o json >namespace.json
}

keyed_reviews() { # an approved review of the key pr-1, and a pending one of pr-2 that has replaced another
  local value
  declare_root approved 2
  commit 'Change a root'
  as author in_repository ok plan --all --request-review --review-key pr-1 --expires-in 7d
  as reviewer ok review approve --key pr-1 --yes
  for value in 2 3; do
    declare_root pending $value
    as author ok plan repo/pending --request-review --review-key pr-2 --expires-in 7d
  done
  "$anneal" review list -o json | jq -er '.[] | select(.key == "pr-2") | .id' >pending.review
  commit 'Change another root'
}

local_state() {
  declare_configuration tf-local 1
  (unset ANNEAL_ENDPOINTS ANNEAL_ENCRYPTION_KEY_FILE; cd tf-local; ok apply --yes --wait=120s)
  rm -f tf-local/.anneal/*/LOG*
}

record_repository() {
  begin_directory repository
  for name in author reviewer; do "$anneal" token create $name --role operator --expires never >$name.token 2>/dev/null; done
  for history in issuer roots standing_read local_state; do echo "$history" >&2; $history; stop; serve; done
  stop
  build_future_clock; LD_PRELOAD=$root/future.so serve
  echo keyed_reviews >&2; keyed_reviews; stop; serve
  ok cluster backup "$root/repository/backup"
  # The member does not flush its rows again, so the rest stays in the unapplied tail of the log.
  apply_version tf-killed 1 --replace-lost-creates
  stall tf-killed
  say "$root/repository"; crash_and_unblock
  end_directory repository
}

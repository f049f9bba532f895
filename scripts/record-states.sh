# shellcheck shell=bash disable=SC2154,SC2034
# Part of record-release.sh, which sources this file after record-plans.sh. Records the directory
# `states`: Terraform configurations with working directories, imported states and published states.
# The member is killed while it holds a backend's lock. tests/e2e/core/tests/it/released/states.rs continues.

# Stacks store this address, so the tests use it too. Other tests only allocate ports from 12000.
backend=127.0.0.1:11740

declare_backend() { # STACK
  local url="\"http://$backend/$1\""
  printf 'terraform {\n  backend "http" {\n    address = %s\n    lock_address = %s\n    unlock_address = %s\n  }\n}\n' \
    "$url" "$url" "$url" >"$1/backend.tf"
}
terraform_stack() { # STACK: writes a configuration, its object, and a state with serial 7 and the lineage STACK
  {
    echo 'variable "value" { default = 1 }'
    thing "$1" data 'value = var.value'
    echo 'output "value" { value = rehearsal_thing.data.value }'
  } | configuration "$1"
  declare_backend "$1"
  jq -nc --arg name "$1-data" '{id: ($name + ".imported"), name: $name, value: 1}' >"$world/$1-data.imported"
  jq --arg lineage "$1" '{
    version: 4, terraform_version: "1.12.6", serial: 7, lineage: $lineage, outputs: {value: {value: 1, type: "number"}},
    resources: [{
      mode: "managed", type: "rehearsal_thing", name: "data", provider: "provider[\"registry.opentofu.org/hashicorp/rehearsal\"]",
      instances: [{schema_version: 1, attributes: ., private: ("of a rehearsal" | @base64)}]
    }]
  }' "$world/$1-data.imported" >"$root/backend/$1.json"
}

imported() { # a stack that imported its backend's state, and does not publish
  terraform_stack tf-imported
  ok apply tf-imported --yes --wait=120s --import-state --publish-state=false
}

published() { # a publication that is current, and another that a foreign write has stopped
  for stack in tf-published tf-conflict; do
    terraform_stack $stack
    ok apply $stack --yes --wait=120s --import-state --publish-state
  done
  ok apply tf-published --yes --wait=120s --var value=2
  jq '.serial = 40' "$root/backend/tf-conflict.json" >foreign.json
  mv foreign.json "$root/backend/tf-conflict.json"
  may_fail apply tf-conflict --yes --wait=120s --var value=2
  await shows tf-conflict '.publication.status == "conflict"'
}

upload() { # STACK TEXT FLAGS: applies with input.txt. Uploads keep modification times, which the archive sets to 0.
  printf %s "$2" >"$1/input.txt"
  find "$1" -exec touch -d @0 {} +
  "$anneal" apply "$1" --yes "${@:3}" >/dev/null
}
working_directories() { # generated files, and a paused apply that has yet to use its upload
  configuration tf-files <<END
resource "terraform_data" "generator" {
  input = abspath(path.root)
  provisioner "local-exec" { command = "cat input.txt >>generated.txt" }
  provisioner "local-exec" {
    when    = destroy
    command = "cp generated.txt $root/sources/destroyed.txt"
  }
}
$(thing tf-files gate 'value = length(file("input.txt"))' 'fault = "hang@update"' "while_file = \"$root/gates/tf-files\"")
resource "terraform_data" "reader" {
  triggers_replace = [terraform_data.generator.id, rehearsal_thing.gate.value]
  provisioner "local-exec" { command = "paste -d, generated.txt input.txt >>$root/sources/read.txt" }
}
END
  upload tf-files first --wait=120s
  touch "$root/gates/tf-files"
  upload tf-files second --wait=1s 2>/dev/null || true
  await grep '"value":6' "$world"/tf-files-gate.*
  pause_and_unblock tf-files
}

modules() { # a stack that is large enough to store the digests of its modules, and a saved plan for it
  mkdir -p tf-modules/part
  cat >tf-modules/part/main.tf <<'END'
variable "text" {}
resource "terraform_data" "copy" {
  count = 25
  input = var.text
}
output "text" { value = terraform_data.copy[0].output }
END
  cat >tf-modules/main.tf <<'END'
variable "text" { default = "old" }
module "part" {
  source = "./part"
  count  = 21
  text   = count.index == 0 ? var.text : "fixed"
}
output "text" { value = "${module.part[0].text},${module.part[1].text}" }
END
  find tf-modules -exec touch -d @0 {} +
  ok apply tf-modules --yes --wait=120s
  ok plan tf-modules --var text=new --out tf-modules.plan
}

record_states() {
  mkdir "$root/backend"
  python3 "$repository/tests/released/http_backend.py" $backend "$root/backend" >"$root/backend.log" 2>&1 9<&- &
  await grep listening "$root/backend.log"
  begin_directory states
  for history in imported published working_directories modules; do echo "$history" >&2; $history; stop; serve; done
  echo locked >&2
  mkdir tf-locked; declare_backend tf-locked
  apply_version tf-locked 1 --start-empty --publish-state
  stall tf-locked
  say "$root/states"; crash_and_unblock
  [ -e "$root/backend/tf-locked.lock" ]
  end_directory states backend
}

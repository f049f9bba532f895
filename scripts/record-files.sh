# shellcheck shell=bash disable=SC2154,SC2034
# Part of record-release.sh, which sources this file after record-plans.sh. Records the directory
# `files`: a cluster that keeps working directories, sources, plans and reviews in its file store and
# its log. The host directory is lost, and so are the checkouts that the cluster must do without.
# tests/e2e/core/tests/it/released/files.rs continues.

# Prints a resource that appends its `input` and the named files to sources/STACK.txt.
reader_resource() { # STACK INPUT FILES [LINE]
  cat <<END
resource "terraform_data" "reader" {
  input            = $2
  triggers_replace = $2
  ${4:-}
  provisioner "local-exec" { command = "echo \${self.input},\$(paste -d, $3) >>$root/sources/$1.txt" }
}
END
}

stored_files() { # a generated file, an upload that is too large to be sent twice, and a destroy provisioner
  configuration tf-stored <<END
variable "run" { default = 1 }
resource "terraform_data" "generator" {
  provisioner "local-exec" { command = "echo generated >>generated.txt" }
  provisioner "local-exec" {
    when    = destroy
    command = "cp large.txt $root/sources/destroyed.txt"
  }
}
$(reader_resource tf-stored var.run 'generated.txt input.txt' 'depends_on = [terraform_data.generator]')
END
  seq 30000 >tf-stored/large.txt
  upload tf-stored uploaded --wait=120s
}

declare_reader() { # STACK: writes a configuration that reads tf-network, a variable and a file
  configuration "$1" <<END
variable "suffix" { sensitive = true }
data "terraform_remote_state" "network" {
  backend = "anneal"
  config  = { stack = "tf-network" }
}
$(thing "$1" data 'value = data.terraform_remote_state.network.outputs.value + length(file("input.txt")) + length(var.suffix)')
END
}
stored_sources() { # readers of another stack's outputs, in both languages
  printf '%s\n' 'variable "value" { default = 100 }' 'output "value" { value = var.value }' | configuration tf-network
  ok apply tf-network --yes --wait=120s
  declare_reader tf-billing; upload tf-billing 1234567890 --wait=120s --var suffix=abc
  declare_reader tf-watcher; upload tf-watcher 1234567890 --wait=120s --var suffix=abc --when-out-of-date review
  template dns <<'END'
resources:
  network: { type: OS::Heat::Stack, external_id: tf-network }
outputs:
  value: { value: { get_attr: [network, outputs, value] } }
END
  ok apply dns.yaml --yes --wait=120s
}

stored_plans() { # revisions with plans and messages, and a closed review
  local stack
  for stack in history tf-history; do
    apply_version $stack 1 --message 'First version'
    ok plan "$(write_version $stack 2)" --request-review --message 'Second version'
    "$anneal" review list -o json | jq -er --arg stack $stack '.[] | select(.stack == $stack) | .id' >$stack.review
    as reviewer ok review approve "$(cat $stack.review)" --yes
    ok review apply "$(cat $stack.review)" --wait=120s
    "$anneal" stack history $stack --revision 2 -o json >$stack.revision.json
    "$anneal" review show "$(cat $stack.review)" -o json >$stack.review.json
  done
}

incremental_plan() { # a saved plan that holds only the change
  modules
  ANNEAL_REFRESH=auto ok tofu -chdir=tf-modules plan -var text=new -out=../incremental.plan
  rm tf-modules.plan
  if ANNEAL_ENDPOINTS=$second quietly tofu -chdir=tf-modules show -json ../incremental.plan; then
    echo 'the saved plan is not incremental: it can be shown without its cluster' >&2; exit 1
  fi
}

job_runs() { # passed credentials, a quoted secret, and an apply that a signal has stopped
  local client
  thing tf-job data 'value = 1' | configuration tf-job
  JOB_TOKEN=passed-token ok apply tf-job --yes --wait=120s --pass-env JOB_TOKEN

  template quoted <<'END'
parameters:
  password: { type: string, hidden: true }
resources:
  database:
    type: Anneal::Command
    properties:
      environment: { PASSWORD: { get_param: password } }
      create: 'echo "{\"url\": \"https://app:$PASSWORD@db\"}"'
END
  ok apply quoted.yaml --yes --wait=120s -p password=recorded-password

  apply_version tf-stopped 1
  declare_configuration tf-stopped 2
  ok tofu -chdir=tf-stopped init
  touch "$root/gates/tf-stopped"
  "$anneal" tofu -chdir=tf-stopped apply -auto-approve >/dev/null 2>&1 9<&- &
  client=$!
  await compgen -G "$world/tf-stopped-first-2.*"
  kill -TERM $client
  await shows tf-stopped '.status == "paused"'
  rm "$root/gates/tf-stopped"
  wait $client || true
  await shows tf-stopped '.counts.in_flight == 0'
}

stored_reviews() { # an open review with files, and the review that the cluster requests for a reader
  reader_resource tf-reviewed '"reviewed"' input.txt | configuration tf-reviewed
  echo uploaded >tf-reviewed/input.txt
  ok plan tf-reviewed --request-review --expires-in 7d
  LD_PRELOAD=$root/future.so ok apply tf-network --yes --wait=120s --var value=200
  for stack in tf-reviewed tf-watcher; do
    await eval "'$anneal' review list -o json | jq -er '.[] | select(.stack == \"$stack\") | .id' >$stack.review"
  done
}

kill_plugins() { # a plugin dies with its supervisor, which holds a lock in the host directory
  local supervisor
  for supervisor in $(find /proc/[0-9]*/fd -lname "$root/host/terraform/keepers/*/lock" 2>/dev/null | cut -d/ -f3); do
    kill -KILL "$supervisor" || true
  done
  await eval "! pgrep -f '^$root/provider'"
}
held_creates() { # the host is rebuilt during two creates, of which one has had its effect
  local gate="while_file = \"$root/gates/tf-held\""
  {
    thing tf-held created 'value = 1' 'fault = "hang@create"' "$gate"
    thing tf-held absent 'value = 1' 'fault = "wait@create"' "$gate"
    thing tf-held dependent 'value = 1' 'refs = [rehearsal_thing.created.id, rehearsal_thing.absent.id]'
  } | configuration tf-held
  touch "$root/gates/tf-held"
  may_fail apply tf-held --yes --wait=1s
  await compgen -G "$world/tf-held-created.*"
  await shows tf-held '.counts.in_flight == 2'
  crash
  kill_plugins
  rm -r "$root/host" "$root/gates/tf-held"
  serve --takeover-after 1s
  await eval "'$anneal' stack resolve tf-held -o json | jq -e 'length == 2'"
}

record_files() {
  # Like most real types, these have no identity by which the object of a lost create could be found.
  begin_directory files REHEARSAL_IDENTITY=none
  "$anneal" token create reviewer --role operator --expires never >reviewer.token 2>/dev/null
  for history in stored_files stored_sources stored_plans job_runs held_creates incremental_plan; do
    echo "$history" >&2; $history; stop; serve
  done
  stop
  build_future_clock; LD_PRELOAD=$root/future.so serve
  echo stored_reviews >&2; stored_reviews; stop; serve
  say "$root/files"; stop
  rm -r tf-billing tf-watcher tf-reviewed dns.yaml "$root/host"; mkdir "$root/host"
  end_directory files
}

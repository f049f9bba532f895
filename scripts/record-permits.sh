# shellcheck shell=bash disable=SC2154,SC2034
# Part of record-release.sh, which sources this file after record-plans.sh. Records the directory
# `permits`: a cluster with unused permits, actions that are held for lack of a permit, and the other
# rows of feature level 3. tests/e2e/core/tests/it/released/permits.rs finishes the work.

fan_in() { # STACK COUNT: writes a template in which `sink` depends on COUNT stateful resources
  {
    echo resources:
    seq -f '  r%g: { type: OS::Heat::None, stateful: true }' "$2"
    command_resource "$1" sink 1 "depends_on: [$(seq -s, -f r%g "$2")]"
  } | template "$1"
}
edges() { # paged dependency lists, a staged plan, and a deletion that frees more instances than an entry examines
  fan_in wide 2600
  ok apply wide.yaml --yes --wait=300s
  ok destroy wide.yaml --yes --wait=300s
  fan_in paged 510
  ok apply paged.yaml --yes --wait=120s
}

state_edits() { # exclusions, refresh-only plans, and the compatible command line's edits of the state
  local stack=tf-edited object
  tofu() { ok tofu -chdir=$stack "$@"; }
  for name in before forgotten tainted; do thing $stack $name 'value = 1'; done | configuration $stack
  tofu init
  tofu apply -auto-approve -exclude=rehearsal_thing.tainted
  tofu apply -auto-approve
  object=$(echo "$world/$stack-before".*)
  sed -i 's/"value":1/"value":2/' "$object"
  tofu apply -auto-approve -refresh-only
  tofu taint rehearsal_thing.before
  tofu untaint rehearsal_thing.before
  tofu state rm rehearsal_thing.forgotten
  tofu import rehearsal_thing.forgotten "$(basename "$world/$stack-forgotten".*)"
  tofu state mv rehearsal_thing.before rehearsal_thing.after
  sed -i 's/"before"/"after"/; 0,/value = 1/s//value = 2/' $stack/main.tf
  tofu taint rehearsal_thing.tainted
}

workers() { # a Python worker that serves a single namespace and declares a retry policy
  cat >flow.py <<'END'
import anneal

anneal.identify("recorded")
attempts = []

@anneal.step(retry=anneal.RetryPolicy(attempts=7, delay=0.1, max_delay=0.1))
def flaky():
    attempts.append(None)
    if len(attempts) < 7:
        raise anneal.Retry("not yet")
    return len(attempts)

with anneal.flow("retried") as flow:
    result = flaky()
assert flow.wait()[result] == 7
END
  ok namespace set flows --host-access allow
  "$anneal" token create worker --role operator --namespace flows --expires never >worker.token 2>/dev/null
  ANNEAL_NAMESPACE=flows PYTHONPATH=$repository/python/src as worker "$python" -B flow.py 2>>log
}

unpermitted() { # actions that wait for an approval or a new plan
  # Recreating a protected object is held.
  { echo resources:; command_resource protected data 1 'protect: true'; } | template protected
  ok apply protected.yaml --yes --wait=60s
  rm "$world"/protected-data.*
  may_fail stack check protected
  await shows protected '.held == 1'

  # The failed change has replaced the object `old` by `new`, so its rollback holds the way back.
  data_resource() { command_resource undone "$1" "$2" 'replacement_policy: delete_first' | sed "1s/$1/data/"; }
  { echo resources:; data_resource old 1; } | template undone
  ok apply undone.yaml --yes --wait=60s --on-failure rollback
  template undone <<END
resources:
$(data_resource new 2)
  bad: { type: Anneal::Command, depends_on: data, properties: { create: 'exit 7' } }
END
  may_fail up undone -f undone.yaml --no-refresh --wait=60s
  await shows undone '.held == 1 and .status == "failed"'

  # The failed create has used its permit, and left a tainted object.
  thing tf-failed data 'value = 1' 'fault = "fail_after@create"' "while_file = \"$root/gates/tf-failed\"" | configuration tf-failed
  touch "$root/gates/tf-failed"
  may_fail apply tf-failed --yes --wait=60s
  await shows tf-failed '.status == "failed"'
  rm "$root/gates/tf-failed"
}

permitted() { # unused permits of a submission without a plan, and of a drift repair
  apply_version submitted 1
  touch "$root/gates/submitted"
  declare_template submitted 2
  submit submitted
  await compgen -G "$world/submitted-first-2.*"
  pause_and_unblock submitted

  { echo resources:; command_resource repaired data 1 ''; } | template repaired
  ok apply repaired.yaml --yes --wait=60s --drift heal
  ok stack pause repaired
  rm "$world"/repaired-data.*
  may_fail stack check repaired
  await shows repaired '.counts.settled == 0'
}

settings() { # a failing drift check, a stack's UUID, secrets, limits, the default policy and a cluster setting
  template unreadable <<END
resources:
  data: { type: Anneal::Command, properties: { create: 'touch $root/sources/created', read: 'test ! -e $root/sources/outage || exit 7; test -e $root/sources/created' } }
outputs:
  id: { value: { get_param: OS::stack_id } }
END
  ok apply unreadable.yaml --yes --wait=60s
  touch outage
  may_fail stack check unreadable
  await shows unreadable '.unreadable == 1'
  for value in outdated recorded; do
    echo "{\"FIRST\": \"$value-first\", \"SECOND\": \"$value-second\"}" | ok secret set --json --namespace secrets
  done
  template secrets <<END
resources:
  forbidden: { type: OS::Heat::RandomString }
  copy: { type: Anneal::Command, properties: { create: 'echo "\$FIRST \$SECOND" >$root/sources/secrets.txt' } }
END
  ok namespace set limited --max-memory 1GiB --max-cpus 1 --max-processes 100 --max-storage 1MiB
  ok namespace set --default --deny-type OS::Heat::RandomString
  ok cluster settings --heat-drift heal
}

record_permits() {
  begin_directory permits
  for history in edges state_edits workers unpermitted permitted; do echo "$history" >&2; $history; stop; serve; done
  echo settings >&2; settings
  say "$root/permits"; stop
  end_directory permits
}

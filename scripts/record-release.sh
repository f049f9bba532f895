#!/usr/bin/env bash
# Runs a released binary through typical scenarios, then archives its data directories and its stack
# output in tests/released/NAME/directories.tar.xz (see tests/released/README.md). Uses only
# /tmp/anneal-released and three local ports. The archive contains no host-specific data.
#
# Usage: record-release.sh NAME ANNEAL PROVIDER [SCENARIO...]
# PROVIDER is terraform-provider-rehearsal, the test provider. Requires Git, jq and a C compiler.
# To try a change to the scripts, select some of the scenarios: templates, plans, permits, states,
# files and repository.
# PYTHON may name an interpreter that already has the dependencies of the Python package.
set -euo pipefail
[ $# -ge 3 ] && [ -n "$1" ] || { echo 'usage: record-release.sh NAME ANNEAL PROVIDER [SCENARIO...]' >&2; exit 2; }
release=$1 anneal=$(realpath "$2") provider=$(realpath -e "$3")
scenarios=("${@:4}")
[ $# -gt 3 ] || scenarios=(templates plans permits states files repository)
repository=$(realpath "$(dirname "$0")/..")
python=${PYTHON:-$("$repository/scripts/venv.sh" test)}
# shellcheck source=scripts/record-plans.sh
. "$repository/scripts/record-plans.sh"
# shellcheck source=scripts/record-permits.sh
. "$repository/scripts/record-permits.sh"
# shellcheck source=scripts/record-states.sh
. "$repository/scripts/record-states.sh"
# shellcheck source=scripts/record-files.sh
. "$repository/scripts/record-files.sh"
# shellcheck source=scripts/record-repository.sh
. "$repository/scripts/record-repository.sh"
kept=$repository/tests/released/$release
root=/tmp/anneal-released world=/tmp/anneal-released/world
listen=127.0.0.1:17400 second=127.0.0.1:17401
mkdir "$root" # fails if another run owns the directory
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$root"' EXIT
exec 9<"$root"; flock 9 # blocks the compatibility tests, which use the same path
mkdir -p "$kept"
cd "$root"
export ANNEAL_ENDPOINTS=$listen ANNEAL_HOST_DIR=$root/host ANNEAL_LOG=error ANNEAL_BY=recorder

serve() { # FLAGS: retains the Raft log from its first entry
  "$anneal" serve --data-dir "$data" --listen $listen --host-id released-host --engine-heartbeat 300ms --engine-lease 1500ms \
    --log-checkpoint-entries 1000000 --log-keep-entries 1000000 "$@" >>log 2>&1 9<&- &
  member=$!
  until quietly stack list; do kill -0 $member; sleep 0.1; done
}
stop_count=0
stop() { # also saves the current rows, which tests compare with a log replay
  kill -TERM $member; wait $member
  stop_count=$((stop_count + 1))
  cp -r "$data/state" "$stops/$(printf %02d $stop_count)"
}
crash() { kill -KILL $member; wait $member || true; }
quietly() { "$anneal" "$@" >/dev/null 2>&1; }
may_fail() { quietly "$@" || true; }
ok() { "$anneal" "$@" >/dev/null || { echo "anneal $* failed" >&2; exit 1; }; }
template() { { echo 'heat_template_version: 2021-04-16'; cat; } >"$1.yaml"; } # NAME; reads the body from stdin
put() { # STACK FLAGS: applies STACK.yaml and waits for convergence
  local stack=$1; shift
  ok up "$stack" -f "$stack.yaml" --wait=120s "$@"
}
submit() { # STACK FLAGS: like `put`, but returns at the commit. Exit code 4 means that the work goes on.
  local stack=$1; shift
  quietly up "$stack" -f "$stack.yaml" --no-refresh --wait=0 "$@" || [ $? = 4 ]
}
tree() { # COUNT ROOT: prints a tree in which each value references its parent
  echo "resources:"
  echo "  r0: { type: OS::Heat::Value, properties: { value: $2 } }"
  for ((n = 1; n < $1; n++)); do
    echo "  r$n: { type: OS::Heat::Value, properties: { value: { get_attr: [r$((n / 3)), value] } } }"
  done
}

values() { # plain and hidden parameters, many revisions (some pruned), and rollbacks
  template values <<'END'
parameters:
  secret: { type: string, hidden: true }
  n: { type: string, default: '1' }
resources:
  pw: { type: OS::Heat::RandomString, properties: { length: 20 } }
  h: { type: OS::Heat::Value, properties: { value: { get_param: secret } } }
  t: { type: OS::Heat::TestResource, properties: { value: { get_param: n }, update_replace: true } }
  v: { type: OS::Heat::Value, properties: { value: { list_join: ['-', [{ get_attr: [pw, value] }, { get_param: n }]] } } }
  none: { type: OS::Heat::None, depends_on: [v, t] }
outputs:
  v: { value: { get_attr: [v, value] } }
  n: { value: { get_param: n } }
  t: { value: { get_resource: t } }
END
  put values -p secret=opened
  ok --namespace other up values -f values.yaml -p secret=else
  for n in $(seq 2 130); do ok stack patch values -p n=$n; done
  ok stack rollback values --to 100 --yes --wait=60s
  ok stack rollback values --to 130 --yes --wait=60s
  put values -p secret=opened -p n=5
  put values -p secret=opened -p n=5
  may_fail stack patch values -p n=6 --base-revision 1
}

files() { # both replacement orders, a retained resource, and drift
  file() { echo "{ type: Anneal::File, depends_on: d, replacement_policy: $1, properties: { path: $world/d/$2, content: \"$3\", mode: '0640' } }"; }
  template site <<END
resources:
  d: { type: Anneal::Directory, properties: { path: $world/d } }
  first: $(file create_first first one)
  last: $(file delete_first last one)
  kept: { type: Anneal::File, deletion_policy: retain, properties: { path: $world/kept, content: kept } }
  uses: { type: OS::Heat::Value, properties: { value: { get_attr: [first, digest] } } }
END
  put site --observe-interval 1s
  sed -i 's/first one/first two/; s/"one"/"two"/g' site.yaml; put site
  sed -i "s|d/first|d/first2|; s|d/last|d/last2|" site.yaml; put site
  echo edited >"$world/d/first2"; rm "$world/d/last2"
  until [ -e "$world/d/last2" ] && ! grep -q edited "$world/d/first2"; do sleep 0.2; done
  put site --drift report --observe-interval 0
  rm "$world/d/last2"
  may_fail stack check site
  submit site --protect
  may_fail stack delete site
  submit site --protect=false
  ok stack delete site --wait=60s
  rm "$world/kept"
}

failures() { # successful and failed retries, and every failure policy
  template flaky <<END
resources:
  late:
    type: Anneal::Command
    properties: { create: 'test -e $world/ready && touch $world/late', read: 'test -e $world/late', delete: 'rm -f $world/late' }
  after: { type: OS::Heat::None, depends_on: late }
END
  may_fail up flaky -f flaky.yaml --wait=1s
  touch "$world/ready"
  may_fail resource retry flaky late --wait=60s
  put flaky
  sed -i "s|touch $world/late'|exit 7'|; s|world/late|world/later|g" flaky.yaml
  for policy in rollback halt continue; do may_fail up flaky -f flaky.yaml --on-failure $policy --wait=60s; done
  rm flaky.yaml # a deletion refuses a local `delete` command that was never applied
  ok stack delete flaky --wait=60s
  rm "$world/ready"
  template failed <<'END'
resources:
  ok: { type: OS::Heat::None }
  bad: { type: Anneal::Command, properties: { create: 'echo sorry >&2; exit 7' } }
  after: { type: OS::Heat::None, depends_on: bad }
END
  may_fail up failed -f failed.yaml --wait=60s
  template timed <<'END'
resources:
  slow: { type: OS::Heat::Delay, properties: { min_wait: 5 } }
END
  may_fail up timed -f timed.yaml --timeout 1s --wait=20s
  ok stack delete timed --wait=60s
}

large() { # staged submissions that span several log entries
  tree 1300 root | template tree; put tree
  tree 1300 trunk | template tree; put tree
  tree 700 trunk | template tree; put tree
  tree 1200 trunk | template gone; submit gone
  ok stack delete gone --wait=120s
}

interrupted() { # paused, cancelled and superseded updates, and a crash during a rollout
  delays() { echo resources:; for n in 0 1 2; do echo "  r$n: { type: OS::Heat::Delay, properties: { min_wait: $1 } }"; done; echo "  z: { type: OS::Heat::None, depends_on: [r0, r1, r2] }"; }
  delays 1 | template waits; submit waits
  ok stack pause waits --wait=60s
  ok stack resume waits --wait=60s
  delays 2 | template waits; submit waits
  ok stack cancel waits --rollback --wait=60s
  delays 3 | template waits; submit waits
  delays 0 | template waits; put waits
  ok stack delete waits --wait=60s
  template lost <<END
resources:
$(for n in $(seq 8); do echo "  c$n: { type: Anneal::Command, properties: { create: 'sleep 0.7; mktemp $world/c$n.XXXX', read: 'ls $world/c$n.* || exit 1', delete: 'rm -f $world/c$n.*' } }"; done)
  blind: { type: Anneal::Command, properties: { create: 'sleep 2', delete: 'true' } }
END
  submit lost --parallelism 3
  sleep 1; crash; serve
  until "$anneal" stack resources lost -o json | jq -e 'any(.[]; .name == "blind" and (.phase == "on_hold" or .phase == "settled"))' >/dev/null; do sleep 0.2; done
  may_fail resource resolve lost blind --absent
  put lost --parallelism 0
  ok stack delete lost --wait=60s
}

members() { # a second member on another host, which is killed and removed
  "$anneal" serve --data-dir second --listen $second --join $listen --host-id other-host --learner --label disk=fast \
    --engine-heartbeat 300ms --engine-lease 1500ms >>log 2>&1 9<&- &
  local other=$!
  template away <<END
resources:
  f: { type: Anneal::File, placement: { labels: { disk: fast } }, properties: { path: $world/away, content: away } }
END
  put away
  kill -KILL $other; wait $other || true
  until "$anneal" engine forget other-host >/dev/null 2>&1; do sleep 0.3; done
  ok cluster remove $second
  ok stack delete away --wait=60s
  rm -f "$world/away"
}

signals() { # wait conditions, hooks and a scaling policy
  template waiting <<'END'
resources:
  handle: { type: OS::Heat::WaitConditionHandle }
  ready: { type: OS::Heat::WaitCondition, properties: { handle: { get_resource: handle }, timeout: 600 } }
  hooked: { type: OS::Heat::TestResource, depends_on: ready }
END
  echo 'resource_registry: { resources: { hooked: { hooks: pre-create } } }' >hooks.yaml
  submit waiting -e hooks.yaml
  until quietly resource signal waiting handle --data '{"status": "SUCCESS"}'; do sleep 0.2; done
  until quietly resource clear-hook waiting hooked pre-create --wait=60s; do sleep 0.2; done
  ok stack delete waiting --wait=60s
}

groups() { # nested templates and both group types; the stack is not deleted
  template unit <<'END'
resources:
  box: { type: OS::Heat::TestResource }
outputs:
  OS::stack_id: { value: { get_resource: box } }
END
  template pools <<'END'
parameters:
  size: { type: number, default: 3 }
  removed: { type: comma_delimited_list, default: [] }
resources:
  fixed:
    type: OS::Heat::ResourceGroup
    properties:
      count: { get_param: size }
      removal_policies: [{ resource_list: { get_param: removed } }]
      resource_def: { type: unit.yaml }
  elastic:
    type: OS::Heat::AutoScalingGroup
    properties: { min_size: 1, max_size: 5, desired_capacity: 2, resource: { type: OS::Heat::TestResource } }
  more:
    type: OS::Heat::ScalingPolicy
    properties: { auto_scaling_group_id: { get_resource: elastic }, adjustment_type: change_in_capacity, scaling_adjustment: 1 }
outputs:
  size: { value: { get_attr: [elastic, current_size] } }
END
  put pools
  put pools -p size=2 -p removed=1
  ok resource signal pools more
  until [ "$("$anneal" output pools size --raw 2>/dev/null)" = 3 ]; do sleep 0.2; done
}

operations() { # imports, references, renames, marks, snapshots, abandoning, and equal physical ids
  echo found >"$world/found"; echo foreign >"$world/foreign"
  template managed <<END
resources:
  found: { type: Anneal::File, properties: { path: $world/found, content: "found\n" } }
  foreign: { type: Anneal::File, external_id: $world/foreign, properties: { path: $world/foreign } }
  old_name: { type: OS::Heat::RandomString }
END
  put managed --import "found=$world/found"
  ok stack snapshot take managed
  sed -i 's/old_name/new_name/' managed.yaml; echo 'moved: { old_name: new_name }' >>managed.yaml
  put managed
  ok resource mark managed new_name --reason leaked --wait=60s
  ok stack abandon managed --yes --wait=60s
  rm "$world/found" "$world/foreign"
  template row <<'END'
resources:
  row: { type: Anneal::Command, properties: { create: 'echo "{\"id\": \"42\"}"', delete: 'true' } }
END
  put row
  may_fail --namespace other up row -f row.yaml --wait=60s
  ok --namespace other stack delete row --wait=60s
  ok stack delete row --wait=60s
}

administration() { # tokens, and pausing the cluster
  ok token create kept --role viewer
  ok token revoke "$("$anneal" token create revoked --role operator --namespace other 2>/dev/null)"
  ok cluster pause
  ok cluster resume
}

lasting() { # stacks that later releases must read, report identically and resume
  template files <<END
resources:
  d: { type: Anneal::Directory, properties: { path: $world/d } }
$(for n in 0 1 2 3 4; do echo "  f$n: { type: Anneal::File, depends_on: d, properties: { path: $world/d/f$n, content: \"text $n\\n\", mode: '0640' } }"; done)
END
  put files
  delays 1 | template halted; submit halted
  ok stack pause halted --wait=60s
}

busy() { # at the crash, some commands have created their object and others have not
  template busy <<END
resources:
$(for n in $(seq 0 39); do echo "  c$n: { type: Anneal::Command, properties: { create: 'sleep $((n % 2)); mktemp $world/c$n.XXXX; sleep $((1 - n % 2))', read: 'ls $world/c$n.* || exit 1', delete: 'rm -f $world/c$n.*' } }"; done)
END
  submit busy --parallelism 8
  sleep 1
}

say() { # DIRECTORY: records the CLI's output for every stack
  "$anneal" stack list --all-namespaces -o json | jq -r '.[] | .namespace + " " + .name' | while read -r namespace name; do
    ask() { "$anneal" --namespace "$namespace" stack "$@" "$name" -o json; }
    jq -n --arg stack "$namespace/$name" --argjson show "$(ask show)" --rawfile template <("$anneal" --namespace "$namespace" stack show "$name" --template) \
      --slurpfile resources <(ask resources) --argjson events "$(ask events | jq length)" \
      '{($stack): {stack: $show, template: $template, resources: $resources[0], events: $events}}'
  done | jq -s add >"$1/said.json"
}

record_templates() { # the directories `stopped` and `killed`
  rm -rf host "$world"
  mkdir -p "$world" stopped/stops
  data=stopped/data stops=stopped/stops
  for history in values files failures large interrupted members signals groups operations administration lasting; do
    echo "$history" >&2; serve; $history; stop
  done
  serve --capacity 0 # a retry of the stack `failed` would outdate the description
  say stopped; stop
  mkdir killed; cp -r stopped/data killed; data=killed/data
  echo busy >&2; serve
  ok stack pause failed; await shows failed '.counts.in_flight == 0' # likewise
  busy; say killed; crash
  until [ -z "$(pgrep -f "mktemp $world")" ]; do sleep 0.2; done # commands exit with their member
  cp -r host world killed
}

for scenario in "${scenarios[@]}"; do "record_$scenario"; done
rm -f ./*/data/LOCK ./*/data/*/LOG* ./*/data/*/*/LOG*
dirname ./*/said.json | cut -c3- | tar c --sort=name --owner=0 --group=0 --mtime=@0 -T - | xz -9e >"$kept/directories.tar.xz"
ls -l "$kept/directories.tar.xz" >&2

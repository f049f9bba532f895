#!/usr/bin/env bash
# Applies the Terraform configuration in examples/aws to a local AWS mock. The demo
# updates the stack, repairs drift, kills the engine during a server update, and deletes the stack.
# DIRECTORY caches the downloaded provider and the mock between runs.
#
# Usage: demo-aws.sh DIRECTORY-OF-BINARIES DIRECTORY
set -euo pipefail
bin=$(cd "$1" && pwd)
mkdir -p "$2"
kept=$(cd "$2" && pwd)
here=$(cd "$(dirname "$0")" && pwd)
wanted='hashicorp/aws@~> 5.0'
export ANNEAL_HOST_DIR=$kept/host

# Plugin supervisors exit when their directory is removed.
end_providers() { rm -rf "$ANNEAL_HOST_DIR/terraform"; }

if [ -z "${MOTO:-}" ]; then
  MOTO=$("$here/moto.sh" "$kept/moto")
  echo "Searching Terraform's configured locations for the AWS provider. If missing, it is downloaded (150 MB)."
  trap end_providers EXIT
  "$bin/anneal" provider list --provider "$wanted" >/dev/null || {
    cat >&2 <<'TRY'
Failed to load the provider. Install it from a zip file, a binary or a `terraform providers mirror` directory, then retry:
TRY
    echo "    ANNEAL_HOST_DIR='$ANNEAL_HOST_DIR' '$bin/anneal' provider install hashicorp/aws --from PATH" >&2
    exit 1
  }
  end_providers
  trap - EXIT
  export MOTO
  # The rest of the demo needs only loopback, so isolate it in a network namespace if permitted.
  own=(unshare --map-root-user --net --)
  up='ip link set lo up'
  if "${own[@]}" sh -c "$up" 2>/dev/null; then
    exec "${own[@]}" sh -c "$up"' && exec "$@"' sh "$0" "$@"
  fi
fi

work=$(mktemp -d -t anneal-demo-XXXXXX)
member= cloud=

free_port() { python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])'; }
say() { printf '\n\033[1m── %s\033[0m\n' "$*"; }
run() { printf '\033[2m$ anneal %s\033[0m\n' "$*"; "$bin/anneal" "$@"; }
until_true() { # Usage: until_true DESCRIPTION COMMAND... Waits up to 90 s.
  local what=$1 end=$((SECONDS + 90)); shift
  until "$@" >/dev/null 2>&1; do
    if [ "$SECONDS" -ge "$end" ]; then
      echo "demo: timed out after 90 s waiting for $what. Member log:" >&2
      tail -n 30 "$work/member.log" >&2
      exit 1
    fi
    sleep 0.2
  done
}
finish() {
  status=$?
  trap - EXIT INT TERM
  for process in $member $cloud; do
    kill "$process" 2>/dev/null || true
    wait "$process" 2>/dev/null || true
  done
  end_providers
  rm -rf "$work"
  exit $status
}
trap finish EXIT INT TERM

port=$(free_port)
export ANNEAL_ENDPOINTS=127.0.0.1:$(free_port)
# The provider inherits the engine's environment.
unset "${!AWS_@}"
export AWS_ENDPOINT_URL=http://127.0.0.1:$port AWS_ACCESS_KEY_ID=demo AWS_SECRET_ACCESS_KEY=demo
export AWS_EC2_METADATA_DISABLED=true AWS_CONFIG_FILE=/dev/null AWS_SHARED_CREDENTIALS_FILE=/dev/null
export AWS_DEFAULT_REGION=eu-west-1 NO_PROXY=127.0.0.1

"$MOTO" -H 127.0.0.1 -p "$port" >"$work/moto.log" 2>&1 &
cloud=$!
python=$(dirname "$MOTO")/python
# Usage: by_hand show|close|is-open. Reads or modifies the cloud directly, bypassing Anneal.
by_hand() {
  "$python" - "$1" <<'PYTHON'
import sys, boto3
ec2 = boto3.client("ec2")
web = ec2.describe_security_groups(Filters=[{"Name": "group-name", "Values": ["anneal-demo"]}])["SecurityGroups"]
ports = sorted(rule["FromPort"] for group in web for rule in group["IpPermissions"])
if sys.argv[1] == "close":
    ec2.revoke_security_group_ingress(GroupId=web[0]["GroupId"], IpPermissions=web[0]["IpPermissions"])
    print("    ports open: none")
elif sys.argv[1] == "is-open":
    sys.exit(ports != [80, 443])
else:
    servers = [server for one in ec2.describe_instances()["Reservations"] for server in one["Instances"]]
    servers = [server for server in servers if server["State"]["Name"] != "terminated"]
    print("    buckets:   ", ", ".join(one["Name"] for one in boto3.client("s3").list_buckets()["Buckets"]) or "none")
    print("    servers:   ", ", ".join(f'{one["InstanceId"]} ({one["InstanceType"]}, {one["State"]["Name"]})' for one in servers) or "none")
    print("    ports open:", ", ".join(map(str, ports)) or "none")
PYTHON
}

start_member() {
  "$bin/anneal" serve --data-dir "$work/data" --listen "$ANNEAL_ENDPOINTS" >>"$work/member.log" 2>&1 &
  member=$!
  until_true "the member to start" "$bin/anneal" cluster status
}
has_begun() { "$bin/anneal" resource show aws aws_instance.server -o json | grep -q '"phase": *"in_flight"'; }
has_converged() { "$bin/anneal" stack show aws -o json | grep -q '"status": *"converged"'; }

mkdir "$work/aws"
cp "$here"/../examples/aws/*.tf "$work/aws/"
cd "$work/aws"
until_true "the AWS mock to start" "$python" -c "import socket; socket.create_connection(('127.0.0.1', $port))"

say "Start a single-member cluster, with an AWS mock at $AWS_ENDPOINT_URL"
start_member
echo "pid $member"

say "Create a bucket, a network, a security group and a server from a directory of .tf files"
run apply -auto-approve --drift heal --observe-interval 2s
by_hand show

say "Plan again: no changes are needed"
run plan -detailed-exitcode

say "Open port 443: only the security group is updated"
echo 'ports = [80, 443]' >terraform.tfvars
run apply -auto-approve
by_hand show

say "Close all ports outside Anneal: the drift is detected and repaired"
by_hand close
until_true "the security group to be repaired" by_hand is-open
"$bin/anneal" stack events aws | grep -iE 'drift|differ|heal|repair' | tail -n 3 || true
by_hand show

say "Resize the server, and kill the engine (kill -9) during the update"
echo 'size = "t3.large"' >>terraform.tfvars
# Exit code 4 means that the command stopped waiting. The cluster continues the change.
run apply -auto-approve --wait=1ms || [ $? = 4 ]
until_true "the update to start" has_begun
kill -9 "$member"; wait "$member" 2>/dev/null || true
echo "    killed pid $member; the provider plugin keeps running"

say "Restart the engine: it collects the provider's result and finishes the update"
start_member
until_true "the stack to converge" has_converged
run stack show aws
by_hand show

say "Delete the stack"
run destroy -auto-approve
by_hand show

"""The real AWS provider and Anneal's S3 backend exchange the cluster's tokens for sessions in two moto accounts."""

import json
import os
import subprocess
import threading
from pathlib import Path

from secure_cluster import PHASES, SecureCluster, Team, subject
from services import Moto
from web_identity import REGION, USER, Aws, Request, Session, role_arn
from wrappers.lab import COMMAND_SECONDS, CheckFailed, expect, expect_text

ACCOUNTS = {"web": "111111111111", "shop": "222222222222"}
MOTO_DEFAULT_ACCOUNT = "123456789012"
STACK = "parameters"
# Without background checks, each recorded request belongs to the last command.
NO_CHECKS = "--observe-interval=0"
DRIFT_DETECTED = 6


def start_aws(cluster: SecureCluster) -> Aws:
    cluster.issuer("enable", cluster.member_url())
    moto = Moto(str(cluster.programs.moto))
    cluster.cleanup.callback(moto.stop)
    moto.start()
    aws = cluster.cleanup.enter_context(Aws(moto, cluster.member_url(), cluster.ca))
    threading.Thread(target=aws.serve_forever, daemon=True).start()
    cluster.cleanup.callback(aws.shutdown)
    for namespace, account in ACCOUNTS.items():
        aws.trust |= {role_arn(account, phase): subject(namespace, "*", phase) for phase in PHASES}
    return aws


def set_rule(team: Team, aws: Aws, account: str) -> None:
    roles = [f"--{phase}-role={role_arn(account, phase)}" for phase in PHASES]
    team.set_rule("aws", *roles, *(f"--env={name}={value}" for name, value in aws.variables().items()))


def add_team(cluster: SecureCluster, aws: Aws, namespace: str) -> Team:
    team = Team(cluster, namespace, "--allow-provider=hashicorp/aws", "--allow-type=Anneal::Http")
    set_rule(team, aws, ACCOUNTS[namespace])
    return team


def sessions(team: Team, stack: str, *phases: str) -> set[Session]:
    return {Session(role_arn(ACCOUNTS[team.namespace], it), subject(team.namespace, stack, it)) for it in phases}


def writers(requests: list[Request]) -> set[Session]:
    return {it.session for it in requests if it.is_write}


def expect_phases(aws: Aws, team: Team, step: str, *phases: str) -> None:
    """Asserts that exactly `phases` have used AWS since the last step, and that only `apply` has written."""
    requests = aws.take_requests()
    step = f"{step} in {team.namespace}"
    expect([*aws.refusals, *aws.refused_hosts], [], f"{step}: the refused requests")
    expect({it.session for it in requests}, sessions(team, STACK, *phases), f"{step}: the callers")
    expect(writers(requests), sessions(team, STACK, "apply") if "apply" in phases else set(), f"{step}: the writers")


def parameters(aws: Aws) -> dict[str, str]:
    """Returns the value of the parameter in each account that has it."""
    return {
        account: it["Value"]
        for account in (*ACCOUNTS.values(), MOTO_DEFAULT_ACCOUNT)
        for it in aws.client(account, "ssm").get_parameters(Names=["/release"])["Parameters"]
    }


def role_for_each_phase_in_two_accounts(cluster: SecureCluster) -> None:
    aws = start_aws(cluster)
    web, shop = (add_team(cluster, aws, namespace) for namespace in ACCOUNTS)
    applied: dict[str, str] = {}
    for team in (web, shop):
        account = ACCOUNTS[team.namespace]
        team.add(STACK)
        team.run("plan", STACK, "--detailed-exitcode", code=2)
        expect_phases(aws, team, "plan", "plan")
        team.run("apply", STACK, "--yes", NO_CHECKS)
        expect_phases(aws, team, "apply", "apply")
        applied[account] = f"first in {account}"
        expect(parameters(aws), applied, "the parameters")

    # Both stacks have equal provider settings, but must not share a plugin or a session.
    aws.client(ACCOUNTS["shop"], "ssm").put_parameter(Name="/release", Value="by hand", Type="String", Overwrite=True)
    for team, code in ((web, 0), (shop, DRIFT_DETECTED)):
        team.run("stack", "check", STACK, "--wait", "--detailed-exitcode", code=code)
        expect_phases(aws, team, "check", "check")

    web.run("stack", "delete", STACK, "--wait")
    expect_phases(aws, web, "deletion", "apply")
    expect(parameters(aws), {ACCOUNTS["shop"]: "by hand"}, "the parameters after the deletion")

    set_rule(shop, aws, ACCOUNTS["web"])
    refusal = f"{role_arn(ACCOUNTS['web'], 'plan')} does not trust {subject('shop', STACK, 'plan')}"
    expect_text(shop.run("plan", STACK, code=1), "AccessDenied")
    expect(set(aws.refusals), {refusal}, "the refusals for a role of the other account")
    expect(aws.take_requests(), [], "the requests after the refusal")


def add_backend(team: Team, aws: Aws) -> Path:
    """Adds the stack `network`, with a backend in the team's account."""
    bucket = f"{team.namespace}-states"
    aws.client(ACCOUNTS[team.namespace], "s3").create_bucket(Bucket=bucket)
    settings = {"bucket": bucket, "key": "network", "region": REGION, "use_path_style": True, "use_lockfile": True}
    checkout = team.add("network")
    (checkout / "backend.tf.json").write_text(json.dumps({"terraform": {"backend": {"s3": settings}}}))
    return checkout


def tofu(checkout: Path, env: dict[str, str], *arguments: str) -> None:
    command = ["tofu", *arguments, "-no-color"]
    done = subprocess.run(
        command, cwd=checkout, env=os.environ | env, capture_output=True, text=True, timeout=COMMAND_SECONDS
    )
    if done.returncode != 0:
        raise CheckFailed(f"{' '.join(command)}: exit code {done.returncode}\n{done.stdout}{done.stderr}")


def publishes_state_with_the_token(cluster: SecureCluster) -> None:
    """`web` imports OpenTofu's state with a user's credentials. `shop` starts empty, and never has any."""
    aws = start_aws(cluster)
    for namespace, account in ACCOUNTS.items():
        team = add_team(cluster, aws, namespace)
        checkout = add_backend(team, aws)
        user = aws.user(account)
        tofu(checkout, user, "init")
        # Without credentials, a request of the client would reach the proxy, and be refused there.
        anonymous = aws.variables()
        first_apply = ("apply", "network", "--yes", "--publish-state", NO_CHECKS)
        if namespace == "web":
            tofu(checkout, user, "apply", "-auto-approve")
            aws.take_requests()
            team.run(*first_apply, "--import-state", env=user)
        else:
            aws.take_requests()
            team.run(*first_apply, "--start-empty", env=anonymous)
        requests = aws.take_requests()
        expect(any(it.session.subject == USER for it in requests), namespace == "web", "whether the user has read")
        expect(writers(requests), sessions(team, "network", "apply"), "the writers of the first state")

        team.run("plan", "network", "-var=cidr=10.2.0.0/16", env=anonymous)
        requests = aws.take_requests()
        expect({it.session for it in requests}, sessions(team, "network", "plan"), "the callers of a plan")
        expect(writers(requests), set(), "the writers of a plan")

        team.run("apply", "network", "--yes", "-var=cidr=10.2.0.0/16", env=anonymous)
        expect(writers(aws.take_requests()), sessions(team, "network", "apply"), "the writers of the second state")
        tofu(checkout, user, "plan", "-detailed-exitcode", "-var=cidr=10.2.0.0/16")
        expect([*aws.refusals, *aws.refused_hosts], [], "the refused requests")


SCENARIOS = [role_for_each_phase_in_two_accounts, publishes_state_with_the_token]

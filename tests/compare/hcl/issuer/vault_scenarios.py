"""A real Vault verifies the cluster's tokens by discovery. Its audit log shows who made each request."""

from concurrent.futures import ThreadPoolExecutor

from issuer_urls import start_load_balancer, start_static_server
from secure_cluster import PHASES, SecureCluster, Team, subject
from vault import Vault
from vault_logins import Activity, VaultLogins
from wrappers.lab import expect, expect_text, wait_until

DEFAULT_LIFETIME_SECONDS = 900
SHORT_LIFETIME_SECONDS = 10
# Without background checks, each request in the audit log belongs to the last command.
NO_CHECKS = "--observe-interval=0"
DRIFT_DETECTED = 6
STEPS = 5


def start_vault(cluster: SecureCluster, issuer: str, lifetime_seconds: int = DEFAULT_LIFETIME_SECONDS) -> VaultLogins:
    logins = VaultLogins(Vault(cluster.directory / "vault", cluster.cleanup), issuer, cluster.ca)
    logins.add_roles("web", lifetime_seconds)
    logins.set_value("web/owner", "alice")
    return logins


def add_team(cluster: SecureCluster, vault: VaultLogins, namespace: str) -> Team:
    """Every team's rule names the roles of `web`."""
    providers = [f"--allow-provider=hashicorp/{name}" for name in ("vault", "time", "external")]
    team = Team(cluster, namespace, *providers)
    roles = [f"--{phase}-role=web-{phase}" for phase in PHASES]
    # A child token would lack the claims by which the audit log identifies the caller.
    variables = (f"--env=VAULT_ADDR={vault.server.url}", "--env=TERRAFORM_VAULT_SKIP_CHILD_TOKEN=true")
    team.set_rule("vault", *roles, *variables)
    return team


def add_app(team: Team) -> None:
    team.add("network")
    team.add("app", "vault.tf")
    team.run("apply", "network", "--yes", NO_CHECKS)


def identities(stack: str, *phases: str) -> set[tuple[str, str]]:
    return {(f"web-{phase}", subject("web", stack, phase)) for phase in phases}


def expect_phases(vault: VaultLogins, step: str, *phases: str, stack: str = "app") -> Activity:
    """Asserts that exactly `phases` have used Vault since the last step, and that only `apply` has written."""
    activity = vault.take_activity()
    expect(activity.refusals(), [], f"{step}: the refused requests")
    expect({(it.role, it.claims["sub"]) for it in activity.logins}, identities(stack, *phases), f"{step}: the logins")
    expect(activity.readers() | activity.writers(), identities(stack, *phases), f"{step}: the callers")
    writers = identities(stack, "apply") if "apply" in phases else set()
    expect(activity.writers(), writers, f"{step}: the writers")
    return activity


def expect_requester(activity: Activity, name: str) -> None:
    for access in activity.accesses:
        expect_text(access.requested_by, name)


def life_of_a_stack(cluster: SecureCluster) -> None:
    cluster.issuer("enable", cluster.member_url())
    vault = start_vault(cluster, cluster.member_url())
    web = add_team(cluster, vault, "web")
    add_app(web)

    web.run("plan", "app", "--detailed-exitcode", code=2)
    expect_requester(expect_phases(vault, "plan", "plan"), "web-operator")
    web.run("apply", "app", "--yes", NO_CHECKS)
    expect_requester(expect_phases(vault, "apply", "apply"), "web-operator")
    expect(vault.value("web/app"), "alice in 10.1.0.0/16", "the applied secret")

    web.run("stack", "check", "app", "--wait", "--detailed-exitcode")
    expect_phases(vault, "check", "check")

    [reader] = web.query("plan", "network", "-var=cidr=10.2.0.0/16", "--downstream")["readers"]
    expect(reader["status"], "changed", "the reader's plan")
    expect_phases(vault, "plan of a reader", "plan")

    web.run("apply", "network", "-var=cidr=10.2.0.0/16", "--yes")
    # The remaining commands cannot use the checkout.
    (web.directory / "app").rename(cluster.directory / "removed")
    web.run("apply", "--stored", "--stack=app", "--yes")
    expect_phases(vault, "stored apply", "apply")
    expect(vault.value("web/app"), "alice in 10.2.0.0/16", "the secret after the stored apply")

    web.run("stack", "delete", "app", "--wait")
    expect_phases(vault, "deletion", "apply")
    expect(vault.value("web/app"), None, "the deleted secret")
    expect(web.query("secret", "list"), [], "the stored secrets")


def only_a_healing_stack_repairs_drift(cluster: SecureCluster) -> None:
    cluster.issuer("enable", cluster.member_url())
    vault = start_vault(cluster, cluster.member_url())
    web = add_team(cluster, vault, "web")
    add_app(web)
    web.run("apply", "app", "--yes", NO_CHECKS)
    applied = vault.value("web/app")
    vault.take_activity()

    vault.set_value("web/app", "changed by hand")
    web.run("stack", "check", "app", "--wait", "--detailed-exitcode", code=DRIFT_DETECTED)
    expect_phases(vault, "check that reports", "check")
    expect(vault.value("web/app"), "changed by hand", "the secret of a stack that does not heal")

    web.run("apply", "app", "--yes", "--drift=heal", "--observe-interval=3s")
    expect(vault.value("web/app"), applied, "the secret after the next apply")
    vault.take_activity()
    # No command runs from here on.
    for _ in range(2):
        wait_until(lambda: identities("app", "check") <= vault.take_activity().readers(), "a background check")
    vault.set_value("web/app", "changed again")
    wait_until(lambda: vault.value("web/app") == applied, "the repair")
    # Vault stores a secret before it logs the response.
    wait_until(lambda: all(it["status"] == "converged" for it in web.query("stack", "list")), "the end of the repair")
    activity = vault.take_activity()
    expect(activity.refusals(), [], "the refused requests")
    expect(activity.writers(), identities("app", "apply"), "the writers of the repair")
    expect(activity.readers() - identities("app", "apply"), identities("app", "check"), "the other readers")


def plans_and_other_namespaces_are_refused(cluster: SecureCluster) -> None:
    cluster.issuer("enable", cluster.member_url())
    vault = start_vault(cluster, cluster.member_url())
    web = add_team(cluster, vault, "web")
    web.add("intruder")
    web.run("plan", "intruder")
    activity = vault.take_activity()
    accepted = {it.role: not it.error for it in activity.logins}
    expect(accepted, {"web-plan": True, "web-apply": False, "web-check": False}, "the logins of a plan")
    expect({(it.role, it.is_write, it.is_denied) for it in activity.accesses}, {("web-plan", True, True)}, "its writes")
    expect(vault.value("web/owner"), "alice", "the secret")

    # This team has the same rule, configuration and stack name as `web` in the other scenarios.
    shop = add_team(cluster, vault, "shop")
    add_app(shop)
    expect_text(shop.run("apply", "app", "--yes", code=1), 'claim "sub" does not match')
    activity = vault.take_activity()
    logins = {(it.claims["sub"], bool(it.error)) for it in activity.logins}
    expect(logins, {(subject("shop", "app", "apply"), True)}, "the logins of another namespace")
    expect(activity.accesses, [], "its requests")


def exported_files_and_rotation(cluster: SecureCluster) -> None:
    """Vault never contacts a member, and knows only the keys that were exported."""
    public = cluster.directory / "public"
    # A bucket often holds the files below a path.
    issuer = f"{start_static_server(cluster, public)}/anneal"
    export = ("cluster", "issuer", "export", str(public / "anneal"))
    cluster.issuer("enable", issuer)
    cluster.members.run(*export)
    vault = start_vault(cluster, issuer)
    web = add_team(cluster, vault, "web")
    add_app(web)
    web.run("apply", "app", "--yes", NO_CHECKS)
    expect_phases(vault, "apply", "apply")

    def expect_plan_with(key: str, step: str) -> None:
        web.run("plan", "app", "--detailed-exitcode")
        expect({it.key_id for it in expect_phases(vault, step, "plan").logins}, {key}, f"{step}: the keys")

    first = cluster.active_key()
    cluster.issuer("rotate")
    expect_plan_with(first, "plan before the export")
    cluster.members.run(*export)
    cluster.issuer("activate")
    expect(cluster.active_key() == first, False, "whether the first key still signs")
    expect_plan_with(cluster.active_key(), "plan after the activation")

    cluster.issuer("rotate")
    cluster.issuer("activate")
    expect_text(web.run("plan", "app", code=1), "error verifying token signature")
    vault.take_activity()
    cluster.members.run(*export)
    expect_plan_with(cluster.active_key(), "plan after the late export")


def long_apply_survives_rotation_and_host_loss(cluster: SecureCluster) -> None:
    issuer = start_load_balancer(cluster)
    cluster.issuer("enable", issuer, f"--token-lifetime={SHORT_LIFETIME_SECONDS}s")
    vault = start_vault(cluster, issuer, SHORT_LIFETIME_SECONDS)
    web = add_team(cluster, vault, "web")
    web.add("steps", "vault.tf")
    # The long apply only updates secrets, because a lost create would be put on hold with any credentials.
    web.run("apply", "steps", "--yes", NO_CHECKS, "-var=release=first", "-var=pause=0s")
    vault.take_activity()
    old_key = cluster.active_key()

    variables = ("-var=release=second", f"-var=pause={SHORT_LIFETIME_SECONDS + 2}s")
    pool = ThreadPoolExecutor()
    # After a failure, the apply ends only when the members are stopped.
    cluster.cleanup.callback(pool.shutdown, wait=False)
    apply = pool.submit(web.run, "apply", "steps", "--yes", *variables)

    def wait_for_step(number: int) -> None:
        wait_until(lambda: apply.done() or vault.value(f"web/step-{number}") == "second", f"step {number}")
        if apply.done():
            apply.result()

    wait_for_step(1)
    cluster.issuer("rotate")
    wait_for_step(2)
    cluster.issuer("activate")
    wait_for_step(3)
    cluster.members.lose(cluster.members.executing_host())
    expect(vault.value(f"web/step-{STEPS}"), "first", "the last secret when the host was lost")
    apply.result()

    expect([vault.value(f"web/step-{it + 1}") for it in range(STEPS)], ["second"] * STEPS, "the secrets")
    activity = expect_phases(vault, "long apply", "apply", stack="steps")
    expect_requester(activity, "web-operator")
    keys = {it.claims["jti"]: it.key_id for it in activity.logins}
    tokens = {it.path: it.token_id for it in activity.accesses if it.is_write and it.path.startswith("secret/data/")}
    expect(len(set(tokens.values())), STEPS, "the number of tokens that wrote")
    expect(keys[tokens["secret/data/web/step-1"]], old_key, "the key of the first write")
    expect(keys[tokens[f"secret/data/web/step-{STEPS}"]], cluster.active_key(), "the key of the last write")
    expect(cluster.active_key() == old_key, False, "whether the old key still signs")
    web.run("plan", "steps", "--detailed-exitcode", *variables)


SCENARIOS = [
    life_of_a_stack,
    only_a_healing_stack_repairs_drift,
    plans_and_other_namespaces_are_refused,
    exported_files_and_rotation,
    long_apply_survives_rotation_and_host_loss,
]

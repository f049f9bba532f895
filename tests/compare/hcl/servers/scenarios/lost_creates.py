"""A host is lost for good after its creates have reached the server, and before any reply.

OpenTofu has no hosts to lose, so its undisturbed apply is the result that Anneal must reach.
"""

import contextlib
import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from azure import OTHER_ID, SUBSCRIPTION, Azure, Reply
from kubernetes import Namespace
from kubernetes_rows import every_row
from lost_replies import LostReplies, start_proxy
from member import STACK
from pipeline.members import Members
from trial import Trial
from wrappers.lab import expect, wait_until

OPT_IN = "--replace-lost-creates"
# All creates must be in flight at once.
PARALLELISM = "-parallelism=64"


def prepare(trial: Trial) -> tuple[Namespace, LostReplies]:
    namespace = trial.start_kubernetes()
    # The names contain that of the namespace, which differs between the tools.
    del trial.readers["Kubernetes"]
    cluster = namespace.cluster
    trial.cleanup.enter_context(cluster.deletion_controllers(trial.directory / "controllers"))
    cluster.request(f"{namespace.path}/serviceaccounts", "POST", {"metadata": {"name": "default"}})
    replies = LostReplies()
    trial.variables["host"] = start_proxy(cluster, replies, trial.cleanup)
    trial.write("provider.tf", 'provider "kubernetes" {\n  host = var.host\n}\n')
    return namespace, replies


@contextlib.contextmanager
def apply_loses_host(
    trial: Trial, members: Members, replies: LostReplies, creates: int, *options: str, fails: bool
) -> Iterator[None]:
    """Enters the block once an apply waits for `creates` replies. Then loses the host, and lets the apply end."""
    arguments = ("apply", trial.confirmation, PARALLELISM, *options)
    with ThreadPoolExecutor() as pool:
        apply = pool.submit(trial.run, *arguments, codes=(trial.failure if fails else 0,))
        try:
            wait_until(lambda: apply.done() or len(replies.paths) >= creates, f"{creates} creates")
            if apply.done():
                apply.result()
            expect(len(replies.paths), creates, "the number of creates in flight")
            yield
            members.lose(members.executing_host())
        finally:
            replies.release()
        apply.result()


def held(members: Members) -> list[str]:
    return sorted(it["resource"] for it in members.query("stack", "resolve", STACK))


def replace_every_row(trial: Trial, is_unattended: bool) -> None:
    namespace, replies = prepare(trial)
    objects = every_row(namespace.name)
    trial.write("rows.tf", "".join(it.text() for it in objects))

    def uids() -> dict[str, str]:
        """Also checks that each row has the API version and the kind of its object."""
        found = {it.name: namespace.cluster.uids(it.api_version, it.kind).get(it.name) for it in objects}
        return {name: uid for name, uid in found.items() if uid}

    unfinished: dict[str, str] = {}
    if trial.member:
        members = trial.start_hosts()
        options = (OPT_IN,) if is_unattended else ()
        with apply_loses_host(trial, members, replies, len(objects), *options, fails=not is_unattended):
            unfinished = uids()
        expect(len(unfinished), len(objects), "the number of unfinished objects")
        expect(held(members), [], "the held resources")
        if not is_unattended:
            expect(uids(), unfinished, "the objects before the next apply")
    replies.release()
    if not (trial.member and is_unattended):
        trial.run("apply", trial.confirmation, PARALLELISM)
    finished = uids()
    expect(sorted(finished), sorted(it.name for it in objects), "the objects")
    expect([name for name, uid in unfinished.items() if finished[name] == uid], [], "the adopted objects")
    trial.plan(has_changes=False)
    trial.run("destroy", trial.confirmation, PARALLELISM)
    wait_until(lambda: not uids(), "the objects to disappear")


def next_apply_replaces_every_row(trial: Trial) -> None:
    replace_every_row(trial, is_unattended=False)


def every_row_finishes_unattended(trial: Trial) -> None:
    replace_every_row(trial, is_unattended=True)


def hold_unproven_creates(trial: Trial, *options: str) -> None:
    """With OpenTofu, the namesake simply fails the apply, so there is nothing to compare."""
    if not trial.member:
        return
    namespace, replies = prepare(trial)
    trial.add("unproven.tf")
    existing = {"metadata": {"name": "existing"}, "data": {"owner": "someone else"}}
    namespace.cluster.request(f"{namespace.path}/configmaps", "POST", existing)
    expected = [
        "kubernetes_config_map_v1.generated",
        "kubernetes_config_map_v1.namesake",
        "kubernetes_config_map_v1.unreadable",
        "kubernetes_config_map_v1_data.patch",
        "kubernetes_default_service_account_v1.patch",
        "kubernetes_labels.patch",
        "kubernetes_service_account_v1.unreadable",
    ]

    def objects() -> list[object]:
        return [
            namespace.cluster.request(f"{namespace.path}/{it}")["items"] for it in ("configmaps", "serviceaccounts")
        ]

    members = trial.start_hosts()
    with apply_loses_host(trial, members, replies, len(expected), *options, fails=True):
        before = objects()
    expect(held(members), expected, "the held resources")
    trial.run("apply", trial.confirmation, codes=(1, trial.failure))
    expect(objects(), before, "the objects, with their UIDs and versions")


def unproven_creates_are_held(trial: Trial) -> None:
    hold_unproven_creates(trial)


def unproven_creates_are_held_despite_opt_in(trial: Trial) -> None:
    hold_unproven_creates(trial, OPT_IN)


def next_apply_replaces_azure_groups(trial: Trial) -> None:
    """Azure is a mock. One subscription comes from a setting, and the other from the environment."""
    azure = Azure(trial.directory, trial.cleanup)
    replies = LostReplies()
    writes: list[tuple[str, str]] = []

    def answer(method: str, path: str, body: bytes) -> Reply:
        reply = azure.store(method, path, body)
        if method != "GET":
            writes.append((method, path))
            replies.withhold(path)
        return reply

    azure.answer = answer
    trial.env.update(SSL_CERT_FILE=str(azure.certificate), ARM_SUBSCRIPTION_ID=SUBSCRIPTION)
    settings = "\n".join(f"{name} = {json.dumps(value)}" for name, value in azure.settings().items())
    for name, subscription in {"inherited": None, "explicit": OTHER_ID}.items():
        provider = f'alias = "{name}"\nsubscription_id = {json.dumps(subscription)}\nfeatures {{}}\n{settings}'
        group = f'provider = azurerm.{name}\nname = "{name}"\nlocation = "westeurope"'
        text = f'provider "azurerm" {{\n{provider}\n}}\nresource "azurerm_resource_group" "{name}" {{\n{group}\n}}\n'
        trial.write(f"{name}.tf", text)
    trial.readers["Azure"] = lambda: dict(azure.objects)
    if trial.member:
        members = trial.start_hosts(azure.certificate)
        with apply_loses_host(trial, members, replies, 2, fails=True):
            pass
        expect(held(members), [], "the held resources")
    replies.release()
    trial.apply()
    expected = ["PUT", "DELETE", "PUT"] if trial.member else ["PUT"]
    for group in (f"{SUBSCRIPTION}/resourceGroups/inherited", f"{OTHER_ID}/resourceGroups/explicit"):
        methods = [method for method, path in writes if path == f"/subscriptions/{group}"]
        expect(methods, expected, f"the writes to {group}")


SCENARIOS = [
    next_apply_replaces_every_row,
    every_row_finishes_unattended,
    unproven_creates_are_held,
    unproven_creates_are_held_despite_opt_in,
    next_apply_replaces_azure_groups,
]

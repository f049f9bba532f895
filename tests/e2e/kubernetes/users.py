"""The scenario for `namespaceUsers`: turns the option on for a release with stacks, uses it, and turns it off."""

import contextlib
import json
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

from container import IDENTITY_DIRECTORY, IDENTITY_LABEL
from release import CHART, HELM, KUBECTL, Release, guide
from support import eventually, refused, run

# The users that the guide gives to the namespace `web`.
USER = 61001
PLAN_USER = 61002
# CHOWN, DAC_OVERRIDE, FOWNER, KILL, SETGID and SETUID, as /proc shows them.
CAPABILITIES = "00000000000000eb"
WEB = ("--namespace", "web")

PRIVATE_FILES = (
    "/etc/anneal/tls/tls.key",
    "/etc/anneal/encryption/encryption.key",
    f"{IDENTITY_DIRECTORY}/token",
    "/var/lib/anneal/member/LOCK",
    "/proc/1/environ",
)
ISOLATION_SCRIPT = f"""
set -eux
denied() {{ "$@" 2>&1 >/dev/null | grep -q 'Permission denied'; }}
test "$(id -u) $(id -G)" = "{USER} {USER}"
grep -q 'CapPrm:.0*$' /proc/self/status
for file in {" ".join(PRIVATE_FILES)} /proc/$PPID/environ; do denied cat $file; done
test -z "$(printenv MEMBER_SECRET)"
denied ls /var/lib/anneal/member
denied touch /var/lib/anneal/.terraformrc
test -k /tmp
/image/anneal --version
test "$(cat ~/passed.txt) $PASSED" = "file variable"
mkdir ~/cache && touch ~/cache/file $TMPDIR/file
cp generated copied
"""


def provision(command: str) -> None:
    """Writes the configuration `app`, whose only resource is replaced in order to run `command`."""
    resource = {"triggers_replace": command, "provisioner": {"local-exec": {"command": command}}}
    configuration = {"resource": {"terraform_data": {"run": resource}}}
    Path("app").mkdir(exist_ok=True)
    Path("app/main.tf.json").write_text(json.dumps(configuration))


def write_command(name: str, create: str, timeout_seconds: int) -> str:
    properties = {"create": create, "timeout_seconds": timeout_seconds}
    resources = {name: {"type": "Anneal::Command", "properties": properties}}
    Path(f"{name}.yaml").write_text(json.dumps({"heat_template_version": "2021-04-16", "resources": resources}))
    return f"{name}.yaml"


def process_status(pid: int) -> dict[str, str]:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return {name: value.strip() for name, _, value in (line.partition(":") for line in lines)}


def find_process(*command: str) -> int | None:
    """Searches the processes of all pods."""
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if file.read_bytes().split(b"\0")[:-1] == [word.encode() for word in command]:
                return int(file.parent.name)
    return None


def owners(volumes: list[Path], pattern: str) -> set[int]:
    return {path.lstat().st_uid for volume in volumes for path in volume.glob(f"host/{pattern}")}


def run_is_isolated(volumes: list[Path]) -> None:
    provision(ISOLATION_SCRIPT)
    Path("passed.txt").write_text("file")
    os.environ["PASSED"] = "variable"
    credentials = ("--pass-env", "PASSED", "--pass-file", "~/passed.txt")
    run("anneal", "plan", "app", *WEB, *credentials)
    assert PLAN_USER in owners(volumes, "configurations/*/web/**/main.tf.json")
    run("anneal", "apply", "app", "--yes", *WEB, *credentials)
    assert USER in owners(volumes, "configurations/**/copied")
    eventually("the run's home is removed", lambda: not owners(volumes, "runs/*/*/*"))


@contextlib.contextmanager
def hanging_command(name: str, timeout_seconds: int) -> Iterator[int]:
    """Yields the id of a command's child process, and then expects the member to stop that process."""
    create = f"test -e {name} || {{ touch {name}; sleep 7400 & wait; }}"
    command = ["anneal", "apply", write_command(name, create, timeout_seconds), "--yes", *WEB]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as apply:
        try:
            yield eventually("the command runs", lambda: find_process("sleep", "7400"))
            eventually(f"the command {name} has stopped", lambda: not find_process("sleep", "7400"))
        finally:
            apply.kill()
    run("anneal", "stack", "delete", name, *WEB)


def timeout_stops_a_command() -> None:
    with hanging_command("slow", timeout_seconds=5) as pid:
        assert process_status(pid)["Uid"].startswith(str(USER))


def orphan_is_stopped() -> None:
    """The member finds an orphan by its environment, and has no CAP_SYS_PTRACE with which to read that."""
    with hanging_command("orphan", timeout_seconds=600) as pid:
        # The first ancestor that runs as root is the command's guard.
        while process_status(pid)["Uid"].startswith(str(USER)):
            pid = int(process_status(pid)["PPid"])
        os.kill(pid, signal.SIGKILL)


def directory_follows_its_user(volumes: list[Path]) -> None:
    run("anneal", "namespace", "set", "web", "--user", "61003")
    provision("cat copied && touch moved")
    run("anneal", "apply", "app", "--yes", "--cluster-credentials", *WEB)
    assert 61003 in owners(volumes, "configurations/**/moved")


def destroy_removes_the_files(volumes: list[Path]) -> None:
    run("anneal", "destroy", "app", "--yes", *WEB)
    eventually("the stack's files are removed", lambda: not owners(volumes, "configurations/**/copied"))


def turn_on(release: Release, volumes: list[Path]) -> None:
    label, upgrade, *rest = guide("Give namespaces their own Unix users")
    # Some drivers create such volumes.
    for volume in volumes:
        volume.chmod(0o2777)
    identity = IDENTITY_LABEL.replace(".", r"\.")
    release.follow([label, f"{upgrade} --set-string 'podLabels.{identity}=true,env.MEMBER_SECRET=hush'", *rest])
    release.until_healthy()
    for pod in release.kubelet.pods.values():
        container = pod.container
        status = process_status(container.pid)
        assert (status["CapEff"], status["CapBnd"], status["NoNewPrivs"]) == (CAPABILITIES, CAPABILITIES, "1"), status
        # The simulation cannot apply these settings.
        assert container.spec["securityContext"]["allowPrivilegeEscalation"] is False
        assert container.security["seccompProfile"] == {"type": "RuntimeDefault"}
        assert container.execute("find", ".", "-user", "7400") == ""
        container.execute("cat", *PRIVATE_FILES)


def group_of_the_keys_is_refused() -> None:
    run("anneal", "namespace", "set", "keys", "--user", "61004:7400")
    template = write_command("keys", "true", 600)
    refused("must not share a UID or GID", "anneal", "apply", template, "--yes", "--namespace", "keys")
    run("anneal", "namespace", "unset", "keys")


def turn_off(release: Release) -> None:
    refused("Stop running as root", *HELM, "upgrade", "anneal", CHART, "--reuse-values", "--set=namespaceUsers=false")
    release.follow(guide("Stop running as root"))
    release.until_healthy()
    run(*KUBECTL, "wait", "--for=jsonpath={.spec.securityContext.runAsUser}=7400", "pod", "--all")


def namespaces_can_have_unix_users(release: Release) -> None:
    volumes = [pod.container.volumes["data"] for pod in release.kubelet.pods.values()]
    provision("umask 077 && echo kept > generated")
    run("anneal", "apply", "app", "--yes", *WEB)
    turn_on(release, volumes)
    run_is_isolated(volumes)
    timeout_stops_a_command()
    orphan_is_stopped()
    group_of_the_keys_is_refused()
    directory_follows_its_user(volumes)
    destroy_removes_the_files(volumes)
    provision("echo kept > generated")
    run("anneal", "apply", "app", "--yes", *WEB)
    turn_off(release)
    provision("cp generated copied")
    run("anneal", "apply", "app", "--yes", *WEB)
    destroy_removes_the_files(volumes)

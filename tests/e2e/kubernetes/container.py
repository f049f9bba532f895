"""Runs a pod's container in namespaces, with the rendered command, environment, mounts and user."""

import base64
import json
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from control_plane import GATEWAY, ControlPlane, Object
from support import REPOSITORY, run

CONTAINERFILE = (REPOSITORY / "packaging/Containerfile").read_text()
# A cloud's admission webhook adds a volume with a token to the pods that have its label.
IDENTITY_LABEL = "azure.workload.identity/use"
IDENTITY_DIRECTORY = "/var/run/secrets/identity"
# The capabilities that containerd gives a container before `drop` and `add`.
RUNTIME_CAPABILITIES = {
    *("AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE"),
    *("NET_RAW", "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"),
}
# The bits that `fsGroup` adds to the directories of a writable volume.
GROUP_DIRECTORY_MODE = 0o2770


def instruction(name: str) -> list[str]:
    return re.findall(rf"^{name} (.*)$", CONTAINERFILE, re.MULTILINE)


def give_to_group(top: Path, group: int) -> None:
    """Changes a writable volume as the kubelet does for `fsGroup`."""
    for path in [top, *top.rglob("*")]:
        if not path.is_symlink():
            os.chown(path, -1, group)
            path.chmod(path.stat().st_mode | (GROUP_DIRECTORY_MODE if path.is_dir() else 0o660))


def belongs_to_group(top: Path, group: int) -> bool:
    """Returns whether `fsGroupChangePolicy: OnRootMismatch` leaves the volume alone."""
    status = top.stat()
    return status.st_gid == group and status.st_mode & GROUP_DIRECTORY_MODE == GROUP_DIRECTORY_MODE


class Container:
    """The main container of a pod. The host's /usr stands for the image's files."""

    def __init__(self, api: ControlPlane, pod: Object, binary: Path, address: str) -> None:
        self.api, self.binary, self.address = api, binary, address
        self.metadata, self.pod = pod["metadata"], pod["spec"]
        (self.spec,) = self.pod["containers"]
        self.security = self.pod["securityContext"]
        self.namespace = f"/api/v1/namespaces/{self.metadata['namespace']}"
        self.directory = api.directory / "pods" / self.metadata["uid"]
        self.log = self.directory.with_name(f"{self.metadata['name']}-{self.metadata['uid'][:8]}.log")
        self.link = "v" + self.metadata["uid"][:8]
        if IDENTITY_LABEL in self.metadata.get("labels", {}):
            self.pod["volumes"].append({"name": "identity", "projected": {}})
            self.spec["volumeMounts"].append({"name": "identity", "mountPath": IDENTITY_DIRECTORY, "readOnly": True})
        self.volumes = {volume["name"]: self.prepare_volume(volume) for volume in self.pod["volumes"]}
        self.environment = self.read_environment()
        self.connect()

    def secret(self, name: str) -> dict[str, bytes]:
        return {
            key: base64.b64decode(value)
            for key, value in self.api.request(f"{self.namespace}/secrets/{name}")["data"].items()
        }

    def prepare_volume(self, volume: Object) -> Path:
        path = self.directory / volume["name"]
        if "persistentVolumeClaim" in volume:
            claim = self.api.request(
                f"{self.namespace}/persistentvolumeclaims/{volume['persistentVolumeClaim']['claimName']}"
            )
            path = self.api.directory / "volumes" / claim["metadata"]["uid"]
            (path / "lost+found").mkdir(parents=True, exist_ok=True)
        path.mkdir(parents=True, exist_ok=True)
        if "emptyDir" in volume:
            path.chmod(0o777)
        if "secret" in volume:
            self.write_secret(volume["secret"], path)
        elif "projected" in volume:
            self.write_token(path / "token")
        elif self.security.get("fsGroupChangePolicy") != "OnRootMismatch" or not belongs_to_group(
            path, self.security["fsGroup"]
        ):
            assert volume.keys() & {"persistentVolumeClaim", "emptyDir"}, volume
            give_to_group(path, self.security["fsGroup"])
        return path

    def write_secret(self, source: Object, path: Path) -> None:
        """Replaces the files of a Secret atomically, behind the kubelet's two levels of symbolic links."""
        data = self.secret(source["secretName"])
        version = Path(tempfile.mkdtemp(prefix="..", dir=path))
        version.chmod(0o755)
        for item in source["items"]:
            file = version / item["path"]
            file.write_bytes(data[item["key"]])
            file.chmod(source["defaultMode"])
            os.chown(file, 0, self.security["fsGroup"])
            if not (path / item["path"]).is_symlink():
                (path / item["path"]).symlink_to(f"..data/{item['path']}")
        (path / "..new").symlink_to(version.name)
        (path / "..new").rename(path / "..data")

    def write_token(self, file: Path) -> None:
        """Writes a projected token as the kubelet does for a pod with `fsGroup`, whatever the volume's mode."""
        file.write_text("token")
        file.chmod(0o640)
        os.chown(file, self.security["runAsUser"], self.security["fsGroup"])

    def refresh_secrets(self) -> None:
        for volume in self.pod["volumes"]:
            if "secret" in volume:
                self.write_secret(volume["secret"], self.volumes[volume["name"]])

    def read_environment(self) -> dict[str, str]:
        assert self.pod["enableServiceLinks"] is False
        environment = dict(line.split("=", 1) for line in instruction("ENV"))
        environment["PATH"] = "/image:/usr/bin:/bin"
        for source in self.spec.get("envFrom", []):
            environment |= {key: value.decode() for key, value in self.secret(source["secretRef"]["name"]).items()}
        for variable in self.spec["env"]:
            field = variable.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath")
            environment[variable["name"]] = (
                self.metadata[field.removeprefix("metadata.")] if field else variable["value"]
            )
        return environment

    def connect(self) -> None:
        search = f"{self.metadata['namespace']}.svc.cluster.local svc.cluster.local cluster.local"
        (self.directory / "resolv.conf").write_text(f"nameserver {GATEWAY}\nsearch {search}\noptions ndots:5\n")
        run("ip", "netns", "add", self.link)
        outside = f"""link add {self.link} type veth peer name eth0 netns {self.link}
            address add {GATEWAY} dev {self.link}
            link set {self.link} up
            route add {self.address} dev {self.link}"""
        run("ip", "-batch", "-", stdin=outside + "\n")
        inside = f"""link set lo up
            address add {self.address} dev eth0
            link set eth0 up
            route add default via {GATEWAY} dev eth0 onlink"""
        run("ip", "-netns", self.link, "-batch", "-", stdin=inside + "\n")

    def disconnect(self) -> None:
        subprocess.run(["ip", "link", "delete", self.link], capture_output=True, check=False)

    def sandbox(self, spec: Object, *options: str) -> list[str]:
        """Returns the prefix of a command that runs in the pod's container `spec`."""
        words = ["ip", "netns", "exec", self.link, "bwrap", *options, "--unshare-pid", "--as-pid-1", "--unshare-uts"]
        words += [
            "--hostname",
            self.metadata["name"],
            "--proc",
            "/proc",
            "--dev",
            "/dev",
            "--perms",
            "755",
            "--dir",
            "/etc",
        ]
        files = {path: path for path in ("/usr", "/bin", "/lib", "/lib64") if Path(path).exists()}
        files |= {"/image/anneal": str(self.binary), "/image/tini": str(shutil.which("tini"))}
        files["/etc/resolv.conf"] = str(self.directory / "resolv.conf")
        mounts = [("--ro-bind", source, target) for target, source in files.items()]
        for mount in spec["volumeMounts"]:
            mounts.append(
                (
                    "--ro-bind" if mount.get("readOnly") else "--bind",
                    str(self.volumes[mount["name"]]),
                    mount["mountPath"],
                )
            )
        for kind, source, target in mounts:
            for parent in reversed(Path(target).parents[:-1]):
                words += ["--perms", "755", "--dir", str(parent)]
            words += [kind, source, target]
        if spec.get("securityContext", {}).get("readOnlyRootFilesystem"):
            words += ["--remount-ro", "/"]
        words += ["--chdir", instruction("WORKDIR")[0], "--clearenv"]
        for name, value in self.environment.items():
            words += ["--setenv", name, value]
        return words + self.privileges(spec)

    def privileges(self, spec: Object) -> list[str]:
        """Returns the command that applies the security context. Bubblewrap always sets `no_new_privs`."""
        security = self.security | spec.get("securityContext", {})
        changes = security.get("capabilities", {})
        dropped = RUNTIME_CAPABILITIES if changes.get("drop") == ["ALL"] else set(changes.get("drop", []))
        capabilities = RUNTIME_CAPABILITIES - dropped | set(changes.get("add", []))
        # Root gets the bounding set when it executes a program. Other users get no capabilities.
        bounding_set = ",".join(["-all", *(f"+{name.lower()}" for name in sorted(capabilities))])
        return [
            "setpriv",
            f"--reuid={security['runAsUser']}",
            f"--regid={security['runAsGroup']}",
            f"--groups={security['fsGroup']}",
            f"--bounding-set={bounding_set}",
            "--inh-caps=-all",
            "--",
        ]

    def start(self) -> None:
        for spec in self.pod.get("initContainers", []):
            run(*self.sandbox(spec), *spec["command"])
        command = self.spec.get("command", json.loads(instruction("ENTRYPOINT")[0])) + self.spec.get("args", [])
        command = [re.sub(r"\$\((\w+)\)", lambda found: self.environment[found[1]], word) for word in command]
        reader, writer = os.pipe()
        with self.log.open("a") as log:
            words = self.sandbox(self.spec, "--info-fd", str(writer)) + command
            self.process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log, pass_fds=[writer])
        os.close(writer)
        with os.fdopen(reader) as info:
            self.pid = json.load(info)["child-pid"]

    def signal(self, number: int) -> None:
        if self.process.poll() is None:
            os.kill(self.pid, number)

    def execute(self, *command: str) -> str:
        return run(*self.sandbox(self.spec), *command)

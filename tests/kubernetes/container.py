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


def instruction(name: str) -> list[str]:
    return re.findall(rf"^{name} (.*)$", CONTAINERFILE, re.MULTILINE)


def give_to_group(top: Path, group: int) -> None:
    """Changes a writable volume as the kubelet does for `fsGroup`."""
    for path in [top, *top.rglob("*")]:
        if not path.is_symlink():
            os.chown(path, -1, group)
            path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))


class Container:
    """The only container of a pod. The host's /usr stands for the image's files."""

    def __init__(self, api: ControlPlane, pod: Object, binary: Path, address: str) -> None:
        self.api, self.binary, self.address = api, binary, address
        self.metadata, self.pod = pod["metadata"], pod["spec"]
        (self.spec,) = self.pod["containers"]
        self.security = self.pod["securityContext"]
        self.namespace = f"/api/v1/namespaces/{self.metadata['namespace']}"
        self.directory = api.directory / "pods" / self.metadata["uid"]
        self.log = self.directory.with_name(f"{self.metadata['name']}-{self.metadata['uid'][:8]}.log")
        self.link = "v" + self.metadata["uid"][:8]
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
        if "secret" in volume:
            self.write_secret(volume["secret"], path)
        elif (
            self.security.get("fsGroupChangePolicy") != "OnRootMismatch"
            or path.stat().st_gid != self.security["fsGroup"]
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

    def sandbox(self, *options: str) -> list[str]:
        """Returns the prefix of a command that runs in the container."""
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
        for mount in self.spec["volumeMounts"]:
            mounts.append(
                (
                    "--ro-bind" if mount.get("readOnly") else "--bind",
                    str(self.volumes[mount["name"]]),
                    mount["mountPath"],
                )
            )
        for kind, source, target in mounts:
            words += ["--perms", "755", "--dir", str(Path(target).parent), kind, source, target]
        if self.spec["securityContext"].get("readOnlyRootFilesystem"):
            words += ["--remount-ro", "/"]
        words += ["--chdir", instruction("WORKDIR")[0], "--clearenv"]
        for name, value in self.environment.items():
            words += ["--setenv", name, value]
        user, group, groups = (str(self.security[key]) for key in ("runAsUser", "runAsGroup", "fsGroup"))
        return [
            *words,
            "setpriv",
            "--reuid",
            user,
            "--regid",
            group,
            "--groups",
            groups,
            "--bounding-set=-all",
            "--inh-caps=-all",
            "--",
        ]

    def start(self) -> None:
        command = self.spec.get("command", json.loads(instruction("ENTRYPOINT")[0])) + self.spec.get("args", [])
        command = [re.sub(r"\$\((\w+)\)", lambda found: self.environment[found[1]], word) for word in command]
        reader, writer = os.pipe()
        with self.log.open("a") as log:
            words = self.sandbox("--info-fd", str(writer)) + command
            self.process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log, pass_fds=[writer])
        os.close(writer)
        with os.fdopen(reader) as info:
            self.pid = json.load(info)["child-pid"]

    def signal(self, number: int) -> None:
        if self.process.poll() is None:
            os.kill(self.pid, number)

    def execute(self, *command: str) -> str:
        return run(*self.sandbox(), *command)

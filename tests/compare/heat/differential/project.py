"""Temporary projects, and the prerequisites that no resource type can create."""

import secrets
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from .cloud import Credentials, Session, wait_for
from .observe import is_deleted

# The name of the objects that `parameters` creates.
PREREQUISITE = "prerequisite"
# The collections that a stack can add objects to, as (service, path).
COLLECTIONS = {
    "servers": ("compute", "/servers/detail"),
    "volumes": ("block-storage", "/volumes/detail"),
    **{
        name: ("network", f"/{name}?project_id={{project}}")
        for name in ("floatingips", "ports", "routers", "subnets", "networks", "security-groups")
    },
}


def inventory(session: Session) -> dict[str, list[Any]]:
    """Lists the project's objects, without the security group that Neutron creates by itself."""
    found = {}
    for name, (service, path) in COLLECTIONS.items():
        objects = session.get(service, path.format(project=session.project_id))
        found[name] = [
            each for each in objects if each.get("name") != "default" and not is_deleted(each)
        ]
    return found


@contextmanager
def temporary_project(admin: Session, prefix: str) -> Iterator[Session]:
    """Creates a project with an administrator of its own, and deletes both afterwards."""
    name = f"{prefix}-{secrets.token_hex(4)}"
    password = secrets.token_hex(16)
    with ExitStack() as cleanup:
        ids = {}
        for kind, extra in ("project", {}), ("user", {"password": password}):
            body = {kind: {"name": name, "domain_id": "default", **extra}}
            ids[kind] = admin.call("identity", "POST", f"/{kind}s", body)[kind]["id"]
            cleanup.callback(admin.call, "identity", "DELETE", f"/{kind}s/{ids[kind]}")
        grants = f"/projects/{ids['project']}/users/{ids['user']}/roles"
        for role in admin.call("identity", "GET", "/roles")["roles"]:
            if role["name"] in ("admin", "member"):
                admin.call("identity", "PUT", f"{grants}/{role['id']}")
        cleanup.callback(delete_default_security_group, admin, ids["project"])
        yield Session(Credentials(admin.credentials.auth_url, name, password, name))


def delete_default_security_group(admin: Session, project_id: str) -> None:
    """Deletes the group that Neutron would otherwise keep after the project is gone."""
    path = f"/security-groups?project_id={project_id}&name=default"
    if not admin.get("network", f"/ports?project_id={project_id}"):
        for group in admin.get("network", path):
            admin.call("network", "DELETE", f"/security-groups/{group['id']}")


@contextmanager
def parameters(session: Session, names: set[str]) -> Iterator[dict[str, str]]:
    """Provides a value for each template parameter. The first word of a name selects the kind."""
    with ExitStack() as cleanup:
        values = {}
        for name in sorted(names):
            kind = name.split("_")[0]
            if kind == "image":
                values[name] = create_image(session, cleanup)
            elif kind in ("snapshot", "backup"):
                volume = {"name": PREREQUISITE, "size": 1}
                source = create_in_cinder(session, cleanup, "volume", volume)
                values[name] = create_in_cinder(session, cleanup, kind, {"volume_id": source})
            else:
                values[name] = {"project": session.project_id, "user": session.user_id}[kind]
        yield values


def create_image(session: Session, cleanup: ExitStack) -> str:
    """Uploads an empty private image, and returns its ID."""
    body = {"name": PREREQUISITE, "disk_format": "raw", "container_format": "bare"}
    image: str = session.call("image", "POST", "/images", {**body, "visibility": "private"})["id"]
    cleanup.callback(session.call, "image", "DELETE", f"/images/{image}")
    session.call("image", "PUT", f"/images/{image}/file", bytes(512))
    return image


def create_in_cinder(session: Session, cleanup: ExitStack, kind: str, body: Any) -> str:
    """Creates a volume, snapshot or backup, and returns its ID once the object is available."""
    created: str = session.call("block-storage", "POST", f"/{kind}s", {kind: body})[kind]["id"]
    path = f"/{kind}s/{created}"
    cleanup.callback(wait_for, path, lambda: session.get("block-storage", path) is None)
    cleanup.callback(session.call, "block-storage", "DELETE", path)
    wait_for(path, lambda: session.get("block-storage", path)["status"] == "available")
    return created

"""Cinder, Glance and Keystone scenarios."""

from typing import Any

from story import Call

NOBODY = "00000000-0000-4000-8000-000000000000"


def ask(name: str, method: str, path: str, body: Any = None, version: str = "", user: str = "demo") -> Call:
    """Builds a Cinder call."""
    return Call(name, "block-storage", method, path, body, version, user)


def until(name: str, path: str, status: str) -> Call:
    """Waits for a volume or a snapshot."""
    return Call(name, "block-storage", "GET", path, until=status)


VOLUMES = [
    Call("tiny", "image", "GET", "/v2/images?name=tiny"),
    ask("none", "GET", "/volumes/detail?name=cmp-none"),
    ask("volume", "POST", "/volumes", {"volume": {"name": "cmp-volume", "size": 1, "metadata": {"a": "b"}}}),
    until("there", "/volumes/{volume.id}", "available"),
    ask("get", "GET", "/volumes/{volume.id}"),
    ask("get_new", "GET", "/volumes/{volume.id}", version="3.70"),
    ask("get_admin", "GET", "/volumes/{volume.id}", version="3.70", user="admin"),
    ask("list", "GET", "/volumes?name=cmp-volume"),
    ask("detail", "GET", "/volumes/detail?name=cmp-volume"),
    ask("by_metadata", "GET", "/volumes?metadata=%7B%27a%27:%27b%27%7D"),
    ask("by_status", "GET", "/volumes?status=available&name=cmp-volume"),
    ask("page", "GET", "/volumes?name=cmp-volume&limit=1"),
    ask("bad_marker", "GET", f"/volumes?marker={NOBODY}"),
    ask("bad_limit", "GET", "/volumes?limit=x"),
    ask("no_size", "POST", "/volumes", {"volume": {"name": "cmp-x"}}),
    ask("size_zero", "POST", "/volumes", {"volume": {"name": "cmp-x", "size": 0}}),
    ask("no_body", "POST", "/volumes", {}),
    ask("odd", "POST", "/volumes", {"volume": {"name": "cmp-odd", "size": 1, "colour": "red"}}),
    ask("no_type", "POST", "/volumes", {"volume": {"size": 1, "volume_type": "cmp-none"}}),
    ask("no_zone", "POST", "/volumes", {"volume": {"size": 1, "availability_zone": "mars"}}),
    ask("no_image", "POST", "/volumes", {"volume": {"size": 1, "imageRef": NOBODY}}),
    ask("no_snapshot", "POST", "/volumes", {"volume": {"size": 1, "snapshot_id": NOBODY}}),
    ask("no_source", "POST", "/volumes", {"volume": {"size": 1, "source_volid": NOBODY}}),
    ask("missing", "GET", f"/volumes/{NOBODY}"),
    ask("delete_missing", "DELETE", f"/volumes/{NOBODY}"),
    ask("from_image", "POST", "/volumes", {"volume": {"name": "cmp-image", "size": 1, "imageRef": "{tiny.images.0.id}"}}),
    until("from_image_there", "/volumes/{from_image.id}", "available"),
    ask("from_volume", "POST", "/volumes", {"volume": {"name": "cmp-copy", "source_volid": "{from_image.id}"}}),
    until("from_volume_there", "/volumes/{from_volume.id}", "available"),
    ask("change", "PUT", "/volumes/{volume.id}", {"volume": {"name": "cmp-volume-2", "description": "x"}}),
    ask("change_nothing", "PUT", "/volumes/{volume.id}", {"volume": {}}),
    ask("change_size", "PUT", "/volumes/{volume.id}", {"volume": {"size": 2}}),
    ask("metadata", "GET", "/volumes/{volume.id}/metadata"),
    ask("metadata_add", "POST", "/volumes/{volume.id}/metadata", {"metadata": {"c": "d"}}),
    ask("metadata_set", "PUT", "/volumes/{volume.id}/metadata", {"metadata": {"e": "f"}}),
    ask("metadata_one", "PUT", "/volumes/{volume.id}/metadata/g", {"meta": {"g": "h"}}),
    ask("metadata_get", "GET", "/volumes/{volume.id}/metadata/g"),
    ask("metadata_delete", "DELETE", "/volumes/{volume.id}/metadata/g"),
    ask("metadata_gone", "DELETE", "/volumes/{volume.id}/metadata/g"),
    ask("shrink", "POST", "/volumes/{volume.id}/action", {"os-extend": {"new_size": 1}}),
    ask("extend", "POST", "/volumes/{volume.id}/action", {"os-extend": {"new_size": 2}}),
    until("extended", "/volumes/{volume.id}", "available"),
    ask("bootable", "POST", "/volumes/{volume.id}/action", {"os-set_bootable": {"bootable": True}}),
    ask("read_only", "POST", "/volumes/{volume.id}/action", {"os-update_readonly_flag": {"readonly": True}}),
    ask("retype_none", "POST", "/volumes/{volume.id}/action", {"os-retype": {"new_type": "cmp-none", "migration_policy": "never"}}),
    ask("retype_same", "POST", "/volumes/{volume.id}/action", {"os-retype": {"new_type": "fake", "migration_policy": "never"}}),
    ask("reset", "POST", "/volumes/{volume.id}/action", {"os-reset_status": {"status": "error"}}),
    ask("dance", "POST", "/volumes/{volume.id}/action", {"dance": None}),
    ask("get_after", "GET", "/volumes/{volume.id}"),
]

SNAPSHOTS = [
    ask("snapshot", "POST", "/snapshots", {"snapshot": {"volume_id": "{volume.id}", "name": "cmp-snapshot"}}),
    until("snapshot_there", "/snapshots/{snapshot.id}", "available"),
    ask("snapshot_get", "GET", "/snapshots/{snapshot.id}"),
    ask("snapshot_list", "GET", "/snapshots?name=cmp-snapshot"),
    ask("snapshot_detail", "GET", "/snapshots/detail?name=cmp-snapshot"),
    ask("snapshot_change", "PUT", "/snapshots/{snapshot.id}", {"snapshot": {"name": "cmp-snapshot-2"}}),
    ask("snapshot_none", "POST", "/snapshots", {"snapshot": {"volume_id": NOBODY}}),
    ask("snapshot_no_volume", "POST", "/snapshots", {"snapshot": {"name": "cmp-x"}}),
    ask("snapshot_missing", "GET", f"/snapshots/{NOBODY}"),
    ask("needed", "DELETE", "/volumes/{volume.id}"),
    ask("from_snapshot", "POST", "/volumes", {"volume": {"name": "cmp-from", "snapshot_id": "{snapshot.id}"}}),
    until("from_snapshot_there", "/volumes/{from_snapshot.id}", "available"),
    ask("from_snapshot_small", "POST", "/volumes", {"volume": {"size": 1, "snapshot_id": "{snapshot.id}"}}),
    ask("snapshot_delete", "DELETE", "/snapshots/{snapshot.id}"),
    until("snapshot_gone", "/snapshots/{snapshot.id}", "gone"),
    ask("delete", "DELETE", "/volumes/{volume.id}"),
    until("gone", "/volumes/{volume.id}", "gone"),
    ask("delete_2", "DELETE", "/volumes/{from_image.id}"),
    ask("delete_3", "DELETE", "/volumes/{from_volume.id}"),
    ask("delete_4", "DELETE", "/volumes/{from_snapshot.id}"),
]

ATTACHMENTS = [
    ask("held", "POST", "/volumes", {"volume": {"name": "cmp-held", "size": 1}}),
    until("held_there", "/volumes/{held.id}", "available"),
    ask("reserve", "POST", "/volumes/{held.id}/action", {"os-reserve": None}),
    ask("reserved", "GET", "/volumes/{held.id}"),
    ask("reserve_again", "POST", "/volumes/{held.id}/action", {"os-reserve": None}),
    ask("unreserve", "POST", "/volumes/{held.id}/action", {"os-unreserve": None}),
    ask("attachment_none", "POST", "/attachments", {"attachment": {"volume_uuid": NOBODY, "instance_uuid": NOBODY}}, version="3.54"),
    ask("attachments", "GET", "/attachments", version="3.54"),
    ask("attachment_missing", "GET", f"/attachments/{NOBODY}", version="3.54"),
    ask("attachments_old", "GET", "/attachments"),
    ask("attach", "POST", "/volumes/{held.id}/action", {"os-attach": {"instance_uuid": NOBODY, "mountpoint": "/dev/vdb"}}),
    ask("attached", "GET", "/volumes/{held.id}"),
    ask("extend_held", "POST", "/volumes/{held.id}/action", {"os-extend": {"new_size": 2}}),
    ask("snapshot_held", "POST", "/snapshots", {"snapshot": {"volume_id": "{held.id}", "name": "cmp-x"}}),
    ask("held_needed", "DELETE", "/volumes/{held.id}"),
    ask("detach", "POST", "/volumes/{held.id}/action", {"os-detach": {}}),
    ask("detached", "GET", "/volumes/{held.id}"),
    ask("held_gone", "DELETE", "/volumes/{held.id}?cascade=true"),
]

TYPES = [
    ask("types", "GET", "/types"),
    ask("types_admin", "GET", "/types", user="admin"),
    ask("type_default", "GET", "/types/default"),
    ask("type_demo", "POST", "/types", {"volume_type": {"name": "cmp-type"}}),
    ask("type", "POST", "/types", {"volume_type": {"name": "cmp-type", "extra_specs": {"a": "b"}}}, user="admin"),
    ask("type_again", "POST", "/types", {"volume_type": {"name": "cmp-type"}}, user="admin"),
    ask("type_get", "GET", "/types/{type.id}"),
    ask("type_change", "PUT", "/types/{type.id}", {"volume_type": {"description": "x"}}, user="admin"),
    ask("type_specs", "GET", "/types/{type.id}/extra_specs", user="admin"),
    ask("type_specs_add", "POST", "/types/{type.id}/extra_specs", {"extra_specs": {"c": "d"}}, user="admin"),
    ask("type_spec_set", "PUT", "/types/{type.id}/extra_specs/c", {"c": "e"}, user="admin"),
    ask("type_spec_get", "GET", "/types/{type.id}/extra_specs/c", user="admin"),
    ask("type_spec_delete", "DELETE", "/types/{type.id}/extra_specs/c", user="admin"),
    ask("type_spec_gone", "DELETE", "/types/{type.id}/extra_specs/c", user="admin"),
    ask("type_missing", "GET", f"/types/{NOBODY}"),
    ask("type_private", "PUT", "/types/{type.id}", {"volume_type": {"is_public": False}}, user="admin"),
    ask("type_hidden", "GET", "/types/{type.id}"),
    ask("type_access", "GET", "/types/{type.id}/os-volume-type-access", user="admin"),
    ask("type_access_demo", "GET", "/types/{types.volume_types.0.id}/os-volume-type-access"),
    ask("type_give", "POST", "/types/{type.id}/action", {"addProjectAccess": {"project": "{project.demo}"}}, user="admin"),
    ask("type_give_again", "POST", "/types/{type.id}/action", {"addProjectAccess": {"project": "{project.demo}"}}, user="admin"),
    ask("type_given", "GET", "/types/{type.id}/os-volume-type-access", user="admin"),
    ask("type_seen", "GET", "/types/{type.id}"),
    ask("type_take", "POST", "/types/{type.id}/action", {"removeProjectAccess": {"project": "{project.demo}"}}, user="admin"),
    ask("type_taken", "POST", "/types/{type.id}/action", {"removeProjectAccess": {"project": "{project.demo}"}}, user="admin"),
    ask("type_public", "PUT", "/types/{type.id}", {"volume_type": {"is_public": True}}, user="admin"),
    ask("type_no_list", "GET", "/types/{type.id}/os-volume-type-access", user="admin"),
    ask("type_no_gift", "POST", "/types/{type.id}/action", {"addProjectAccess": {"project": "{project.demo}"}}, user="admin"),
    ask("type_delete", "DELETE", "/types/{type.id}", user="admin"),
    ask("backups", "GET", "/backups/detail"),
    ask("limits", "GET", "/limits"),
    ask("zones", "GET", "/os-availability-zone"),
    ask("nowhere", "GET", "/nowhere"),
    ask("too_new", "GET", "/volumes", version="3.900"),
]

REST = [
    Call("images_id", "image", "GET", "/v2/images/{tiny.images.0.id}"),
    Call("images_missing", "image", "GET", f"/v2/images/{NOBODY}"),
    Call("images_none", "image", "GET", "/v2/images?name=cmp-none"),
    Call("images_two", "image", "GET", "/v2/images?name=in:cmp-none,tiny"),
    Call(
        "credential",
        "identity",
        "POST",
        "/users/{user.demo}/application_credentials",
        {"application_credential": {"name": "cmp-credential", "secret": "cmp"}},
    ),
    Call(
        "credential_again",
        "identity",
        "POST",
        "/users/{user.demo}/application_credentials",
        {"application_credential": {"name": "cmp-credential", "secret": "cmp"}},
    ),
    Call("credential_get", "identity", "GET", "/users/{user.demo}/application_credentials/{credential.id}"),
    Call("credential_list", "identity", "GET", "/users/{user.demo}/application_credentials?name=cmp-credential"),
    Call(
        "credential_login",
        "identity",
        "POST",
        "/auth/tokens",
        {
            "auth": {
                "identity": {"methods": ["application_credential"], "application_credential": {"id": "{credential.id}", "secret": "cmp"}}
            }
        },
    ),
    Call(
        "credential_wrong",
        "identity",
        "POST",
        "/auth/tokens",
        {
            "auth": {
                "identity": {"methods": ["application_credential"], "application_credential": {"id": "{credential.id}", "secret": "no"}}
            }
        },
    ),
    Call("credential_delete", "identity", "DELETE", "/users/{user.demo}/application_credentials/{credential.id}"),
    Call("credential_missing", "identity", "GET", f"/users/{{user.demo}}/application_credentials/{NOBODY}"),
    Call(
        "wrong_password",
        "identity",
        "POST",
        "/auth/tokens",
        {
            "auth": {
                "identity": {"methods": ["password"], "password": {"user": {"name": "demo", "domain": {"id": "default"}, "password": "no"}}}
            }
        },
    ),
    Call(
        "wrong_project",
        "identity",
        "POST",
        "/auth/tokens",
        {
            "auth": {
                "identity": {
                    "methods": ["password"],
                    "password": {"user": {"name": "demo", "domain": {"id": "default"}, "password": "secret"}},
                },
                "scope": {"project": {"name": "admin", "domain": {"id": "default"}}},
            }
        },
    ),
    Call("no_login", "identity", "POST", "/auth/tokens", {}),
    Call("projects", "identity", "GET", "/auth/projects"),
    Call("project", "identity", "GET", "/projects/{project.demo}"),
    Call("users", "identity", "GET", "/users"),
    Call("user", "identity", "GET", "/users/{user.demo}"),
    Call("catalog", "identity", "GET", "/auth/catalog"),
    Call("lost", "identity", "GET", "/nowhere"),
]

STORY = [*VOLUMES, *SNAPSHOTS, *ATTACHMENTS, *TYPES, *REST]

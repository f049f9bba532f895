"""Cinder, Glance and Keystone scenarios."""

from typing import Any

from scenario import Call

MISSING_ID = "00000000-0000-4000-8000-000000000000"


def req(name: str, method: str, path: str, body: Any = None, version: str = "", user: str = "demo") -> Call:
    """Builds a Cinder call."""
    return Call(name, "block-storage", method, path, body, version, user)


def until(name: str, path: str, status: str) -> Call:
    """Waits for a volume or a snapshot."""
    return Call(name, "block-storage", "GET", path, until=status)


VOLUMES = [
    Call("tiny", "image", "GET", "/v2/images?name=tiny"),
    req("none", "GET", "/volumes/detail?name=cmp-none"),
    req("volume", "POST", "/volumes", {"volume": {"name": "cmp-volume", "size": 1, "metadata": {"a": "b"}}}),
    until("there", "/volumes/{volume.id}", "available"),
    req("get", "GET", "/volumes/{volume.id}"),
    req("get_new", "GET", "/volumes/{volume.id}", version="3.70"),
    req("get_admin", "GET", "/volumes/{volume.id}", version="3.70", user="admin"),
    req("list", "GET", "/volumes?name=cmp-volume"),
    req("detail", "GET", "/volumes/detail?name=cmp-volume"),
    req("by_metadata", "GET", "/volumes?metadata=%7B%27a%27:%27b%27%7D"),
    req("by_status", "GET", "/volumes?status=available&name=cmp-volume"),
    req("page", "GET", "/volumes?name=cmp-volume&limit=1"),
    req("bad_marker", "GET", f"/volumes?marker={MISSING_ID}"),
    req("bad_limit", "GET", "/volumes?limit=x"),
    req("no_size", "POST", "/volumes", {"volume": {"name": "cmp-x"}}),
    req("size_zero", "POST", "/volumes", {"volume": {"name": "cmp-x", "size": 0}}),
    req("no_body", "POST", "/volumes", {}),
    req("odd", "POST", "/volumes", {"volume": {"name": "cmp-odd", "size": 1, "colour": "red"}}),
    req("no_type", "POST", "/volumes", {"volume": {"size": 1, "volume_type": "cmp-none"}}),
    req("no_zone", "POST", "/volumes", {"volume": {"size": 1, "availability_zone": "mars"}}),
    req("no_image", "POST", "/volumes", {"volume": {"size": 1, "imageRef": MISSING_ID}}),
    req("no_snapshot", "POST", "/volumes", {"volume": {"size": 1, "snapshot_id": MISSING_ID}}),
    req("no_source", "POST", "/volumes", {"volume": {"size": 1, "source_volid": MISSING_ID}}),
    req("missing", "GET", f"/volumes/{MISSING_ID}"),
    req("delete_missing", "DELETE", f"/volumes/{MISSING_ID}"),
    req("from_image", "POST", "/volumes", {"volume": {"name": "cmp-image", "size": 1, "imageRef": "{tiny.images.0.id}"}}),
    until("from_image_there", "/volumes/{from_image.id}", "available"),
    req("from_volume", "POST", "/volumes", {"volume": {"name": "cmp-copy", "source_volid": "{from_image.id}"}}),
    until("from_volume_there", "/volumes/{from_volume.id}", "available"),
    req("change", "PUT", "/volumes/{volume.id}", {"volume": {"name": "cmp-volume-2", "description": "x"}}),
    req("change_nothing", "PUT", "/volumes/{volume.id}", {"volume": {}}),
    req("change_size", "PUT", "/volumes/{volume.id}", {"volume": {"size": 2}}),
    req("metadata", "GET", "/volumes/{volume.id}/metadata"),
    req("metadata_add", "POST", "/volumes/{volume.id}/metadata", {"metadata": {"c": "d"}}),
    req("metadata_set", "PUT", "/volumes/{volume.id}/metadata", {"metadata": {"e": "f"}}),
    req("metadata_one", "PUT", "/volumes/{volume.id}/metadata/g", {"meta": {"g": "h"}}),
    req("metadata_get", "GET", "/volumes/{volume.id}/metadata/g"),
    req("metadata_delete", "DELETE", "/volumes/{volume.id}/metadata/g"),
    req("metadata_gone", "DELETE", "/volumes/{volume.id}/metadata/g"),
    req("shrink", "POST", "/volumes/{volume.id}/action", {"os-extend": {"new_size": 1}}),
    req("extend", "POST", "/volumes/{volume.id}/action", {"os-extend": {"new_size": 2}}),
    until("extended", "/volumes/{volume.id}", "available"),
    req("bootable", "POST", "/volumes/{volume.id}/action", {"os-set_bootable": {"bootable": True}}),
    req("read_only", "POST", "/volumes/{volume.id}/action", {"os-update_readonly_flag": {"readonly": True}}),
    req("retype_none", "POST", "/volumes/{volume.id}/action", {"os-retype": {"new_type": "cmp-none", "migration_policy": "never"}}),
    req("retype_same", "POST", "/volumes/{volume.id}/action", {"os-retype": {"new_type": "fake", "migration_policy": "never"}}),
    req("reset", "POST", "/volumes/{volume.id}/action", {"os-reset_status": {"status": "error"}}),
    req("dance", "POST", "/volumes/{volume.id}/action", {"dance": None}),
    req("get_after", "GET", "/volumes/{volume.id}"),
]

SNAPSHOTS = [
    req("snapshot", "POST", "/snapshots", {"snapshot": {"volume_id": "{volume.id}", "name": "cmp-snapshot"}}),
    until("snapshot_there", "/snapshots/{snapshot.id}", "available"),
    req("snapshot_get", "GET", "/snapshots/{snapshot.id}"),
    req("snapshot_list", "GET", "/snapshots?name=cmp-snapshot"),
    req("snapshot_detail", "GET", "/snapshots/detail?name=cmp-snapshot"),
    req("snapshot_change", "PUT", "/snapshots/{snapshot.id}", {"snapshot": {"name": "cmp-snapshot-2"}}),
    req("snapshot_none", "POST", "/snapshots", {"snapshot": {"volume_id": MISSING_ID}}),
    req("snapshot_no_volume", "POST", "/snapshots", {"snapshot": {"name": "cmp-x"}}),
    req("snapshot_missing", "GET", f"/snapshots/{MISSING_ID}"),
    req("needed", "DELETE", "/volumes/{volume.id}"),
    req("from_snapshot", "POST", "/volumes", {"volume": {"name": "cmp-from", "snapshot_id": "{snapshot.id}"}}),
    until("from_snapshot_there", "/volumes/{from_snapshot.id}", "available"),
    req("from_snapshot_small", "POST", "/volumes", {"volume": {"size": 1, "snapshot_id": "{snapshot.id}"}}),
    req("snapshot_delete", "DELETE", "/snapshots/{snapshot.id}"),
    until("snapshot_gone", "/snapshots/{snapshot.id}", "gone"),
    req("delete", "DELETE", "/volumes/{volume.id}"),
    until("gone", "/volumes/{volume.id}", "gone"),
    req("delete_2", "DELETE", "/volumes/{from_image.id}"),
    req("delete_3", "DELETE", "/volumes/{from_volume.id}"),
    req("delete_4", "DELETE", "/volumes/{from_snapshot.id}"),
]

ATTACHMENTS = [
    req("held", "POST", "/volumes", {"volume": {"name": "cmp-held", "size": 1}}),
    until("held_there", "/volumes/{held.id}", "available"),
    req("reserve", "POST", "/volumes/{held.id}/action", {"os-reserve": None}),
    req("reserved", "GET", "/volumes/{held.id}"),
    req("reserve_again", "POST", "/volumes/{held.id}/action", {"os-reserve": None}),
    req("unreserve", "POST", "/volumes/{held.id}/action", {"os-unreserve": None}),
    req("attachment_none", "POST", "/attachments", {"attachment": {"volume_uuid": MISSING_ID, "instance_uuid": MISSING_ID}}, version="3.54"),
    req("attachments", "GET", "/attachments", version="3.54"),
    req("attachment_missing", "GET", f"/attachments/{MISSING_ID}", version="3.54"),
    req("attachments_old", "GET", "/attachments"),
    req("attach", "POST", "/volumes/{held.id}/action", {"os-attach": {"instance_uuid": MISSING_ID, "mountpoint": "/dev/vdb"}}),
    req("attached", "GET", "/volumes/{held.id}"),
    req("extend_held", "POST", "/volumes/{held.id}/action", {"os-extend": {"new_size": 2}}),
    req("snapshot_held", "POST", "/snapshots", {"snapshot": {"volume_id": "{held.id}", "name": "cmp-x"}}),
    req("held_needed", "DELETE", "/volumes/{held.id}"),
    req("detach", "POST", "/volumes/{held.id}/action", {"os-detach": {}}),
    req("detached", "GET", "/volumes/{held.id}"),
    req("held_gone", "DELETE", "/volumes/{held.id}?cascade=true"),
]

TYPES = [
    req("types", "GET", "/types"),
    req("types_admin", "GET", "/types", user="admin"),
    req("type_default", "GET", "/types/default"),
    req("type_demo", "POST", "/types", {"volume_type": {"name": "cmp-type"}}),
    req("type", "POST", "/types", {"volume_type": {"name": "cmp-type", "extra_specs": {"a": "b"}}}, user="admin"),
    req("type_again", "POST", "/types", {"volume_type": {"name": "cmp-type"}}, user="admin"),
    req("type_get", "GET", "/types/{type.id}"),
    req("type_change", "PUT", "/types/{type.id}", {"volume_type": {"description": "x"}}, user="admin"),
    req("type_specs", "GET", "/types/{type.id}/extra_specs", user="admin"),
    req("type_specs_add", "POST", "/types/{type.id}/extra_specs", {"extra_specs": {"c": "d"}}, user="admin"),
    req("type_spec_set", "PUT", "/types/{type.id}/extra_specs/c", {"c": "e"}, user="admin"),
    req("type_spec_get", "GET", "/types/{type.id}/extra_specs/c", user="admin"),
    req("type_spec_delete", "DELETE", "/types/{type.id}/extra_specs/c", user="admin"),
    req("type_spec_gone", "DELETE", "/types/{type.id}/extra_specs/c", user="admin"),
    req("type_missing", "GET", f"/types/{MISSING_ID}"),
    req("type_private", "PUT", "/types/{type.id}", {"volume_type": {"is_public": False}}, user="admin"),
    req("type_hidden", "GET", "/types/{type.id}"),
    req("type_access", "GET", "/types/{type.id}/os-volume-type-access", user="admin"),
    req("type_access_demo", "GET", "/types/{types.volume_types.0.id}/os-volume-type-access"),
    req("type_give", "POST", "/types/{type.id}/action", {"addProjectAccess": {"project": "{project.demo}"}}, user="admin"),
    req("type_give_again", "POST", "/types/{type.id}/action", {"addProjectAccess": {"project": "{project.demo}"}}, user="admin"),
    req("type_given", "GET", "/types/{type.id}/os-volume-type-access", user="admin"),
    req("type_seen", "GET", "/types/{type.id}"),
    req("type_take", "POST", "/types/{type.id}/action", {"removeProjectAccess": {"project": "{project.demo}"}}, user="admin"),
    req("type_taken", "POST", "/types/{type.id}/action", {"removeProjectAccess": {"project": "{project.demo}"}}, user="admin"),
    req("type_public", "PUT", "/types/{type.id}", {"volume_type": {"is_public": True}}, user="admin"),
    req("type_no_list", "GET", "/types/{type.id}/os-volume-type-access", user="admin"),
    req("type_no_gift", "POST", "/types/{type.id}/action", {"addProjectAccess": {"project": "{project.demo}"}}, user="admin"),
    req("type_delete", "DELETE", "/types/{type.id}", user="admin"),
    req("backups", "GET", "/backups/detail"),
    req("limits", "GET", "/limits"),
    req("zones", "GET", "/os-availability-zone"),
    req("nowhere", "GET", "/nowhere"),
    req("too_new", "GET", "/volumes", version="3.900"),
]

REST = [
    Call("images_id", "image", "GET", "/v2/images/{tiny.images.0.id}"),
    Call("images_missing", "image", "GET", f"/v2/images/{MISSING_ID}"),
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
    Call("credential_missing", "identity", "GET", f"/users/{{user.demo}}/application_credentials/{MISSING_ID}"),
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

SCENARIO = [*VOLUMES, *SNAPSHOTS, *ATTACHMENTS, *TYPES, *REST]

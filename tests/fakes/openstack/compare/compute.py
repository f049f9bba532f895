"""Nova scenarios."""

from typing import Any

from scenario import Call

MISSING_ID = "00000000-0000-4000-8000-000000000000"
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJmVvl0RkfHDwZfLNfZfDgBhGxOSAFfOFrpQGEUPHkXe cmp"


def req(name: str, method: str, path: str, body: Any = None, version: str = "2.96", user: str = "demo") -> Call:
    """Builds a Nova call."""
    return Call(name, "compute", method, path, body, version, user)


def until(name: str, path: str, status: str) -> Call:
    """Waits for a server."""
    return Call(name, "compute", "GET", path, until=status)


def volume_until(name: str, volume: str, status: str) -> Call:
    """Waits for a volume."""
    return Call(name, "block-storage", "GET", f"/volumes/{volume}", until=status)


FLAVORS = [
    req("flavors", "GET", "/flavors?sort_key=name"),
    req("flavors_detail", "GET", "/flavors/detail?sort_key=name"),
    req("flavors_old", "GET", "/flavors/detail?sort_key=name", version=""),
    req("flavor_get", "GET", "/flavors/{flavors.flavors.0.id}"),
    req("flavor_missing", "GET", "/flavors/cmp-none"),
    req("flavor_demo", "POST", "/flavors", {"flavor": {"name": "cmp-f", "ram": 64, "vcpus": 1, "disk": 1}}),
    req(
        "flavor",
        "POST",
        "/flavors",
        {
            "flavor": {
                "name": "cmp-flavor",
                "id": "cmp-1",
                "ram": 64,
                "vcpus": 1,
                "disk": 1,
                "os-flavor-access:is_public": False,
                "description": "of a comparison",
            }
        },
        user="admin",
    ),
    req("flavor_again", "POST", "/flavors", {"flavor": {"name": "cmp-flavor", "ram": 64, "vcpus": 1, "disk": 1}}, user="admin"),
    req("flavor_same_id", "POST", "/flavors", {"flavor": {"name": "cmp-2", "id": "cmp-1", "ram": 64, "vcpus": 1, "disk": 1}}, user="admin"),
    req("flavor_no_ram", "POST", "/flavors", {"flavor": {"name": "cmp-3", "vcpus": 1, "disk": 1}}, user="admin"),
    req("flavor_odd", "POST", "/flavors", {"flavor": {"name": "cmp-3", "ram": 1, "vcpus": 1, "disk": 1, "colour": 1}}, user="admin"),
    req("flavor_hidden", "GET", "/flavors/cmp-1"),
    req("access", "GET", "/flavors/cmp-1/os-flavor-access", user="admin"),
    req("access_add", "POST", "/flavors/cmp-1/action", {"addTenantAccess": {"tenant": "{project.demo}"}}, user="admin"),
    req("access_again", "POST", "/flavors/cmp-1/action", {"addTenantAccess": {"tenant": "{project.demo}"}}, user="admin"),
    req("flavor_seen", "GET", "/flavors/cmp-1"),
    req("access_remove", "POST", "/flavors/cmp-1/action", {"removeTenantAccess": {"tenant": "{project.demo}"}}, user="admin"),
    req("access_gone", "POST", "/flavors/cmp-1/action", {"removeTenantAccess": {"tenant": "{project.demo}"}}, user="admin"),
    req("specs", "POST", "/flavors/cmp-1/os-extra_specs", {"extra_specs": {"hw:cpu_policy": "shared"}}, user="admin"),
    req("spec", "PUT", "/flavors/cmp-1/os-extra_specs/cmp", {"cmp": "1"}, user="admin"),
    req("spec_get", "GET", "/flavors/cmp-1/os-extra_specs/cmp", user="admin"),
    req("specs_get", "GET", "/flavors/cmp-1/os-extra_specs", user="admin"),
    req("spec_delete", "DELETE", "/flavors/cmp-1/os-extra_specs/cmp", user="admin"),
    req("spec_gone", "DELETE", "/flavors/cmp-1/os-extra_specs/cmp", user="admin"),
    req("flavor_delete", "DELETE", "/flavors/cmp-1", user="admin"),
    req("flavor_gone", "DELETE", "/flavors/cmp-1", user="admin"),
]

KEYS = [
    req("key", "POST", "/os-keypairs", {"keypair": {"name": "cmp-key", "public_key": KEY}}),
    req("key_again", "POST", "/os-keypairs", {"keypair": {"name": "cmp-key", "public_key": KEY}}),
    req("key_none", "POST", "/os-keypairs", {"keypair": {"name": "cmp-key-2"}}),
    req("key_made", "POST", "/os-keypairs", {"keypair": {"name": "cmp-key-2"}}, version="2.60"),
    req("key_bad", "POST", "/os-keypairs", {"keypair": {"name": "cmp-key-3", "public_key": "ssh-rsa x"}}),
    req("key_odd", "POST", "/os-keypairs", {"keypair": {"name": "cmp-key-3", "public_key": KEY, "colour": 1}}),
    req("key_get", "GET", "/os-keypairs/cmp-key"),
    req("key_old", "GET", "/os-keypairs/cmp-key", version=""),
    req("key_list", "GET", "/os-keypairs"),
    req("key_delete", "DELETE", "/os-keypairs/cmp-key-2"),
    req("key_missing", "GET", "/os-keypairs/cmp-key-2"),
    req("key_delete_missing", "DELETE", "/os-keypairs/cmp-key-2"),
]

GROUPS = [
    req("group_old", "POST", "/os-server-groups", {"server_group": {"name": "cmp-old", "policies": ["affinity"]}}, version="2.60"),
    req("group", "POST", "/os-server-groups", {"server_group": {"name": "cmp-group", "policy": "soft-anti-affinity"}}),
    req(
        "group_rules",
        "POST",
        "/os-server-groups",
        {"server_group": {"name": "cmp-rules", "policy": "anti-affinity", "rules": {"max_server_per_host": 3}}},
    ),
    req(
        "group_wrong_rules",
        "POST",
        "/os-server-groups",
        {"server_group": {"name": "cmp-rules", "policy": "affinity", "rules": {"max_server_per_host": 3}}},
    ),
    req("group_wrong", "POST", "/os-server-groups", {"server_group": {"name": "cmp-x", "policies": ["affinity"]}}),
    req("group_bad", "POST", "/os-server-groups", {"server_group": {"name": "cmp-x", "policy": "near"}}),
    req("group_get_old", "GET", "/os-server-groups/{group.id}", version="2.60"),
    req("group_get", "GET", "/os-server-groups/{group.id}"),
    req("group_missing", "GET", f"/os-server-groups/{MISSING_ID}"),
    req("group_delete", "DELETE", "/os-server-groups/{group_rules.id}"),
    req("group_delete_again", "DELETE", "/os-server-groups/{group_rules.id}"),
    req("group_old_delete", "DELETE", "/os-server-groups/{group_old.id}"),
]


def server(name: str, **more: Any) -> dict[str, Any]:
    """Returns the request body for a small server without ports."""
    fields = {"name": name, "flavorRef": "{nano.flavors.0.id}", "imageRef": "{tiny.images.0.id}", "networks": "none"}
    return {"server": {**fields, **more}}


BEFORE = [
    Call("tiny", "image", "GET", "/v2/images?name=tiny"),
    Call("private", "network", "GET", "/v2.0/networks?name=private"),
    Call("public", "network", "GET", "/v2.0/networks?name=public"),
    req("nano", "GET", "/flavors/detail?sort_key=memory_mb"),
]

REFUSED = [
    req("no_name", "POST", "/servers", {"server": {"flavorRef": "1", "networks": "none"}}),
    req("no_networks", "POST", "/servers", {"server": {"name": "cmp-x", "flavorRef": "1"}}),
    req("empty_name", "POST", "/servers", server("")),
    req("odd", "POST", "/servers", server("cmp-x", colour="red")),
    req("personality", "POST", "/servers", server("cmp-x", personality=[{"path": "/a", "contents": "eA=="}])),
    req("tags_early", "POST", "/servers", server("cmp-x", tags=["a"]), version="2.51"),
    req("no_flavor", "POST", "/servers", server("cmp-x", flavorRef="cmp-none")),
    req("no_image", "POST", "/servers", server("cmp-x", imageRef=MISSING_ID)),
    req("image_is_none", "POST", "/servers", server("cmp-x", imageRef="")),
    req("no_key", "POST", "/servers", server("cmp-x", key_name="cmp-none")),
    req(
        "no_group",
        "POST",
        "/servers",
        server("cmp-x", networks=[{"uuid": "{private.networks.0.id}"}], security_groups=[{"name": "cmp-none"}]),
    ),
    req("no_network", "POST", "/servers", server("cmp-x", networks=[{"uuid": MISSING_ID}])),
    req("no_port", "POST", "/servers", server("cmp-x", networks=[{"port": MISSING_ID}])),
    req("bad_network", "POST", "/servers", server("cmp-x", networks="some")),
    req("outside", "POST", "/servers", server("cmp-x", networks=[{"uuid": "{public.networks.0.id}"}])),
    req("bad_data", "POST", "/servers", server("cmp-x", user_data="not base64!")),
    req("bad_metadata", "POST", "/servers", server("cmp-x", metadata={"a": 1})),
    req("bad_zone", "POST", "/servers", server("cmp-x", availability_zone="mars")),
    req("no_server_group", "POST", "/servers", {**server("cmp-x"), "os:scheduler_hints": {"group": MISSING_ID}}),
    req(
        "no_volume",
        "POST",
        "/servers",
        server(
            "cmp-x",
            imageRef="",
            block_device_mapping_v2=[{"boot_index": 0, "uuid": MISSING_ID, "source_type": "volume", "destination_type": "volume"}],
        ),
    ),
    req(
        "no_size",
        "POST",
        "/servers",
        server(
            "cmp-x",
            imageRef="",
            block_device_mapping_v2=[{"boot_index": 0, "uuid": "{tiny.images.0.id}", "source_type": "image", "destination_type": "volume"}],
        ),
    ),
    req("missing", "GET", f"/servers/{MISSING_ID}"),
    req("delete_missing", "DELETE", f"/servers/{MISSING_ID}"),
    req("too_new", "GET", "/servers", version="2.900"),
    req("not_a_version", "GET", "/servers", version="two"),
    req("nowhere", "GET", "/nowhere"),
]

LIFE = [
    Call("port", "network", "POST", "/v2.0/ports", {"port": {"network_id": "{private.networks.0.id}", "name": "cmp-own"}}),
    req(
        "made",
        "POST",
        "/servers",
        {
            **server(
                "cmp-server",
                networks=[{"port": "{port.id}"}, {"uuid": "{private.networks.0.id}"}],
                key_name="cmp-key",
                metadata={"a": "b"},
                tags=["one", "two"],
                user_data="aGVsbG8=",
                config_drive=True,
                description="of a comparison",
            ),
            "os:scheduler_hints": {"group": "{group.id}"},
        },
    ),
    until("active", "/servers/{made.id}", "ACTIVE"),
    req("get", "GET", "/servers/{made.id}"),
    req("get_old", "GET", "/servers/{made.id}", version=""),
    req("get_26", "GET", "/servers/{made.id}", version="2.26"),
    req("get_admin", "GET", "/servers/{made.id}", user="admin"),
    req("group_with_server", "GET", "/os-server-groups/{group.id}"),
    Call("its_ports", "network", "GET", "/v2.0/ports?device_id={made.id}&sort_key=name&sort_dir=asc"),
    req("port_taken", "POST", "/servers", server("cmp-x", networks=[{"port": "{port.id}"}])),
    req("detail", "GET", "/servers/detail?name=^cmp-s"),
    req("list", "GET", "/servers?name=^cmp-s"),
    req("list_tags", "GET", "/servers?tags=one,two"),
    req("list_status", "GET", "/servers?status=ACTIVE&name=cmp"),
    req("list_page", "GET", "/servers?limit=1&name=cmp"),
    req("list_marker", "GET", f"/servers?name=cmp&marker={MISSING_ID}"),
    req("list_bad", "GET", "/servers?limit=x"),
    req("list_none", "GET", "/servers/detail?name=cmp-none"),
    req("rename", "PUT", "/servers/{made.id}", {"server": {"name": "cmp-server-2"}}),
    req("rename_odd", "PUT", "/servers/{made.id}", {"server": {"colour": "red"}}),
    req("metadata", "GET", "/servers/{made.id}/metadata"),
    req("metadata_add", "POST", "/servers/{made.id}/metadata", {"metadata": {"c": "d"}}),
    req("metadata_set", "PUT", "/servers/{made.id}/metadata", {"metadata": {"e": "f"}}),
    req("metadata_one", "PUT", "/servers/{made.id}/metadata/g", {"meta": {"g": "h"}}),
    req("metadata_get", "GET", "/servers/{made.id}/metadata/g"),
    req("metadata_delete", "DELETE", "/servers/{made.id}/metadata/g"),
    req("metadata_gone", "DELETE", "/servers/{made.id}/metadata/g"),
    req("tags", "GET", "/servers/{made.id}/tags"),
    req("tag_add", "PUT", "/servers/{made.id}/tags/three"),
    req("tag_again", "PUT", "/servers/{made.id}/tags/three"),
    req("tag_delete", "DELETE", "/servers/{made.id}/tags/three"),
    req("tag_gone", "DELETE", "/servers/{made.id}/tags/three"),
    req("tags_set", "PUT", "/servers/{made.id}/tags", {"tags": ["x"]}),
    req("interfaces", "GET", "/servers/{made.id}/os-interface"),
    req("interface_busy", "POST", "/servers/{made.id}/os-interface", {"interfaceAttachment": {"port_id": "{port.id}"}}),
    req("interface_none", "POST", "/servers/{made.id}/os-interface", {"interfaceAttachment": {"port_id": MISSING_ID}}),
    req("interface", "POST", "/servers/{made.id}/os-interface", {"interfaceAttachment": {"net_id": "{private.networks.0.id}"}}),
    req("interface_get", "GET", "/servers/{made.id}/os-interface/{interface.port_id}"),
    req("interface_off", "DELETE", "/servers/{made.id}/os-interface/{interface.port_id}"),
    req("interface_missing", "DELETE", f"/servers/{{made.id}}/os-interface/{MISSING_ID}"),
    Call("interface_gone", "network", "GET", "/v2.0/ports/{interface.port_id}", until="gone"),
    req("action_odd", "POST", "/servers/{made.id}/action", {"dance": None}),
    req("start_running", "POST", "/servers/{made.id}/action", {"os-start": None}),
    req("stop", "POST", "/servers/{made.id}/action", {"os-stop": None}),
    until("stopped", "/servers/{made.id}", "SHUTOFF"),
    req("get_stopped", "GET", "/servers/{made.id}"),
    req("start", "POST", "/servers/{made.id}/action", {"os-start": None}),
    until("started", "/servers/{made.id}", "ACTIVE"),
    req("reboot_odd", "POST", "/servers/{made.id}/action", {"reboot": {"type": "GENTLE"}}),
    req("reboot", "POST", "/servers/{made.id}/action", {"reboot": {"type": "HARD"}}),
    until("rebooted", "/servers/{made.id}", "ACTIVE"),
    req("resize_same", "POST", "/servers/{made.id}/action", {"resize": {"flavorRef": "{nano.flavors.0.id}"}}),
    req("resize_none", "POST", "/servers/{made.id}/action", {"resize": {"flavorRef": "cmp-none"}}),
    req("confirm_early", "POST", "/servers/{made.id}/action", {"confirmResize": None}),
    req("resize", "POST", "/servers/{made.id}/action", {"resize": {"flavorRef": "{nano.flavors.1.id}"}}),
    until("resized", "/servers/{made.id}", "VERIFY_RESIZE"),
    req("get_resized", "GET", "/servers/{made.id}"),
    req("confirm", "POST", "/servers/{made.id}/action", {"confirmResize": None}),
    until("confirmed", "/servers/{made.id}", "ACTIVE"),
    req("rebuild_none", "POST", "/servers/{made.id}/action", {"rebuild": {"imageRef": MISSING_ID}}),
    req("rebuild", "POST", "/servers/{made.id}/action", {"rebuild": {"imageRef": "{tiny.images.0.id}"}}),
    until("rebuilt", "/servers/{made.id}", "ACTIVE"),
    req("console_output", "POST", "/servers/{made.id}/action", {"os-getConsoleOutput": {"length": 5}}),
    req("lock", "POST", "/servers/{made.id}/action", {"lock": None}),
    req("get_locked", "GET", "/servers/{made.id}"),
    req("unlock", "POST", "/servers/{made.id}/action", {"unlock": None}),
]

DISKS = [
    Call("volume", "block-storage", "POST", "/volumes", {"volume": {"name": "cmp-volume", "size": 1}}),
    volume_until("volume_there", "{volume.id}", "available"),
    req("attach_none", "POST", "/servers/{made.id}/os-volume_attachments", {"volumeAttachment": {"volumeId": MISSING_ID}}),
    req("attach_odd", "POST", "/servers/{made.id}/os-volume_attachments", {"volumeAttachment": {"volumeId": "{volume.id}", "x": 1}}),
    req("attach", "POST", "/servers/{made.id}/os-volume_attachments", {"volumeAttachment": {"volumeId": "{volume.id}"}}),
    volume_until("volume_used", "{volume.id}", "in-use"),
    req("attach_again", "POST", "/servers/{made.id}/os-volume_attachments", {"volumeAttachment": {"volumeId": "{volume.id}"}}),
    req("attached", "GET", "/servers/{made.id}/os-volume_attachments"),
    req("attached_old", "GET", "/servers/{made.id}/os-volume_attachments/{volume.id}", version=""),
    req("attached_one", "GET", "/servers/{made.id}/os-volume_attachments/{volume.id}"),
    req("attached_missing", "GET", f"/servers/{{made.id}}/os-volume_attachments/{MISSING_ID}"),
    req("get_with_volume", "GET", "/servers/{made.id}"),
    Call("volume_held", "block-storage", "GET", "/volumes/{volume.id}"),
    Call("volume_needed", "block-storage", "DELETE", "/volumes/{volume.id}"),
    req("detach_missing", "DELETE", f"/servers/{{made.id}}/os-volume_attachments/{MISSING_ID}"),
    req("detach", "DELETE", "/servers/{made.id}/os-volume_attachments/{volume.id}"),
    volume_until("volume_free", "{volume.id}", "available"),
    Call("volume_after", "block-storage", "GET", "/volumes/{volume.id}"),
    Call("volume_delete", "block-storage", "DELETE", "/volumes/{volume.id}"),
    req(
        "from_volume",
        "POST",
        "/servers",
        server(
            "cmp-from-volume",
            imageRef="",
            block_device_mapping_v2=[
                {
                    "boot_index": 0,
                    "uuid": "{tiny.images.0.id}",
                    "source_type": "image",
                    "destination_type": "volume",
                    "volume_size": 1,
                    "delete_on_termination": True,
                }
            ],
        ),
    ),
    until("from_volume_active", "/servers/{from_volume.id}", "ACTIVE"),
    req("from_volume_get", "GET", "/servers/{from_volume.id}"),
    Call("root", "block-storage", "GET", "/volumes/{from_volume_get.os-extended-volumes:volumes_attached.0.id}"),
    req("root_detach", "DELETE", "/servers/{from_volume.id}/os-volume_attachments/{root.id}"),
    req("from_volume_delete", "DELETE", "/servers/{from_volume.id}"),
    until("from_volume_gone", "/servers/{from_volume.id}", "gone"),
    Call("root_gone", "block-storage", "GET", "/volumes/{root.id}", until="gone"),
]

MORE = [
    req("auto", "POST", "/servers", server("cmp-auto", networks="auto")),
    until("auto_active", "/servers/{auto.id}", "ACTIVE"),
    req("auto_get", "GET", "/servers/{auto.id}"),
    req("by_time", "GET", "/servers?changes-since={auto_get.updated}&name=cmp-auto"),
    req("by_future", "GET", "/servers?changes-since=2099-01-01T00:00:00Z"),
    req("by_bad_time", "GET", "/servers?changes-since=yesterday"),
    req("its_groups", "GET", "/servers/{auto.id}/os-security-groups"),
    Call("new_group", "network", "POST", "/v2.0/security-groups", {"security_group": {"name": "cmp-sg"}}),
    req("group_add", "POST", "/servers/{auto.id}/action", {"addSecurityGroup": {"name": "cmp-sg"}}),
    req("group_add_none", "POST", "/servers/{auto.id}/action", {"addSecurityGroup": {"name": "cmp-none"}}),
    req("group_remove", "POST", "/servers/{auto.id}/action", {"removeSecurityGroup": {"name": "cmp-sg"}}),
    req("group_removed", "POST", "/servers/{auto.id}/action", {"removeSecurityGroup": {"name": "cmp-sg"}}),
    req("console", "POST", "/servers/{auto.id}/remote-consoles", {"remote_console": {"protocol": "vnc", "type": "novnc"}}),
    req("console_odd", "POST", "/servers/{auto.id}/remote-consoles", {"remote_console": {"protocol": "x", "type": "novnc"}}),
    req("addresses", "GET", "/servers/{auto.id}/ips"),
    req("pause", "POST", "/servers/{auto.id}/action", {"pause": None}),
    until("paused", "/servers/{auto.id}", "PAUSED"),
    req("resize_paused", "POST", "/servers/{auto.id}/action", {"resize": {"flavorRef": "{nano.flavors.1.id}"}}),
    req("unpause", "POST", "/servers/{auto.id}/action", {"unpause": None}),
    until("unpaused", "/servers/{auto.id}", "ACTIVE"),
    req("auto_resize", "POST", "/servers/{auto.id}/action", {"resize": {"flavorRef": "{nano.flavors.1.id}"}}),
    until("auto_resized", "/servers/{auto.id}", "VERIFY_RESIZE"),
    req("resized_reboot", "POST", "/servers/{auto.id}/action", {"reboot": {"type": "SOFT"}}),
    req("revert", "POST", "/servers/{auto.id}/action", {"revertResize": None}),
    until("reverted", "/servers/{auto.id}", "ACTIVE"),
    req("auto_lock", "POST", "/servers/{auto.id}/action", {"lock": None}),
    req("locked_stop", "POST", "/servers/{auto.id}/action", {"os-stop": None}),
    req("locked_delete", "DELETE", "/servers/{auto.id}"),
    req("auto_unlock", "POST", "/servers/{auto.id}/action", {"unlock": None}),
    req("auto_delete", "DELETE", "/servers/{auto.id}"),
    until("auto_gone", "/servers/{auto.id}", "gone"),
    Call("new_group_gone", "network", "DELETE", "/v2.0/security-groups/{new_group.id}"),
    req(
        "old",
        "POST",
        "/servers",
        {"server": {"name": "cmp-old", "flavorRef": "{nano.flavors.0.id}", "imageRef": "{tiny.images.0.id}"}},
        version="",
    ),
    until("old_active", "/servers/{old.id}", "ACTIVE"),
    req("old_delete", "DELETE", "/servers/{old.id}"),
    req("fixed", "POST", "/servers", server("cmp-fixed", networks=[{"uuid": "{private.networks.0.id}", "fixed_ip": "10.0.60.60"}])),
    until("fixed_active", "/servers/{fixed.id}", "ACTIVE"),
    req("fixed_taken", "POST", "/servers", server("cmp-x", networks=[{"uuid": "{private.networks.0.id}", "fixed_ip": "10.0.60.60"}])),
    req("fixed_bad", "POST", "/servers", server("cmp-x", networks=[{"uuid": "{private.networks.0.id}", "fixed_ip": "x"}])),
    req("fixed_delete", "DELETE", "/servers/{fixed.id}"),
    req("pair", "POST", "/servers", server("cmp-pair", min_count=2, return_reservation_id=True)),
    req("pair_bad", "POST", "/servers", server("cmp-pair", min_count=3, max_count=2)),
]

END = [
    req("delete", "DELETE", "/servers/{made.id}"),
    until("deleted", "/servers/{made.id}", "gone"),
    Call("port_free", "network", "GET", "/v2.0/ports/{port.id}"),
    Call("port_delete", "network", "DELETE", "/v2.0/ports/{port.id}"),
    Call("ports_left", "network", "GET", "/v2.0/ports?device_id={made.id}"),
    req("group_left", "GET", "/os-server-groups/{group.id}"),
    req("group_end", "DELETE", "/os-server-groups/{group.id}"),
    req("key_end", "DELETE", "/os-keypairs/cmp-key"),
    req("zones", "GET", "/os-availability-zone"),
    req("limits", "GET", "/limits"),
]

SCENARIO = [*BEFORE, *FLAVORS, *KEYS, *GROUPS, *REFUSED, *LIFE, *DISKS, *MORE, *END]

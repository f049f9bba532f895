"""Nova scenarios."""

from typing import Any

from story import Call

NOBODY = "00000000-0000-4000-8000-000000000000"
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJmVvl0RkfHDwZfLNfZfDgBhGxOSAFfOFrpQGEUPHkXe cmp"


def ask(name: str, method: str, path: str, body: Any = None, version: str = "2.96", user: str = "demo") -> Call:
    """Builds a Nova call."""
    return Call(name, "compute", method, path, body, version, user)


def until(name: str, path: str, status: str) -> Call:
    """Waits for a server."""
    return Call(name, "compute", "GET", path, until=status)


def volume_until(name: str, volume: str, status: str) -> Call:
    """Waits for a volume."""
    return Call(name, "block-storage", "GET", f"/volumes/{volume}", until=status)


FLAVORS = [
    ask("flavors", "GET", "/flavors?sort_key=name"),
    ask("flavors_detail", "GET", "/flavors/detail?sort_key=name"),
    ask("flavors_old", "GET", "/flavors/detail?sort_key=name", version=""),
    ask("flavor_get", "GET", "/flavors/{flavors.flavors.0.id}"),
    ask("flavor_missing", "GET", "/flavors/cmp-none"),
    ask("flavor_demo", "POST", "/flavors", {"flavor": {"name": "cmp-f", "ram": 64, "vcpus": 1, "disk": 1}}),
    ask(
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
    ask("flavor_again", "POST", "/flavors", {"flavor": {"name": "cmp-flavor", "ram": 64, "vcpus": 1, "disk": 1}}, user="admin"),
    ask("flavor_same_id", "POST", "/flavors", {"flavor": {"name": "cmp-2", "id": "cmp-1", "ram": 64, "vcpus": 1, "disk": 1}}, user="admin"),
    ask("flavor_no_ram", "POST", "/flavors", {"flavor": {"name": "cmp-3", "vcpus": 1, "disk": 1}}, user="admin"),
    ask("flavor_odd", "POST", "/flavors", {"flavor": {"name": "cmp-3", "ram": 1, "vcpus": 1, "disk": 1, "colour": 1}}, user="admin"),
    ask("flavor_hidden", "GET", "/flavors/cmp-1"),
    ask("access", "GET", "/flavors/cmp-1/os-flavor-access", user="admin"),
    ask("access_add", "POST", "/flavors/cmp-1/action", {"addTenantAccess": {"tenant": "{project.demo}"}}, user="admin"),
    ask("access_again", "POST", "/flavors/cmp-1/action", {"addTenantAccess": {"tenant": "{project.demo}"}}, user="admin"),
    ask("flavor_seen", "GET", "/flavors/cmp-1"),
    ask("access_remove", "POST", "/flavors/cmp-1/action", {"removeTenantAccess": {"tenant": "{project.demo}"}}, user="admin"),
    ask("access_gone", "POST", "/flavors/cmp-1/action", {"removeTenantAccess": {"tenant": "{project.demo}"}}, user="admin"),
    ask("specs", "POST", "/flavors/cmp-1/os-extra_specs", {"extra_specs": {"hw:cpu_policy": "shared"}}, user="admin"),
    ask("spec", "PUT", "/flavors/cmp-1/os-extra_specs/cmp", {"cmp": "1"}, user="admin"),
    ask("spec_get", "GET", "/flavors/cmp-1/os-extra_specs/cmp", user="admin"),
    ask("specs_get", "GET", "/flavors/cmp-1/os-extra_specs", user="admin"),
    ask("spec_delete", "DELETE", "/flavors/cmp-1/os-extra_specs/cmp", user="admin"),
    ask("spec_gone", "DELETE", "/flavors/cmp-1/os-extra_specs/cmp", user="admin"),
    ask("flavor_delete", "DELETE", "/flavors/cmp-1", user="admin"),
    ask("flavor_gone", "DELETE", "/flavors/cmp-1", user="admin"),
]

KEYS = [
    ask("key", "POST", "/os-keypairs", {"keypair": {"name": "cmp-key", "public_key": KEY}}),
    ask("key_again", "POST", "/os-keypairs", {"keypair": {"name": "cmp-key", "public_key": KEY}}),
    ask("key_none", "POST", "/os-keypairs", {"keypair": {"name": "cmp-key-2"}}),
    ask("key_made", "POST", "/os-keypairs", {"keypair": {"name": "cmp-key-2"}}, version="2.60"),
    ask("key_bad", "POST", "/os-keypairs", {"keypair": {"name": "cmp-key-3", "public_key": "ssh-rsa x"}}),
    ask("key_odd", "POST", "/os-keypairs", {"keypair": {"name": "cmp-key-3", "public_key": KEY, "colour": 1}}),
    ask("key_get", "GET", "/os-keypairs/cmp-key"),
    ask("key_old", "GET", "/os-keypairs/cmp-key", version=""),
    ask("key_list", "GET", "/os-keypairs"),
    ask("key_delete", "DELETE", "/os-keypairs/cmp-key-2"),
    ask("key_missing", "GET", "/os-keypairs/cmp-key-2"),
    ask("key_delete_missing", "DELETE", "/os-keypairs/cmp-key-2"),
]

GROUPS = [
    ask("group_old", "POST", "/os-server-groups", {"server_group": {"name": "cmp-old", "policies": ["affinity"]}}, version="2.60"),
    ask("group", "POST", "/os-server-groups", {"server_group": {"name": "cmp-group", "policy": "soft-anti-affinity"}}),
    ask(
        "group_rules",
        "POST",
        "/os-server-groups",
        {"server_group": {"name": "cmp-rules", "policy": "anti-affinity", "rules": {"max_server_per_host": 3}}},
    ),
    ask(
        "group_wrong_rules",
        "POST",
        "/os-server-groups",
        {"server_group": {"name": "cmp-rules", "policy": "affinity", "rules": {"max_server_per_host": 3}}},
    ),
    ask("group_wrong", "POST", "/os-server-groups", {"server_group": {"name": "cmp-x", "policies": ["affinity"]}}),
    ask("group_bad", "POST", "/os-server-groups", {"server_group": {"name": "cmp-x", "policy": "near"}}),
    ask("group_get_old", "GET", "/os-server-groups/{group.id}", version="2.60"),
    ask("group_get", "GET", "/os-server-groups/{group.id}"),
    ask("group_missing", "GET", f"/os-server-groups/{NOBODY}"),
    ask("group_delete", "DELETE", "/os-server-groups/{group_rules.id}"),
    ask("group_delete_again", "DELETE", "/os-server-groups/{group_rules.id}"),
    ask("group_old_delete", "DELETE", "/os-server-groups/{group_old.id}"),
]


def server(name: str, **more: Any) -> dict[str, Any]:
    """Returns the request body for a small server without ports."""
    said = {"name": name, "flavorRef": "{nano.flavors.0.id}", "imageRef": "{tiny.images.0.id}", "networks": "none"}
    return {"server": {**said, **more}}


BEFORE = [
    Call("tiny", "image", "GET", "/v2/images?name=tiny"),
    Call("private", "network", "GET", "/v2.0/networks?name=private"),
    Call("public", "network", "GET", "/v2.0/networks?name=public"),
    ask("nano", "GET", "/flavors/detail?sort_key=memory_mb"),
]

REFUSED = [
    ask("no_name", "POST", "/servers", {"server": {"flavorRef": "1", "networks": "none"}}),
    ask("no_networks", "POST", "/servers", {"server": {"name": "cmp-x", "flavorRef": "1"}}),
    ask("empty_name", "POST", "/servers", server("")),
    ask("odd", "POST", "/servers", server("cmp-x", colour="red")),
    ask("personality", "POST", "/servers", server("cmp-x", personality=[{"path": "/a", "contents": "eA=="}])),
    ask("tags_early", "POST", "/servers", server("cmp-x", tags=["a"]), version="2.51"),
    ask("no_flavor", "POST", "/servers", server("cmp-x", flavorRef="cmp-none")),
    ask("no_image", "POST", "/servers", server("cmp-x", imageRef=NOBODY)),
    ask("image_is_none", "POST", "/servers", server("cmp-x", imageRef="")),
    ask("no_key", "POST", "/servers", server("cmp-x", key_name="cmp-none")),
    ask(
        "no_group",
        "POST",
        "/servers",
        server("cmp-x", networks=[{"uuid": "{private.networks.0.id}"}], security_groups=[{"name": "cmp-none"}]),
    ),
    ask("no_network", "POST", "/servers", server("cmp-x", networks=[{"uuid": NOBODY}])),
    ask("no_port", "POST", "/servers", server("cmp-x", networks=[{"port": NOBODY}])),
    ask("bad_network", "POST", "/servers", server("cmp-x", networks="some")),
    ask("outside", "POST", "/servers", server("cmp-x", networks=[{"uuid": "{public.networks.0.id}"}])),
    ask("bad_data", "POST", "/servers", server("cmp-x", user_data="not base64!")),
    ask("bad_metadata", "POST", "/servers", server("cmp-x", metadata={"a": 1})),
    ask("bad_zone", "POST", "/servers", server("cmp-x", availability_zone="mars")),
    ask("no_server_group", "POST", "/servers", {**server("cmp-x"), "os:scheduler_hints": {"group": NOBODY}}),
    ask(
        "no_volume",
        "POST",
        "/servers",
        server(
            "cmp-x",
            imageRef="",
            block_device_mapping_v2=[{"boot_index": 0, "uuid": NOBODY, "source_type": "volume", "destination_type": "volume"}],
        ),
    ),
    ask(
        "no_size",
        "POST",
        "/servers",
        server(
            "cmp-x",
            imageRef="",
            block_device_mapping_v2=[{"boot_index": 0, "uuid": "{tiny.images.0.id}", "source_type": "image", "destination_type": "volume"}],
        ),
    ),
    ask("missing", "GET", f"/servers/{NOBODY}"),
    ask("delete_missing", "DELETE", f"/servers/{NOBODY}"),
    ask("too_new", "GET", "/servers", version="2.900"),
    ask("not_a_version", "GET", "/servers", version="two"),
    ask("nowhere", "GET", "/nowhere"),
]

LIFE = [
    Call("port", "network", "POST", "/v2.0/ports", {"port": {"network_id": "{private.networks.0.id}", "name": "cmp-own"}}),
    ask(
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
    ask("get", "GET", "/servers/{made.id}"),
    ask("get_old", "GET", "/servers/{made.id}", version=""),
    ask("get_26", "GET", "/servers/{made.id}", version="2.26"),
    ask("get_admin", "GET", "/servers/{made.id}", user="admin"),
    ask("group_with_server", "GET", "/os-server-groups/{group.id}"),
    Call("its_ports", "network", "GET", "/v2.0/ports?device_id={made.id}&sort_key=name&sort_dir=asc"),
    ask("port_taken", "POST", "/servers", server("cmp-x", networks=[{"port": "{port.id}"}])),
    ask("detail", "GET", "/servers/detail?name=^cmp-s"),
    ask("list", "GET", "/servers?name=^cmp-s"),
    ask("list_tags", "GET", "/servers?tags=one,two"),
    ask("list_status", "GET", "/servers?status=ACTIVE&name=cmp"),
    ask("list_page", "GET", "/servers?limit=1&name=cmp"),
    ask("list_marker", "GET", f"/servers?name=cmp&marker={NOBODY}"),
    ask("list_bad", "GET", "/servers?limit=x"),
    ask("list_none", "GET", "/servers/detail?name=cmp-none"),
    ask("rename", "PUT", "/servers/{made.id}", {"server": {"name": "cmp-server-2"}}),
    ask("rename_odd", "PUT", "/servers/{made.id}", {"server": {"colour": "red"}}),
    ask("metadata", "GET", "/servers/{made.id}/metadata"),
    ask("metadata_add", "POST", "/servers/{made.id}/metadata", {"metadata": {"c": "d"}}),
    ask("metadata_set", "PUT", "/servers/{made.id}/metadata", {"metadata": {"e": "f"}}),
    ask("metadata_one", "PUT", "/servers/{made.id}/metadata/g", {"meta": {"g": "h"}}),
    ask("metadata_get", "GET", "/servers/{made.id}/metadata/g"),
    ask("metadata_delete", "DELETE", "/servers/{made.id}/metadata/g"),
    ask("metadata_gone", "DELETE", "/servers/{made.id}/metadata/g"),
    ask("tags", "GET", "/servers/{made.id}/tags"),
    ask("tag_add", "PUT", "/servers/{made.id}/tags/three"),
    ask("tag_again", "PUT", "/servers/{made.id}/tags/three"),
    ask("tag_delete", "DELETE", "/servers/{made.id}/tags/three"),
    ask("tag_gone", "DELETE", "/servers/{made.id}/tags/three"),
    ask("tags_set", "PUT", "/servers/{made.id}/tags", {"tags": ["x"]}),
    ask("interfaces", "GET", "/servers/{made.id}/os-interface"),
    ask("interface_busy", "POST", "/servers/{made.id}/os-interface", {"interfaceAttachment": {"port_id": "{port.id}"}}),
    ask("interface_none", "POST", "/servers/{made.id}/os-interface", {"interfaceAttachment": {"port_id": NOBODY}}),
    ask("interface", "POST", "/servers/{made.id}/os-interface", {"interfaceAttachment": {"net_id": "{private.networks.0.id}"}}),
    ask("interface_get", "GET", "/servers/{made.id}/os-interface/{interface.port_id}"),
    ask("interface_off", "DELETE", "/servers/{made.id}/os-interface/{interface.port_id}"),
    ask("interface_missing", "DELETE", f"/servers/{{made.id}}/os-interface/{NOBODY}"),
    Call("interface_gone", "network", "GET", "/v2.0/ports/{interface.port_id}", until="gone"),
    ask("action_odd", "POST", "/servers/{made.id}/action", {"dance": None}),
    ask("start_running", "POST", "/servers/{made.id}/action", {"os-start": None}),
    ask("stop", "POST", "/servers/{made.id}/action", {"os-stop": None}),
    until("stopped", "/servers/{made.id}", "SHUTOFF"),
    ask("get_stopped", "GET", "/servers/{made.id}"),
    ask("start", "POST", "/servers/{made.id}/action", {"os-start": None}),
    until("started", "/servers/{made.id}", "ACTIVE"),
    ask("reboot_odd", "POST", "/servers/{made.id}/action", {"reboot": {"type": "GENTLE"}}),
    ask("reboot", "POST", "/servers/{made.id}/action", {"reboot": {"type": "HARD"}}),
    until("rebooted", "/servers/{made.id}", "ACTIVE"),
    ask("resize_same", "POST", "/servers/{made.id}/action", {"resize": {"flavorRef": "{nano.flavors.0.id}"}}),
    ask("resize_none", "POST", "/servers/{made.id}/action", {"resize": {"flavorRef": "cmp-none"}}),
    ask("confirm_early", "POST", "/servers/{made.id}/action", {"confirmResize": None}),
    ask("resize", "POST", "/servers/{made.id}/action", {"resize": {"flavorRef": "{nano.flavors.1.id}"}}),
    until("resized", "/servers/{made.id}", "VERIFY_RESIZE"),
    ask("get_resized", "GET", "/servers/{made.id}"),
    ask("confirm", "POST", "/servers/{made.id}/action", {"confirmResize": None}),
    until("confirmed", "/servers/{made.id}", "ACTIVE"),
    ask("rebuild_none", "POST", "/servers/{made.id}/action", {"rebuild": {"imageRef": NOBODY}}),
    ask("rebuild", "POST", "/servers/{made.id}/action", {"rebuild": {"imageRef": "{tiny.images.0.id}"}}),
    until("rebuilt", "/servers/{made.id}", "ACTIVE"),
    ask("console_output", "POST", "/servers/{made.id}/action", {"os-getConsoleOutput": {"length": 5}}),
    ask("lock", "POST", "/servers/{made.id}/action", {"lock": None}),
    ask("get_locked", "GET", "/servers/{made.id}"),
    ask("unlock", "POST", "/servers/{made.id}/action", {"unlock": None}),
]

DISKS = [
    Call("volume", "block-storage", "POST", "/volumes", {"volume": {"name": "cmp-volume", "size": 1}}),
    volume_until("volume_there", "{volume.id}", "available"),
    ask("attach_none", "POST", "/servers/{made.id}/os-volume_attachments", {"volumeAttachment": {"volumeId": NOBODY}}),
    ask("attach_odd", "POST", "/servers/{made.id}/os-volume_attachments", {"volumeAttachment": {"volumeId": "{volume.id}", "x": 1}}),
    ask("attach", "POST", "/servers/{made.id}/os-volume_attachments", {"volumeAttachment": {"volumeId": "{volume.id}"}}),
    volume_until("volume_used", "{volume.id}", "in-use"),
    ask("attach_again", "POST", "/servers/{made.id}/os-volume_attachments", {"volumeAttachment": {"volumeId": "{volume.id}"}}),
    ask("attached", "GET", "/servers/{made.id}/os-volume_attachments"),
    ask("attached_old", "GET", "/servers/{made.id}/os-volume_attachments/{volume.id}", version=""),
    ask("attached_one", "GET", "/servers/{made.id}/os-volume_attachments/{volume.id}"),
    ask("attached_missing", "GET", f"/servers/{{made.id}}/os-volume_attachments/{NOBODY}"),
    ask("get_with_volume", "GET", "/servers/{made.id}"),
    Call("volume_held", "block-storage", "GET", "/volumes/{volume.id}"),
    Call("volume_needed", "block-storage", "DELETE", "/volumes/{volume.id}"),
    ask("detach_missing", "DELETE", f"/servers/{{made.id}}/os-volume_attachments/{NOBODY}"),
    ask("detach", "DELETE", "/servers/{made.id}/os-volume_attachments/{volume.id}"),
    volume_until("volume_free", "{volume.id}", "available"),
    Call("volume_after", "block-storage", "GET", "/volumes/{volume.id}"),
    Call("volume_delete", "block-storage", "DELETE", "/volumes/{volume.id}"),
    ask(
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
    ask("from_volume_get", "GET", "/servers/{from_volume.id}"),
    Call("root", "block-storage", "GET", "/volumes/{from_volume_get.os-extended-volumes:volumes_attached.0.id}"),
    ask("root_detach", "DELETE", "/servers/{from_volume.id}/os-volume_attachments/{root.id}"),
    ask("from_volume_delete", "DELETE", "/servers/{from_volume.id}"),
    until("from_volume_gone", "/servers/{from_volume.id}", "gone"),
    Call("root_gone", "block-storage", "GET", "/volumes/{root.id}", until="gone"),
]

MORE = [
    ask("auto", "POST", "/servers", server("cmp-auto", networks="auto")),
    until("auto_active", "/servers/{auto.id}", "ACTIVE"),
    ask("auto_get", "GET", "/servers/{auto.id}"),
    ask("by_time", "GET", "/servers?changes-since={auto_get.updated}&name=cmp-auto"),
    ask("by_future", "GET", "/servers?changes-since=2099-01-01T00:00:00Z"),
    ask("by_bad_time", "GET", "/servers?changes-since=yesterday"),
    ask("its_groups", "GET", "/servers/{auto.id}/os-security-groups"),
    Call("new_group", "network", "POST", "/v2.0/security-groups", {"security_group": {"name": "cmp-sg"}}),
    ask("group_add", "POST", "/servers/{auto.id}/action", {"addSecurityGroup": {"name": "cmp-sg"}}),
    ask("group_add_none", "POST", "/servers/{auto.id}/action", {"addSecurityGroup": {"name": "cmp-none"}}),
    ask("group_remove", "POST", "/servers/{auto.id}/action", {"removeSecurityGroup": {"name": "cmp-sg"}}),
    ask("group_removed", "POST", "/servers/{auto.id}/action", {"removeSecurityGroup": {"name": "cmp-sg"}}),
    ask("console", "POST", "/servers/{auto.id}/remote-consoles", {"remote_console": {"protocol": "vnc", "type": "novnc"}}),
    ask("console_odd", "POST", "/servers/{auto.id}/remote-consoles", {"remote_console": {"protocol": "x", "type": "novnc"}}),
    ask("addresses", "GET", "/servers/{auto.id}/ips"),
    ask("pause", "POST", "/servers/{auto.id}/action", {"pause": None}),
    until("paused", "/servers/{auto.id}", "PAUSED"),
    ask("resize_paused", "POST", "/servers/{auto.id}/action", {"resize": {"flavorRef": "{nano.flavors.1.id}"}}),
    ask("unpause", "POST", "/servers/{auto.id}/action", {"unpause": None}),
    until("unpaused", "/servers/{auto.id}", "ACTIVE"),
    ask("auto_resize", "POST", "/servers/{auto.id}/action", {"resize": {"flavorRef": "{nano.flavors.1.id}"}}),
    until("auto_resized", "/servers/{auto.id}", "VERIFY_RESIZE"),
    ask("resized_reboot", "POST", "/servers/{auto.id}/action", {"reboot": {"type": "SOFT"}}),
    ask("revert", "POST", "/servers/{auto.id}/action", {"revertResize": None}),
    until("reverted", "/servers/{auto.id}", "ACTIVE"),
    ask("auto_lock", "POST", "/servers/{auto.id}/action", {"lock": None}),
    ask("locked_stop", "POST", "/servers/{auto.id}/action", {"os-stop": None}),
    ask("locked_delete", "DELETE", "/servers/{auto.id}"),
    ask("auto_unlock", "POST", "/servers/{auto.id}/action", {"unlock": None}),
    ask("auto_delete", "DELETE", "/servers/{auto.id}"),
    until("auto_gone", "/servers/{auto.id}", "gone"),
    Call("new_group_gone", "network", "DELETE", "/v2.0/security-groups/{new_group.id}"),
    ask(
        "old",
        "POST",
        "/servers",
        {"server": {"name": "cmp-old", "flavorRef": "{nano.flavors.0.id}", "imageRef": "{tiny.images.0.id}"}},
        version="",
    ),
    until("old_active", "/servers/{old.id}", "ACTIVE"),
    ask("old_delete", "DELETE", "/servers/{old.id}"),
    ask("fixed", "POST", "/servers", server("cmp-fixed", networks=[{"uuid": "{private.networks.0.id}", "fixed_ip": "10.0.60.60"}])),
    until("fixed_active", "/servers/{fixed.id}", "ACTIVE"),
    ask("fixed_taken", "POST", "/servers", server("cmp-x", networks=[{"uuid": "{private.networks.0.id}", "fixed_ip": "10.0.60.60"}])),
    ask("fixed_bad", "POST", "/servers", server("cmp-x", networks=[{"uuid": "{private.networks.0.id}", "fixed_ip": "x"}])),
    ask("fixed_delete", "DELETE", "/servers/{fixed.id}"),
    ask("pair", "POST", "/servers", server("cmp-pair", min_count=2, return_reservation_id=True)),
    ask("pair_bad", "POST", "/servers", server("cmp-pair", min_count=3, max_count=2)),
]

END = [
    ask("delete", "DELETE", "/servers/{made.id}"),
    until("deleted", "/servers/{made.id}", "gone"),
    Call("port_free", "network", "GET", "/v2.0/ports/{port.id}"),
    Call("port_delete", "network", "DELETE", "/v2.0/ports/{port.id}"),
    Call("ports_left", "network", "GET", "/v2.0/ports?device_id={made.id}"),
    ask("group_left", "GET", "/os-server-groups/{group.id}"),
    ask("group_end", "DELETE", "/os-server-groups/{group.id}"),
    ask("key_end", "DELETE", "/os-keypairs/cmp-key"),
    ask("zones", "GET", "/os-availability-zone"),
    ask("limits", "GET", "/limits"),
]

STORY = [*BEFORE, *FLAVORS, *KEYS, *GROUPS, *REFUSED, *LIFE, *DISKS, *MORE, *END]

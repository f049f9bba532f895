"""Sample values for the Nova types."""

from typing import Any

from ..case import param, ref
from .library import EXTERNAL_NETWORK, FLAVORS, IMAGE, PUBLIC_KEYS, SERVER
from .model import TypeSamples, Values, either

SUBNETS = ("subnet_a", "subnet_b")
NET_A = {"network": ref("net_a")}
NET_B = {"network": ref("net_b")}
SCRIPTS = ("#!/bin/sh\necho first\n", "#!/bin/sh\necho second\n")
NO_IMAGE = {"image": None}


def networks(*values: list[Any]) -> Values:
    """Returns a change of a server's `networks`."""
    return Values(*values, needs=SUBNETS, removable=False)


def replaced(**given: Any) -> Values:
    """Returns a change that replaces a server with the given properties."""
    return Values(*SCRIPTS, given=given, needs=SUBNETS[:1], removable=False)


def boot_volume(side: str, **extra: Any) -> list[Any]:
    """Returns a `block_device_mapping_v2` that boots from a library volume."""
    return [{"volume_id": ref(f"@boot_{side}"), "boot_index": 0, **extra}]


SERVER_PROPERTIES: dict[str, Values | str] = {
    "image": Values(IMAGE, param("image_b"), removable=False),
    "image/replace": Values(
        IMAGE, param("image_b"), given={"image_update_policy": "REPLACE"}, removable=False
    ),
    "flavor": Values(*FLAVORS),
    "flavor/replace": Values(*FLAVORS, given={"flavor_update_policy": "REPLACE"}),
    "flavor_update_policy": Values("REPLACE", "RESIZE"),
    "image_update_policy": Values("REPLACE", "REBUILD_PRESERVE_EPHEMERAL"),
    "block_device_mapping": Values(
        *([{"device_name": "vdb", "volume_id": ref(f"@volume_{side}")}] for side in "ab")
    ),
    "block_device_mapping_v2": Values(
        boot_volume("a"), boot_volume("b"), given=NO_IMAGE, removable=False
    ),
    "block_device_mapping_v2/image": Values(
        *(
            [{"image": IMAGE, "volume_size": size, "boot_index": 0, "delete_on_termination": True}]
            for size in (1, 2)
        ),
        given=NO_IMAGE,
        removable=False,
    ),
    "key_name": either("key"),
    "admin_user": Values("first", "second"),
    "availability_zone": Values("nova"),
    "security_groups": Values(
        [ref("group_a")], [ref("group_b")], given={"networks": [NET_A]}, needs=SUBNETS[:1]
    ),
    "networks": networks([NET_A], [NET_B]),
    "networks/added": networks([NET_A], [NET_A, NET_B]),
    "networks/dropped": networks([NET_A, NET_B], [NET_B]),
    "networks/reordered": networks([NET_A, NET_B], [NET_B, NET_A]),
    "networks/none": networks([NET_A], SERVER["networks"]),
    "networks/uuid": networks([{"uuid": ref("net_a")}], [NET_A]),
    "networks/subnet": networks([{"subnet": ref("subnet_a")}], [{"subnet": ref("subnet_b")}]),
    "networks/narrowed": networks([NET_A], [{**NET_A, "subnet": ref("subnet_a")}]),
    "networks/port": networks(*([{"port": ref(f"@single_port_{side}")}] for side in "ab")),
    "networks/fixed_ip": networks(*([{**NET_A, "fixed_ip": f"10.201.{i}.{{n}}"}] for i in (1, 2))),
    "networks/unpinned": networks([{**NET_A, "fixed_ip": "10.201.1.{n}"}], [NET_A]),
    "networks/floating_ip": networks(
        *([{"subnet": ref("subnet_a"), "floating_ip": ref(f"@ip_{side}")}] for side in "ab")
    ),
    "networks/port_extra_properties": networks(
        *([{**NET_A, "port_extra_properties": {"admin_state_up": up}}] for up in (True, False))
    ),
    "networks/tag": networks([{**NET_A, "tag": "first"}], [{**NET_A, "tag": "second"}]),
    "scheduler_hints": Values({"group": ref("affinity_a")}, {"group": ref("affinity_b")}),
    "user_data_format": Values("RAW", "HEAT_CFNTOOLS"),
    "software_config_transport": Values("POLL_SERVER_HEAT", "POLL_SERVER_CFN"),
    "user_data_update_policy": Values("IGNORE", "REBUILD"),
    "user_data": Values(*SCRIPTS),
    "user_data/ignore": Values(*SCRIPTS, given={"user_data_update_policy": "IGNORE"}),
    "user_data/rebuild": Values(*SCRIPTS, given={"user_data_update_policy": "REBUILD"}),
    "user_data/port": replaced(networks=[{"port": ref("@single_port_a")}]),
    "user_data/subnet": replaced(networks=[{"subnet": ref("subnet_a")}]),
    "user_data/fixed_ip": replaced(networks=[{**NET_A, "fixed_ip": "10.201.1.{n}"}]),
    "user_data/boot_volume": replaced(block_device_mapping_v2=boot_volume("a"), **NO_IMAGE),
    "reservation_id": Values("first", "second"),
    "diskConfig": Values("AUTO", "MANUAL"),
    "personality": "Nova removed file injection in microversion 2.57",
    "admin_pass": Values("first", "second"),
    "deployment_swift_data": "the test cloud has no Swift",
}

SAMPLES = {
    "OS::Nova::Server": TypeSamples(SERVER, SERVER_PROPERTIES),
    "OS::Nova::Flavor": TypeSamples(
        {"ram": 64, "vcpus": 1, "is_public": False},
        {
            "tenants": Values([ref("project_a")], [ref("project_b")]),
            "flavorid": Values("differential-first", "differential-second"),
            "ram/named": Values(64, 128, given={"name": "differential-named"}),
            "rxtx_factor": Values(2.0, 3.0),
            "extra_specs": Values({"a": "1", "b": "2"}, {"b": "3", "c": "4"}),
        },
    ),
    "OS::Nova::HostAggregate": TypeSamples(
        {"name": "differential-{n}"},
        {
            "availability_zone": Values("first", "second"),
            "hosts": "adding the only compute host would affect the cloud's other users",
        },
    ),
    "OS::Nova::KeyPair": TypeSamples(
        {"name": "key-{n}", "public_key": PUBLIC_KEYS[0]},
        {
            "public_key": Values(*PUBLIC_KEYS),
            "save_private_key": Values(True, False),
            "type": Values("ssh"),
            "user": Values(param("user")),
        },
    ),
    "OS::Nova::ServerGroup": TypeSamples(
        {},
        {
            "policies": Values(["affinity"], ["soft-affinity"]),
            "rules": Values({"max_server_per_host": 2}, {"max_server_per_host": 3}),
        },
    ),
    "OS::Nova::Quota": TypeSamples(
        {"project": ref("@project_a"), "cores": 7, "ram": 7},
        {
            "project": either("@project"),
        },
    ),
    "OS::Nova::FloatingIP": TypeSamples({}, {"pool": Values(EXTERNAL_NETWORK, removable=False)}),
    "OS::Nova::FloatingIPAssociation": TypeSamples(
        {"server_id": ref("@host_a"), "floating_ip": ref("@ip_a")},
        {
            "server_id": either("@host", removable=False),
            "floating_ip": either("@ip", removable=False),
        },
    ),
}

"""Cases that involve a whole stack: groups, rollback, suspend and resume, and snapshots."""

from typing import Any

from .case import Case, Step, ref, resource
from .samples.library import EXTERNAL_NETWORK, FLAVORS, LIBRARY, SERVER

NETWORK = {name: LIBRARY[name] for name in ("net_a", "subnet_a")}
ROUTED = NETWORK | {name: LIBRARY[name] for name in ("router", "uplink")}


def scenario(name: str, steps: list[Step], fixtures: dict[str, Any], /, **outputs: Any) -> Case:
    """Returns a case that runs in a stack of its own."""
    return Case(f"Scenario.{name}", f"Scenario.{name}", steps, outputs, fixtures, is_scenario=True)


def port(**properties: Any) -> dict[str, Any]:
    """Returns a port in the shared network."""
    return resource("Neutron::Port", network=ref("net_a"), **properties)


def resource_group(count: int, **extra: Any) -> dict[str, Any]:
    """Returns a `ResourceGroup` of ports."""
    member = port(name="member-%index%")
    group = resource("Heat::ResourceGroup", "subnet_a", count=count, resource_def=member, **extra)
    return {"group": group}


def scaling_group(size: int) -> dict[str, Any]:
    """Returns an `AutoScalingGroup` of ports."""
    sizes = {"min_size": 0, "max_size": 5, "desired_capacity": size}
    return {"group": resource("Heat::AutoScalingGroup", "subnet_a", resource=port(), **sizes)}


def machine(size: int = 1, mac: int = 1, **server: Any) -> dict[str, Any]:
    """Returns a server with a port, a floating IP and an attached volume."""
    properties = SERVER | {"name": "server", "networks": [{"port": ref("port")}]} | server
    return {
        "port": port(
            name="port",
            fixed_ips=[{"subnet": ref("subnet_a")}],
            mac_address=f"02:00:00:00:00:0{mac}",
        ),
        "ip": resource(
            "Neutron::FloatingIP", "uplink", floating_network=EXTERNAL_NETWORK, port_id=ref("port")
        ),
        "server": resource("Nova::Server", **properties),
        "volume": resource("Cinder::Volume", name="volume", size=size),
        "attachment": resource(
            "Cinder::VolumeAttachment", instance_uuid=ref("server"), volume_id=ref("volume")
        ),
    }


def failing(name: str, resources: dict[str, Any]) -> Step:
    """Returns an update that fails after all other changes, and is rolled back."""
    bad = resource("Neutron::Net", *resources, value_specs={"no_such_field": True})
    return Step(name, {**resources, "bad": bad}, rollback=True)


def plain(name: str, cidr: str) -> dict[str, Any]:
    """Returns a network that `name` updates in place, with a subnet that `cidr` replaces."""
    return {
        "net": resource("Neutron::Net", name=name),
        "subnet": resource("Neutron::Subnet", name="subnet", network=ref("net"), cidr=cidr),
    }


FIRST, SECOND = plain("first", "10.1.0.0/24"), plain("second", "10.2.0.0/24")
ATTACHED = {name: machine(**SERVER)[name] for name in ("server", "volume", "attachment")}
ADDRESS = {"get_attr": ["server", "first_address"]}
SCENARIOS = [
    scenario(
        "resource_group",
        [
            Step("create", resource_group(2)),
            Step("grow", resource_group(4)),
            Step("shrink", resource_group(3)),
            Step("remove_member", resource_group(2, removal_policies=[{"resource_list": ["0"]}])),
            Step("regrow", resource_group(3)),
            Step("empty", resource_group(0)),
        ],
        NETWORK,
        refs={"get_attr": ["group", "refs"]},
        names={"get_attr": ["group", "name"]},
    ),
    scenario(
        "scaling_group",
        [
            Step("create", scaling_group(1)),
            Step("grow", scaling_group(3)),
            Step("shrink", scaling_group(2)),
            Step("empty", scaling_group(0)),
        ],
        NETWORK,
        size={"get_attr": ["group", "current_size"]},
    ),
    scenario(
        "rollback",
        [
            Step("create", FIRST),
            failing("change", SECOND),
            failing("add", FIRST | {"port": port(name="added")}),
            failing("remove", {"net": FIRST["net"]}),
        ],
        NETWORK,
        name={"get_attr": ["net", "name"]},
    ),
    scenario(
        "server_rollback",
        [
            Step("create", machine()),
            failing("resize", machine(flavor=FLAVORS[1], metadata={"a": "1"})),
            failing("replace", machine(user_data="second")),
        ],
        ROUTED,
        address=ADDRESS,
    ),
    scenario(
        "server_updates",
        [
            Step("create", machine()),
            Step("extend_volume", machine(size=2)),
            Step("replace_server", machine(size=2, user_data="second")),
            Step("replace_port", machine(size=2, mac=2, user_data="second")),
        ],
        ROUTED,
        address=ADDRESS,
        volume={"get_attr": ["volume", "status"]},
    ),
    scenario(
        "unhealthy_volume",
        [Step("create", ATTACHED), Step("mark_volume"), Step("update", ATTACHED)],
        {},
    ),
    scenario(
        "suspend",
        [
            Step("create", machine()),
            Step("suspend"),
            Step("resume"),
            Step("check"),
        ],
        ROUTED,
        address=ADDRESS,
    ),
    scenario(
        "late_attributes", [Step("create", FIRST)], {}, subnets={"get_attr": ["net", "subnets"]}
    ),
    scenario(
        "snapshot",
        [
            Step("create", FIRST),
            Step("snapshot"),
            Step("change", SECOND),
            Step("restore"),
        ],
        {},
        name={"get_attr": ["net", "name"]},
    ),
    scenario(
        "volume_snapshot",
        [
            Step("create", {"volume": resource("Cinder::Volume", name="volume", size=1)}),
            Step("snapshot"),
        ],
        {},
    ),
]

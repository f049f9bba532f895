"""Sample values for the Neutron types."""

from typing import Any

from ..case import param, ref
from .library import EXTERNAL_NETWORK
from .model import TypeSamples, Values, either

NO_AGENTS = "the test cloud has no network agents"


def renamed(name: str, current: str, **options: Any) -> Values:
    """Returns values for the deprecated alias of the property `current`."""
    return either(name, given={current: None}, removable=False, **options)


def route(number: int) -> dict[str, str]:
    """Returns a route through `subnet_a`."""
    return {"destination": f"192.168.{number}.0/24", "nexthop": "10.201.0.9"}


def rule(port: int, **extra: Any) -> dict[str, Any]:
    """Returns an entry for the `rules` of a security group."""
    return {"protocol": "tcp", "port_range_min": port, "port_range_max": port, **extra}


def qos_rule(base: dict[str, Any], **properties: Values) -> TypeSamples:
    """Returns the samples of a QoS rule type."""
    common = {"policy": either("@qos"), "tenant_id": Values(param("project"))}
    return TypeSamples({"policy": ref("@qos_a"), **base}, {**common, **properties})


TENANT = Values(param("project"), ref("project_a"))
DOMAINS = Values("a.example.", "b.example.")
SPECS = Values({"description": "first"}, {"description": "second"})
SUBNETS = ("subnet_a", "subnet_b")
EXTERNAL = ("external_subnet_a", "external_subnet_b")
PORT_ADDRESSES = ("10.201.11.{n}", "10.201.12.{n}")
FROM_POOL = {"cidr": None, "subnetpool": ref("pool_a")}
IPV6 = {"ip_version": 6, "cidr": "fd00:{n}::/64"}
VLAN = {"network_type": "vlan", "physical_network": "physnet1"}

NETWORKS = {
    "Net": TypeSamples(
        {},
        {
            "value_specs": Values({"mtu": 1300}, {"mtu": 1200}),
            "value_specs/fixed_key": Values(
                *({"mtu": mtu, "availability_zone_hints": []} for mtu in (1300, 1200)),
                removable=False,
            ),
            "tenant_id": TENANT,
            "dhcp_agent_ids": NO_AGENTS,
            "availability_zone_hints": NO_AGENTS,
            "qos_policy": either("qos"),
            "dns_domain": DOMAINS,
        },
    ),
    "ProviderNet": TypeSamples(
        {"network_type": "vxlan", "shared": False},
        {
            "network_type": Values("vxlan", "geneve"),
            "physical_network": Values("first{n}", "second{n}", given={"network_type": "flat"}),
            "segmentation_id": Values(3901, 3902, given=VLAN),
            "tenant_id": TENANT,
            "availability_zone_hints": NO_AGENTS,
            "dns_domain": DOMAINS,
        },
    ),
    "Segment": TypeSamples(
        {"network": ref("@net_a"), "network_type": "vxlan"},
        {
            "network": either("@net"),
            "network_type": Values("vxlan", "geneve"),
            "physical_network": Values(
                "third{n}", "fourth{n}", given={"network_type": "flat"}, removable=False
            ),
            "segmentation_id": Values(3911, 3912, given=VLAN, removable=False),
        },
    ),
    "Subnet": TypeSamples(
        {"network": ref("net_a"), "cidr": "10.{n}.0.0/24"},
        {
            "network": either("net"),
            "network_id": renamed("net", "network"),
            "cidr": Values("10.{n}.0.0/24", "10.{n}.1.0/24", removable=False),
            "cidr/overlapping": Values("10.{n}.0.0/24", "10.{n}.0.0/23", removable=False),
            "subnetpool": either(
                "pool", given={"cidr": None, "network": ref("@net_a")}, removable=False
            ),
            "prefixlen": Values(25, 26, given={**FROM_POOL, "network": ref("@net_a")}),
            "value_specs": SPECS,
            "ip_version": Values(4),
            "dns_nameservers": Values(["10.0.0.53", "10.0.0.54"], ["10.0.0.54", "10.0.0.53"]),
            "gateway_ip": Values(
                "10.{n}.0.3",
                "10.{n}.0.4",
                given={"allocation_pools": [{"start": "10.{n}.0.10", "end": "10.{n}.0.20"}]},
            ),
            "gateway_ip/none": Values("10.{n}.0.1", ""),
            "allocation_pools": Values(
                [{"start": "10.{n}.0.10", "end": "10.{n}.0.20"}],
                [{"start": "10.{n}.0.30", "end": "10.{n}.0.40"}],
            ),
            "tenant_id": Values(param("project")),
            "host_routes": Values([route(1)], [route(2)]),
            "ipv6_ra_mode": Values(
                "slaac", "dhcpv6-stateless", given={**IPV6, "network": ref("@net_a")}
            ),
            "ipv6_address_mode": Values(
                "slaac", "dhcpv6-stateful", given={**IPV6, "network": ref("@net_a")}
            ),
            "segment": Values(ref("@segment"), given={"network": ref("@net_a")}),
        },
    ),
    "SubnetPool": TypeSamples(
        {"prefixes": ["10.{n}.0.0/16"]},
        {
            "prefixes": Values(["10.{n}.0.0/16"], ["10.{n}.0.0/16", "172.16.0.0/16"]),
            "prefixes/shrunk": Values(["10.{n}.0.0/16"], ["10.{n}.0.0/17"]),
            "address_scope": either("scope"),
            "default_prefixlen": Values(24, 25),
            "min_prefixlen": Values(16, 17, given={"default_prefixlen": 24}),
            "max_prefixlen": Values(28, 29),
            "tenant_id": TENANT,
        },
    ),
    "AddressScope": TypeSamples({}, {"tenant_id": TENANT, "ip_version": Values(6, 4)}),
    "RBACPolicy": TypeSamples(
        {
            "object_type": "network",
            "object_id": ref("@net_a"),
            "action": "access_as_shared",
            "target_tenant": ref("project_a"),
        },
        {
            "object_type": "the type cannot change without `object_id`",
            "object_id": either("@net"),
            "action": Values("access_as_shared", "access_as_external"),
            "target_tenant": either("project"),
            "tenant_id": Values(param("project")),
        },
    ),
    "Quota": TypeSamples(
        {"project": ref("@project_a"), "port": 7, "router": 7},
        {
            "project": either("@project"),
        },
    ),
}

PORTS = {
    "Port": TypeSamples(
        {"network": ref("net_a")},
        {
            "network": either("net", needs=SUBNETS),
            "network_id": renamed("net", "network", needs=SUBNETS),
            "device_id": Values("first", "second"),
            "device_owner": Values("first", "second"),
            "fixed_ips": Values([{"ip_address": "10.201.1.{n}"}], [{"ip_address": "10.201.2.{n}"}]),
            "fixed_ips/subnet": Values(
                [{"subnet": ref("subnet_a")}], [{"subnet": ref("subnet_a")}] * 2
            ),
            "fixed_ips/empty": Values([{"subnet_id": ref("subnet_a")}], []),
            "security_groups": Values([ref("group_a")], [ref("group_a"), ref("group_b")]),
            "security_groups/empty": Values([], [ref("group_a")]),
            "replacement_policy": Values("AUTO", "REPLACE_ALWAYS"),
            "dns_name": Values("first", "second"),
            "value_specs": SPECS,
            "value_specs/profile": Values(
                {"binding:profile": {"a": 1}}, {"binding:profile": {"b": 2}}
            ),
            "mac_address": Values("02:00:00:00:01:01", "02:00:00:00:01:02"),
            "mac_address/fixed_ip": Values(
                "02:00:00:00:02:01",
                "02:00:00:00:02:02",
                given={"fixed_ips": [{"ip_address": "10.201.1.{n}"}]},
            ),
            "allowed_address_pairs": Values(
                [{"ip_address": "10.9.0.1"}],
                [{"ip_address": "10.9.0.0/24", "mac_address": "02:00:00:00:03:01"}],
            ),
            "binding:vnic_type": Values("direct", "macvtap"),
            "port_security_enabled": Values(False, True, given={"security_groups": []}),
            "qos_policy": either("qos"),
            "propagate_uplink_status": "the test cloud lacks the uplink-status-propagation extension",
        },
        needs=("subnet_a",),
    ),
    "Trunk": TypeSamples(
        {"port": ref("@port_a")},
        {
            "port": either("@port"),
            "sub_ports": Values(
                *(
                    [{"port": ref("@port_b"), "segmentation_type": "vlan", "segmentation_id": vlan}]
                    for vlan in (5, 6)
                )
            ),
        },
    ),
    "SecurityGroup": TypeSamples(
        {},
        {
            "rules": Values([rule(22), rule(80)], [rule(22), rule(443, description="web")]),
            "rules/egress": Values([rule(53, direction="egress")], [rule(53)]),
            "rules/remote": Values(
                [rule(22, remote_mode="remote_group_id")],
                [rule(22, remote_mode="remote_group_id", remote_group_id=ref("group_a"))],
            ),
        },
    ),
    "SecurityGroupRule": TypeSamples(
        {"security_group": ref("@group_a")},
        {
            "security_group": either("@group"),
            "direction": Values("egress", "ingress"),
            "ethertype": Values("IPv6", "IPv4"),
            "port_range_min": Values(20, 21, given={"port_range_max": 30}, removable=False),
            "port_range_max": Values(30, 31, given={"port_range_min": 20}, removable=False),
            "protocol": Values("udp", "icmp"),
            "remote_group": either("group"),
            "remote_ip_prefix": Values("10.1.0.0/16", "10.2.0.0/16"),
        },
    ),
    "QoSPolicy": TypeSamples({}, {"tenant_id": TENANT}),
    "QoSBandwidthLimitRule": qos_rule({"max_kbps": 100}, direction=Values("ingress", "egress")),
    "QoSDscpMarkingRule": qos_rule({"dscp_mark": 8}, dscp_mark=Values(10, 12)),
    "QoSMinimumBandwidthRule": qos_rule({"min_kbps": 100}, direction=Values("ingress", "egress")),
    "QoSMinimumPacketRateRule": qos_rule({"min_kpps": 100}, direction=Values("ingress", "any")),
}

ROUTING = {
    "Router": TypeSamples(
        {},
        {
            "external_gateway_info": Values(
                {"network": EXTERNAL_NETWORK}, {"network": EXTERNAL_NETWORK, "enable_snat": False}
            ),
            "external_gateway_info/address": Values(
                *(
                    {"network": ref("external_a"), "external_fixed_ips": [{"ip_address": address}]}
                    for address in ("10.221.1.{n}", "10.221.2.{n}")
                ),
                needs=EXTERNAL[:1],
            ),
            "value_specs": SPECS,
            "l3_agent_id": NO_AGENTS,
            "l3_agent_ids": NO_AGENTS,
            "ha": NO_AGENTS,
            "availability_zone_hints": NO_AGENTS,
            "tenant_id": TENANT,
        },
    ),
    "RouterInterface": TypeSamples(
        {"router": ref("@router_a"), "subnet": ref("@subnet_a")},
        {
            "router": either("@router"),
            "router_id": renamed("@router", "router"),
            "subnet": either("@subnet", removable=False),
            "subnet_id": renamed("@subnet", "subnet"),
            "port": renamed("@single_port", "subnet"),
            "port_id": renamed("@single_port", "subnet"),
        },
    ),
    "RouterGateway": TypeSamples(
        {"router_id": ref("@router_a"), "network": EXTERNAL_NETWORK},
        {
            "router_id": either("@router", removable=False),
            "network": either("external", needs=EXTERNAL, removable=False),
        },
    ),
    "ExtraRoute": TypeSamples(
        {"router_id": ref("@router_a"), **route(1)},
        {
            "router_id": either("@router", needs=("@interface_b",), removable=False),
            "destination": Values("192.168.1.0/24", "192.168.2.0/24", removable=False),
            "nexthop": Values("10.201.0.9", "10.201.0.10", removable=False),
        },
        needs=("@interface_a",),
    ),
    "ExtraRouteSet": TypeSamples(
        {"router": ref("@router_a"), "routes": [route(1)]},
        {
            "router": either("@router", needs=("@interface_b",)),
            "routes": Values([route(1), route(2)], [route(2), route(3)]),
        },
        needs=("@interface_a",),
    ),
    "FloatingIP": TypeSamples(
        {"floating_network": EXTERNAL_NETWORK},
        {
            "floating_network": either("external", needs=EXTERNAL),
            "floating_network_id": renamed("external", "floating_network", needs=EXTERNAL),
            "floating_subnet": Values(
                ref("external_subnet_a"), given={"floating_network": ref("external_a")}
            ),
            "floating_ip_address": Values(
                "10.221.1.{n}",
                "10.221.2.{n}",
                given={"floating_network": ref("external_a")},
                needs=EXTERNAL[:1],
            ),
            "value_specs": SPECS,
            "port_id": either("@single_port", needs=("uplink",)),
            "fixed_ip_address": Values(
                *PORT_ADDRESSES, given={"port_id": ref("@port_a")}, needs=("uplink",)
            ),
            "dns_name": Values("first", "second", given={"dns_domain": "a.example."}),
            "dns_domain": Values("a.example.", "b.example.", given={"dns_name": "first"}),
        },
    ),
    "FloatingIPAssociation": TypeSamples(
        {"floatingip_id": ref("@ip_a"), "port_id": ref("@single_port_a")},
        {
            "floatingip_id": either("@ip"),
            "port_id": either("@single_port"),
            "fixed_ip_address": Values(*PORT_ADDRESSES, given={"port_id": ref("@port_a")}),
        },
    ),
    "FloatingIPPortForward": TypeSamples(
        {
            "floating_ip": ref("@ip_a"),
            "internal_port": ref("@port_a"),
            "internal_ip_address": PORT_ADDRESSES[0],
            "internal_port_number": 80,
            "external_port": 8080,
            "protocol": "tcp",
        },
        {
            "floating_ip": either("@ip"),
            "internal_port": "the port cannot change without `internal_ip_address`",
            "internal_ip_address": Values(*PORT_ADDRESSES),
            "protocol": Values("tcp", "udp"),
        },
    ),
}

SAMPLES = {f"OS::Neutron::{name}": each for name, each in (NETWORKS | PORTS | ROUTING).items()}

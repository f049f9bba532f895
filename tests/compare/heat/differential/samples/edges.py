"""Values that a service stores in another form than it receives, by resource type."""

from typing import Any

from ..case import param, ref
from .library import EXTERNAL_NETWORK, IMAGE, PUBLIC_KEYS
from .model import TypeSamples
from .neutron import IPV6, VLAN, route

ALL_PORTS = {"port_range_min": 1, "port_range_max": 65535}
RULES: list[dict[str, Any]] = [
    {"protocol": "tcp", **ALL_PORTS, "remote_ip_prefix": "0.0.0.0/0"},
    {"protocol": "udp", **ALL_PORTS, "remote_ip_prefix": "10.1.2.3/8"},
    {"protocol": "icmp", "ethertype": "IPv6", "remote_ip_prefix": "::/0"},
    {"protocol": "icmpv6", "ethertype": "IPv6", "remote_ip_prefix": "FD00:0:0::1/64"},
    {"protocol": "1", "ethertype": "IPv6", "direction": "egress"},
    {"protocol": "112", "remote_ip_prefix": "10.0.0.1/32"},
    {"protocol": "icmp", "port_range_min": 0, "port_range_max": 0},
    {"protocol": "6", "port_range_min": "22", "port_range_max": "22"},
]
TEXT = {"name": "Édge {n}", "description": " two  spaces "}
# Neutron and Nova reject such a name.
PADDED = {**TEXT, "name": " Édge {n} "}
TAGS = {"tags": ["b", "a"]}
METADATA = {"metadata": {"number": 1, "text": "é", "empty": ""}}
OWN_NET = {"network": ref("@net_a")}
FULL_IPV6 = {**OWN_NET, "ip_version": 6, "cidr": "FD00:{n}:0:0::/64"}

# The types that have no samples for updates.
BASES = {
    "OS::Keystone::Domain": TypeSamples({"name": "edge-{n}"}),
    "OS::Keystone::Project": TypeSamples({"name": "edge-{n}"}),
    "OS::Keystone::User": TypeSamples({"name": "edge-{n}"}),
    "OS::Keystone::Group": TypeSamples({"name": "edge-{n}"}),
    "OS::Keystone::Role": TypeSamples({"name": "edge-{n}"}),
    "OS::Keystone::Region": TypeSamples({"id": "edge-{n}"}),
    "OS::Keystone::Service": TypeSamples({"name": "edge-{n}", "type": "edge"}),
    "OS::Keystone::Endpoint": TypeSamples(
        {"service": ref("@service"), "interface": "admin", "url": "http://127.0.0.1:1/{n}/"}
    ),
    "OS::Keystone::UserRoleAssignment": TypeSamples(
        {"user": param("user"), "roles": [{"role": "reader", "project": ref("@project_a")}]}
    ),
    "OS::Keystone::GroupRoleAssignment": TypeSamples(
        {"group": ref("@team"), "roles": [{"role": "reader", "domain": "Default"}]}
    ),
}

# Each entry adds properties to the smallest definition of its type. Every type that is not listed
# is imported with that definition.
EDGES: dict[str, list[dict[str, Any]]] = {
    "Neutron::Net": [
        {"name": TEXT["name"], **TAGS, "value_specs": {"mtu": "1300"}},
        {"dns_domain": "edge.example.", "admin_state_up": "false", "shared": "False"},
    ],
    "Neutron::ProviderNet": [{**VLAN, "segmentation_id": "3921", "router_external": "true"}],
    "Neutron::Segment": [{**VLAN, **TEXT, "segmentation_id": 3922}],
    "Neutron::Subnet": [
        {**OWN_NET, "cidr": "10.{n}.0.7/24", "gateway_ip": "", "dns_nameservers": [], **TAGS},
        {**OWN_NET, "host_routes": [route(2), {"destination": "0.0.0.0/0", "nexthop": "10.{n}.0.9"}]},
        {
            **FULL_IPV6,
            "gateway_ip": "FD00:{n}:0::0001",
            "dns_nameservers": ["FD00:0::53"],
            "allocation_pools": [{"start": "FD00:{n}::00A0", "end": "FD00:{n}::00B0"}],
            "host_routes": [{"destination": "FD01:0:0::/64", "nexthop": "FD00:{n}::0009"}],
        },
        {**OWN_NET, **IPV6, "ipv6_ra_mode": "slaac", "ipv6_address_mode": "slaac"},
    ],
    "Neutron::SubnetPool": [
        {"prefixes": ["10.{n}.0.0/17", "10.{n}.128.0/17"], "default_prefixlen": "24"},
        {"prefixes": ["FD00:{n}:0::/48"], **TAGS},
    ],
    "Neutron::Port": [
        {"mac_address": "02:AB:00:00:04:01", "device_id": ""},
        {"mac_address": "02-00-00-00-04-02", "security_groups": [], **TAGS},
        {
            "allowed_address_pairs": [
                {"ip_address": "10.9.0.7/24", "mac_address": "02:AB:00:00:04:03"},
                {"ip_address": "0.0.0.0/0"},
                {"ip_address": "FD00:0::0001"},
            ],
            "security_groups": [ref("group_b"), ref("group_a")],
        },
    ],
    "Neutron::SecurityGroup": [
        {**TEXT, "rules": RULES},
        {"rules": [{"direction": "egress", "remote_ip_prefix": "0.0.0.0/0"}, {"protocol": "tcp"}]},
    ],
    "Neutron::SecurityGroupRule": RULES,
    "Neutron::Router": [
        {
            "name": TEXT["name"],
            **TAGS,
            "external_gateway_info": {"network": EXTERNAL_NETWORK, "enable_snat": "false"},
        }
    ],
    "Neutron::ExtraRoute": [{"destination": "0.0.0.0/0"}],
    "Neutron::ExtraRouteSet": [{"routes": [route(2), route(1)]}],
    "Neutron::FloatingIP": [{"dns_name": "edge", "dns_domain": "edge.example."}],
    "Neutron::FloatingIPPortForward": [{"protocol": "udp", "external_port": "65535"}],
    "Neutron::QoSPolicy": [TEXT],
    "Neutron::QoSBandwidthLimitRule": [{"max_kbps": "0", "max_burst_kbps": 0}],
    "Neutron::QoSDscpMarkingRule": [{"dscp_mark": "0"}],
    "Neutron::Quota": [{"port": -1, "router": "0"}],
    "Nova::Server": [
        {"name": TEXT["name"], **METADATA, **TAGS, "config_drive": "true", "diskConfig": "AUTO"},
        {"networks": [{"subnet": ref("subnet_a")}], "security_groups": [ref("group_b"), ref("group_a")]},
    ],
    "Nova::Flavor": [
        {"name": "edge {n}", "swap": 0, "disk": "0", "ephemeral": 0, "extra_specs": {"a": 1}},
        {"flavorid": "auto"},
    ],
    "Nova::HostAggregate": [{"metadata": {"number": "1"}, "availability_zone": "edge"}],
    "Nova::KeyPair": [{"public_key": f"{PUBLIC_KEYS[0]}  with a comment\n"}],
    "Nova::ServerGroup": [{"rules": {"max_server_per_host": "2"}}],
    "Nova::Quota": [{"cores": -1, "ram": "0"}],
    "Cinder::Volume": [{**PADDED, "metadata": {"text": "é", "empty": ""}, "size": "1", "image": IMAGE}],
    "Cinder::VolumeAttachment": [{"mountpoint": "/dev/sdq"}],
    "Cinder::VolumeType": [{"description": TEXT["description"], "metadata": {"multiattach": "<is> True"}}],
    "Cinder::EncryptedVolumeType": [{"key_size": "256", "cipher": "aes-xts-plain64"}],
    "Cinder::QoSSpecs": [{"specs": {"read_iops_sec": "100", "consumer": "front-end"}}],
    "Cinder::Quota": [{"volumes": -1, "snapshots": "0"}],
    "Keystone::Project": [{**TEXT, **TAGS, "enabled": "false"}],
    "Keystone::User": [{**PADDED, "email": "Edge@Example.org", "domain": "Default"}],
    "Keystone::Group": [PADDED],
    "Keystone::Domain": [{**PADDED, "enabled": False}],
}

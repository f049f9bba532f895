"""Neutron scenarios."""

from typing import Any

from scenario import Call

MISSING_ID = "00000000-0000-4000-8000-000000000000"


def req(name: str, method: str, path: str, body: Any = None, user: str = "demo") -> Call:
    """Builds a Neutron call."""
    return Call(name, "network", method, f"/v2.0{path}", body, user=user)


NETWORKS = [
    req("net", "POST", "/networks", {"network": {"name": "cmp-net"}}),
    req("net_admin", "GET", "/networks/{net.id}", user="admin"),
    req("net_list", "GET", "/networks?name=cmp-net"),
    req("net_fields", "GET", "/networks?name=cmp-net&fields=id&fields=name"),
    req("net_ids", "GET", "/networks?id={net.id}&id=" + MISSING_ID),
    req("net_bool", "GET", "/networks?name=cmp-net&admin_state_up=True"),
    req("net_nobool", "GET", "/networks?name=cmp-net&admin_state_up=False"),
    req("net_odd_filter", "GET", "/networks?colour=red"),
    req("net_odd_field", "POST", "/networks", {"network": {"colour": "red"}}),
    req("net_read_only", "POST", "/networks", {"network": {"status": "DOWN"}}),
    req("net_no_body", "POST", "/networks", {}),
    req("net_wrong_type", "POST", "/networks", {"network": {"admin_state_up": "perhaps"}}),
    req("net_wrong_name", "POST", "/networks", {"network": {"name": 7}}),
    req("net_long_name", "POST", "/networks", {"network": {"name": "cmp-" + "x" * 255}}),
    req("net_shared", "POST", "/networks", {"network": {"name": "cmp-s", "shared": True}}),
    req("net_provider", "POST", "/networks", {"network": {"name": "cmp-s", "provider:network_type": "vlan"}}),
    req("net_not_shared", "POST", "/networks", {"network": {"name": "cmp-ns", "shared": False, "mtu": 1400}}),
    req("net_large", "POST", "/networks", {"network": {"name": "cmp-l", "mtu": 9000}}),
    req("net_zone", "POST", "/networks", {"network": {"name": "cmp-z", "availability_zone_hints": ["mars"]}}),
    req("net_change", "PUT", "/networks/{net.id}", {"network": {"description": "of a comparison"}}),
    req("net_change_id", "PUT", "/networks/{net.id}", {"network": {"id": MISSING_ID}}),
    req("net_missing", "GET", f"/networks/{MISSING_ID}"),
    req("net_delete_missing", "DELETE", f"/networks/{MISSING_ID}"),
    req("public", "GET", "/networks?name=public"),
    req("private", "GET", "/networks?name=private"),
    req("public_change", "PUT", "/networks/{public.networks.0.id}", {"network": {"name": "mine"}}),
    req("public_delete", "DELETE", "/networks/{public.networks.0.id}"),
    req("tags", "PUT", "/networks/{net.id}/tags", {"tags": ["a", "b"]}),
    req("tags_get", "GET", "/networks/{net.id}/tags"),
    req("tag_add", "PUT", "/networks/{net.id}/tags/c"),
    req("tag_has", "GET", "/networks/{net.id}/tags/c"),
    req("tag_has_not", "GET", "/networks/{net.id}/tags/d"),
    req("tag_filter", "GET", "/networks?tags=a,c&fields=tags"),
    req("tag_filter_any", "GET", "/networks?tags-any=a,z&fields=tags"),
    req("tag_delete", "DELETE", "/networks/{net.id}/tags/c"),
    req(
        "net_flat",
        "POST",
        "/networks",
        {
            "network": {
                "name": "cmp-flat",
                "provider:network_type": "vlan",
                "provider:physical_network": "physnet1",
                "provider:segmentation_id": 77,
                "router:external": True,
            }
        },
        user="admin",
    ),
    req("net_flat_demo", "GET", "/networks/{net_flat.id}"),
    req("net_flat_delete", "DELETE", "/networks/{net_flat.id}", user="admin"),
]

SUBNETS = [
    req("sub_missing_net", "POST", "/subnets", {"subnet": {"network_id": MISSING_ID, "ip_version": 4, "cidr": "10.9.0.0/24"}}),
    req("sub_no_net", "POST", "/subnets", {"subnet": {"ip_version": 4, "cidr": "10.9.0.0/24"}}),
    req("sub_no_version", "POST", "/subnets", {"subnet": {"network_id": "{net.id}", "cidr": "10.9.0.0/24"}}),
    req("sub_no_cidr", "POST", "/subnets", {"subnet": {"network_id": "{net.id}", "ip_version": 4}}),
    req("sub_bad_cidr", "POST", "/subnets", {"subnet": {"network_id": "{net.id}", "ip_version": 4, "cidr": "10.9.0.0/33"}}),
    req("sub_wrong_version", "POST", "/subnets", {"subnet": {"network_id": "{net.id}", "ip_version": 6, "cidr": "10.9.0.0/24"}}),
    req(
        "sub_bad_gateway",
        "POST",
        "/subnets",
        {"subnet": {"network_id": "{net.id}", "ip_version": 4, "cidr": "10.9.0.0/24", "gateway_ip": "x"}},
    ),
    req(
        "sub_gateway_is_net",
        "POST",
        "/subnets",
        {"subnet": {"network_id": "{net.id}", "ip_version": 4, "cidr": "10.9.0.0/24", "gateway_ip": "10.9.0.0"}},
    ),
    req(
        "sub_bad_pool",
        "POST",
        "/subnets",
        {
            "subnet": {
                "network_id": "{net.id}",
                "ip_version": 4,
                "cidr": "10.9.0.0/24",
                "allocation_pools": [{"start": "10.9.1.5", "end": "10.9.1.9"}],
            }
        },
    ),
    req(
        "sub_pool_with_gateway",
        "POST",
        "/subnets",
        {
            "subnet": {
                "network_id": "{net.id}",
                "ip_version": 4,
                "cidr": "10.9.0.0/24",
                "allocation_pools": [{"start": "10.9.0.1", "end": "10.9.0.9"}],
            }
        },
    ),
    req("sub", "POST", "/subnets", {"subnet": {"network_id": "{net.id}", "name": "cmp-sub", "ip_version": 4, "cidr": "10.9.0.7/24"}}),
    req("sub_overlap", "POST", "/subnets", {"subnet": {"network_id": "{net.id}", "ip_version": 4, "cidr": "10.9.0.0/25"}}),
    req(
        "sub_small",
        "POST",
        "/subnets",
        {
            "subnet": {
                "network_id": "{net.id}",
                "name": "cmp-small",
                "ip_version": 4,
                "cidr": "10.9.1.0/29",
                "gateway_ip": None,
                "enable_dhcp": False,
                "dns_nameservers": ["10.9.1.2"],
                "host_routes": [{"destination": "10.8.0.0/16", "nexthop": "10.9.1.3"}],
                "allocation_pools": [{"start": "10.9.1.4", "end": "10.9.1.5"}],
            }
        },
    ),
    req(
        "sub_six",
        "POST",
        "/subnets",
        {
            "subnet": {
                "network_id": "{net.id}",
                "name": "cmp-six",
                "ip_version": 6,
                "cidr": "fd00:9::/64",
                "ipv6_ra_mode": "slaac",
                "ipv6_address_mode": "slaac",
            }
        },
    ),
    req(
        "sub_bad_dns",
        "POST",
        "/subnets",
        {"subnet": {"network_id": "{net.id}", "ip_version": 4, "cidr": "10.9.7.0/24", "dns_nameservers": ["x"]}},
    ),
    req("sub_list", "GET", "/subnets?network_id={net.id}&sort_key=name&sort_dir=asc"),
    req("sub_public", "GET", "/subnets?name=public-subnet"),
    req("sub_change", "PUT", "/subnets/{sub.id}", {"subnet": {"name": "cmp-sub-2", "dns_nameservers": ["10.9.0.9"]}}),
    req("sub_change_pool", "PUT", "/subnets/{sub.id}", {"subnet": {"allocation_pools": [{"start": "10.9.0.10", "end": "10.9.0.99"}]}}),
    req("sub_change_cidr", "PUT", "/subnets/{sub.id}", {"subnet": {"cidr": "10.9.0.0/25"}}),
    req("sub_missing", "GET", f"/subnets/{MISSING_ID}"),
    req("net_with_subnets", "GET", "/networks/{net.id}?fields=name&fields=mtu"),
]

PORTS = [
    # Neutron gives a port an address from any subnet that has room, so the small one is filled first.
    req(
        "port_full_1",
        "POST",
        "/ports",
        {
            "port": {
                "network_id": "{net.id}",
                "name": "cmp-f",
                "fixed_ips": [{"subnet_id": "{sub_small.id}"}, {"subnet_id": "{sub_small.id}"}],
            }
        },
    ),
    req("port_full_2", "POST", "/ports", {"port": {"network_id": "{net.id}", "fixed_ips": [{"subnet_id": "{sub_small.id}"}]}}),
    req("port", "POST", "/ports", {"port": {"network_id": "{net.id}", "name": "cmp-port"}}),
    req("port_admin", "GET", "/ports/{port.id}", user="admin"),
    req(
        "port_ip",
        "POST",
        "/ports",
        {
            "port": {
                "network_id": "{net.id}",
                "name": "cmp-ip",
                "fixed_ips": [{"subnet_id": "{sub.id}", "ip_address": "10.9.0.150"}],
                "allowed_address_pairs": [{"ip_address": "10.9.0.200"}],
                "device_id": "cmp-device",
                "device_owner": "cmp:owner",
            }
        },
    ),
    req("port_ip_taken", "POST", "/ports", {"port": {"network_id": "{net.id}", "fixed_ips": [{"ip_address": "10.9.0.150"}]}}),
    req("port_ip_outside", "POST", "/ports", {"port": {"network_id": "{net.id}", "fixed_ips": [{"ip_address": "10.7.0.50"}]}}),
    req(
        "port_ip_wrong_subnet",
        "POST",
        "/ports",
        {"port": {"network_id": "{net.id}", "fixed_ips": [{"subnet_id": "{sub.id}", "ip_address": "10.7.0.50"}]}},
    ),
    req("port_subnet_missing", "POST", "/ports", {"port": {"network_id": "{net.id}", "fixed_ips": [{"subnet_id": MISSING_ID}]}}),
    req("port_no_ip", "POST", "/ports", {"port": {"network_id": "{net.id}", "name": "cmp-no-ip", "fixed_ips": []}}),
    req("port_mac_taken", "POST", "/ports", {"port": {"network_id": "{net.id}", "mac_address": "{port.mac_address}"}}),
    req("port_bad_mac", "POST", "/ports", {"port": {"network_id": "{net.id}", "mac_address": "zz"}}),
    req("port_no_security", "POST", "/ports", {"port": {"network_id": "{net.id}", "name": "cmp-open", "port_security_enabled": False}}),
    req(
        "port_conflict",
        "POST",
        "/ports",
        {"port": {"network_id": "{net.id}", "port_security_enabled": False, "allowed_address_pairs": [{"ip_address": "10.9.0.200"}]}},
    ),
    req("port_bad_pair", "POST", "/ports", {"port": {"network_id": "{net.id}", "allowed_address_pairs": [{"ip_address": "x"}]}}),
    req("port_bad_group", "POST", "/ports", {"port": {"network_id": "{net.id}", "security_groups": [MISSING_ID]}}),
    req("port_host", "POST", "/ports", {"port": {"network_id": "{net.id}", "binding:host_id": "mini"}}),
    req("port_vnic", "POST", "/ports", {"port": {"network_id": "{net.id}", "name": "cmp-vnic", "binding:vnic_type": "direct"}}),
    req(
        "port_bound",
        "POST",
        "/ports",
        {"port": {"network_id": "{net.id}", "name": "cmp-bound", "binding:host_id": "mini", "device_id": "x"}},
        user="admin",
    ),
    req("port_missing_net", "POST", "/ports", {"port": {"network_id": MISSING_ID}}),
    req("port_no_net", "POST", "/ports", {"port": {"name": "cmp-none"}}),
    req("port_public", "POST", "/ports", {"port": {"name": "cmp-public", "network_id": "{public.networks.0.id}"}}),
    req("port_no_groups", "POST", "/ports", {"port": {"network_id": "{net.id}", "name": "cmp-n", "security_groups": None}}),
    req(
        "port_options",
        "POST",
        "/ports",
        {
            "port": {
                "network_id": "{net.id}",
                "name": "cmp-o",
                "extra_dhcp_opts": [{"opt_name": "a", "opt_value": "b"}],
                "device_profile": "x",
            }
        },
    ),
    req("port_null_ips", "POST", "/ports", {"port": {"network_id": "{net.id}", "fixed_ips": None}}),
    req("port_list", "GET", "/ports?network_id={net.id}&sort_key=name&sort_dir=asc"),
    req("port_by_ip", "GET", "/ports?fixed_ips=ip_address%3D10.9.0.150"),
    req("port_by_device", "GET", "/ports?device_id=cmp-device"),
    req("port_page", "GET", "/ports?network_id={net.id}&fields=id&limit=2"),
    req("port_change", "PUT", "/ports/{port.id}", {"port": {"name": "cmp-port-2", "security_groups": []}}),
    req("port_change_ips", "PUT", "/ports/{port.id}", {"port": {"fixed_ips": [{"ip_address": "10.9.0.160"}]}}),
    req("port_change_net", "PUT", "/ports/{port.id}", {"port": {"network_id": MISSING_ID}}),
    req("port_missing", "GET", f"/ports/{MISSING_ID}"),
    req("net_in_use", "DELETE", "/networks/{net.id}"),
    req("sub_in_use", "DELETE", "/subnets/{sub.id}"),
    req("port_delete", "DELETE", "/ports/{port_ip.id}"),
    req("port_deleted", "GET", "/ports/{port_ip.id}"),
    req("bulk", "POST", "/ports", {"ports": [{"network_id": "{net.id}", "name": "cmp-b1"}, {"network_id": "{net.id}", "name": "cmp-b2"}]}),
    req("bulk_bad", "POST", "/ports", {"ports": [{"network_id": "{net.id}", "name": "cmp-b3"}, {"network_id": MISSING_ID}]}),
    req("bulk_left", "GET", "/ports?name=cmp-b3"),
]

SCENARIO = [*NETWORKS, *SUBNETS, *PORTS]

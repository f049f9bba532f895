"""Neutron scenarios that continue `network`: security groups, routers and floating IPs."""

from network import MISSING_ID, req

GROUPS = [
    req("default_group", "GET", "/security-groups?name=default"),
    req("group", "POST", "/security-groups", {"security_group": {"name": "cmp-group", "description": "of a comparison"}}),
    req("group_default", "POST", "/security-groups", {"security_group": {"name": "default"}}),
    req(
        "rule",
        "POST",
        "/security-group-rules",
        {
            "security_group_rule": {
                "security_group_id": "{group.id}",
                "direction": "ingress",
                "protocol": "tcp",
                "port_range_min": 22,
                "port_range_max": 22,
                "remote_ip_prefix": "10.0.0.7/8",
            }
        },
    ),
    req(
        "rule_again",
        "POST",
        "/security-group-rules",
        {
            "security_group_rule": {
                "security_group_id": "{group.id}",
                "direction": "ingress",
                "protocol": "tcp",
                "port_range_min": 22,
                "port_range_max": 22,
                "remote_ip_prefix": "10.0.0.7/8",
            }
        },
    ),
    req(
        "rule_same_block",
        "POST",
        "/security-group-rules",
        {
            "security_group_rule": {
                "security_group_id": "{group.id}",
                "direction": "ingress",
                "protocol": "tcp",
                "port_range_min": 22,
                "port_range_max": 22,
                "remote_ip_prefix": "10.0.0.0/8",
            }
        },
    ),
    req(
        "rule_egress_again",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "egress"}},
    ),
    req(
        "rule_any_address",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "egress", "remote_ip_prefix": "0.0.0.0/0"}},
    ),
    req(
        "rule_number",
        "POST",
        "/security-group-rules",
        {
            "security_group_rule": {
                "security_group_id": "{group.id}",
                "direction": "ingress",
                "protocol": 17,
                "port_range_min": 53,
                "port_range_max": 53,
            }
        },
    ),
    req(
        "rule_name_again",
        "POST",
        "/security-group-rules",
        {
            "security_group_rule": {
                "security_group_id": "{group.id}",
                "direction": "ingress",
                "protocol": "udp",
                "port_range_min": 53,
                "port_range_max": 53,
            }
        },
    ),
    req(
        "rule_group",
        "POST",
        "/security-group-rules",
        {
            "security_group_rule": {
                "security_group_id": "{group.id}",
                "direction": "ingress",
                "ethertype": "IPv6",
                "remote_group_id": "{group.id}",
            }
        },
    ),
    req(
        "rule_icmp",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "protocol": "icmp", "port_range_min": 8}},
    ),
    req(
        "rule_icmp_code",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "protocol": "icmp", "port_range_max": 8}},
    ),
    req(
        "rule_icmp_bad",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "protocol": "icmp", "port_range_min": 800}},
    ),
    req(
        "rule_bad_direction",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "up"}},
    ),
    req(
        "rule_bad_type",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "ethertype": "IPv5"}},
    ),
    req(
        "rule_bad_protocol",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "protocol": "smtp"}},
    ),
    req(
        "rule_no_protocol",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "port_range_min": 1, "port_range_max": 2}},
    ),
    req(
        "rule_bad_range",
        "POST",
        "/security-group-rules",
        {
            "security_group_rule": {
                "security_group_id": "{group.id}",
                "direction": "ingress",
                "protocol": "tcp",
                "port_range_min": 9,
                "port_range_max": 2,
            }
        },
    ),
    req(
        "rule_no_max",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "protocol": "tcp", "port_range_min": 9}},
    ),
    req(
        "rule_bad_prefix",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "remote_ip_prefix": "x"}},
    ),
    req(
        "rule_wrong_prefix",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "remote_ip_prefix": "fd00::/8"}},
    ),
    req(
        "rule_two_remotes",
        "POST",
        "/security-group-rules",
        {
            "security_group_rule": {
                "security_group_id": "{group.id}",
                "direction": "ingress",
                "remote_ip_prefix": "10.0.0.0/8",
                "remote_group_id": "{group.id}",
            }
        },
    ),
    req(
        "rule_missing_group",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": MISSING_ID, "direction": "ingress"}},
    ),
    req(
        "rule_missing_remote",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "remote_group_id": MISSING_ID}},
    ),
    req("rule_list", "GET", "/security-group-rules?security_group_id={group.id}&direction=egress&ethertype=IPv4"),
    req("group_get", "GET", "/security-groups/{group.id}?fields=name"),
    req("group_change", "PUT", "/security-groups/{group.id}", {"security_group": {"name": "cmp-group-2"}}),
    req("group_change_default", "PUT", "/security-groups/{default_group.security_groups.0.id}", {"security_group": {"name": "x"}}),
    req("group_delete_default", "DELETE", "/security-groups/{default_group.security_groups.0.id}"),
    req("group_port", "POST", "/ports", {"port": {"network_id": "{net.id}", "name": "cmp-g", "security_groups": ["{group.id}"]}}),
    req("group_in_use", "DELETE", "/security-groups/{group.id}"),
    req("group_port_gone", "DELETE", "/ports/{group_port.id}"),
    req("rule_delete", "DELETE", "/security-group-rules/{rule.id}"),
    req("rule_deleted", "GET", "/security-group-rules/{rule.id}"),
    req("group_delete", "DELETE", "/security-groups/{group.id}"),
    req("group_deleted", "GET", "/security-groups/{group.id}"),
]

ROUTERS = [
    req("router", "POST", "/routers", {"router": {"name": "cmp-router"}}),
    req("router_admin", "GET", "/routers/{router.id}", user="admin"),
    req("router_bad_outside", "POST", "/routers", {"router": {"name": "cmp-bad", "external_gateway_info": {"network_id": "{net.id}"}}}),
    req("router_missing_outside", "POST", "/routers", {"router": {"name": "cmp-bad", "external_gateway_info": {"network_id": MISSING_ID}}}),
    req("floating", "POST", "/floatingips", {"floatingip": {"floating_network_id": "{public.networks.0.id}", "description": "cmp"}}),
    req("floating_bad", "POST", "/floatingips", {"floatingip": {"floating_network_id": "{net.id}"}}),
    req("floating_no_way", "PUT", "/floatingips/{floating.id}", {"floatingip": {"port_id": "{port.id}"}}),
    req("floating_missing_port", "PUT", "/floatingips/{floating.id}", {"floatingip": {"port_id": MISSING_ID}}),
    req("add_nothing", "PUT", "/routers/{router.id}/add_router_interface", {}),
    req("add_missing", "PUT", "/routers/{router.id}/add_router_interface", {"subnet_id": MISSING_ID}),
    req("add", "PUT", "/routers/{router.id}/add_router_interface", {"subnet_id": "{sub.id}"}),
    req("add_again", "PUT", "/routers/{router.id}/add_router_interface", {"subnet_id": "{sub.id}"}),
    req("add_no_gateway", "PUT", "/routers/{router.id}/add_router_interface", {"subnet_id": "{sub_small.id}"}),
    req("inside_port", "GET", "/ports/{add.port_id}"),
    req("inside_port_delete", "DELETE", "/ports/{add.port_id}"),
    req("floating_no_gateway", "PUT", "/floatingips/{floating.id}", {"floatingip": {"port_id": "{port.id}"}}),
    req("gateway", "PUT", "/routers/{router.id}", {"router": {"external_gateway_info": {"network_id": "{public.networks.0.id}"}}}),
    req("gateway_port", "GET", "/ports?device_id={router.id}&device_owner=network:router_gateway", user="admin"),
    req(
        "snat_off",
        "PUT",
        "/routers/{router.id}",
        {"router": {"external_gateway_info": {"network_id": "{public.networks.0.id}", "enable_snat": False}}},
    ),
    req("floating_link", "PUT", "/floatingips/{floating.id}", {"floatingip": {"port_id": "{port.id}"}}),
    req("floating_get", "GET", "/floatingips/{floating.id}"),
    req(
        "floating_second",
        "POST",
        "/floatingips",
        {"floatingip": {"floating_network_id": "{public.networks.0.id}", "port_id": "{port.id}", "description": "cmp"}},
    ),
    req("floating_words", "PUT", "/floatingips/{floating.id}", {"floatingip": {"description": "cmp 2"}}),
    req("gateway_needed", "PUT", "/routers/{router.id}", {"router": {"external_gateway_info": {}}}),
    req("remove_needed", "PUT", "/routers/{router.id}/remove_router_interface", {"subnet_id": "{sub.id}"}),
    req("router_in_use", "DELETE", "/routers/{router.id}"),
    req("floating_unlink", "PUT", "/floatingips/{floating.id}", {"floatingip": {"port_id": None}}),
    req("routes", "PUT", "/routers/{router.id}", {"router": {"routes": [{"destination": "10.8.0.0/16", "nexthop": "10.9.0.160"}]}}),
    req("routes_bad", "PUT", "/routers/{router.id}", {"router": {"routes": [{"destination": "10.8.0.0/16", "nexthop": "10.7.0.60"}]}}),
    req("routes_needed", "PUT", "/routers/{router.id}/remove_router_interface", {"subnet_id": "{sub.id}"}),
    req("routes_off", "PUT", "/routers/{router.id}", {"router": {"routes": []}}),
    req("remove", "PUT", "/routers/{router.id}/remove_router_interface", {"subnet_id": "{sub.id}"}),
    req("remove_again", "PUT", "/routers/{router.id}/remove_router_interface", {"subnet_id": "{sub.id}"}),
    req("remove_missing_port", "PUT", "/routers/{router.id}/remove_router_interface", {"port_id": "{port.id}"}),
    req("add_port", "PUT", "/routers/{router.id}/add_router_interface", {"port_id": "{port.id}"}),
    req("add_port_again", "PUT", "/routers/{router.id}/add_router_interface", {"port_id": "{port.id}"}),
    req("remove_port", "PUT", "/routers/{router.id}/remove_router_interface", {"port_id": "{port.id}"}),
    req("port_went", "GET", "/ports/{port.id}"),
    req("gateway_off", "PUT", "/routers/{router.id}", {"router": {"external_gateway_info": {}}}),
    req("router_delete", "DELETE", "/routers/{router.id}"),
    req("router_deleted", "GET", "/routers/{router.id}"),
    req("floating_delete", "DELETE", "/floatingips/{floating.id}"),
    req("floating_deleted", "GET", "/floatingips/{floating.id}"),
]

OTHERS = [
    req("policies", "GET", "/qos/policies"),
    req("pools", "GET", "/subnetpools"),
    req("nowhere", "GET", "/nowhere"),
    req("extension", "GET", "/extensions/router"),
    req("qos_missing", "GET", f"/qos/policies/{MISSING_ID}"),
    req("qos", "POST", "/qos/policies", {"policy": {"name": "cmp-qos"}}, user="admin"),
    req("qos_get", "GET", "/qos/policies/{qos.id}", user="admin"),
    req("qos_delete", "DELETE", "/qos/policies/{qos.id}", user="admin"),
    req("pool", "POST", "/subnetpools", {"subnetpool": {"name": "cmp-pool", "prefixes": ["10.6.0.0/16"], "default_prefixlen": 24}}),
    req(
        "pool_sub",
        "POST",
        "/subnets",
        {"subnet": {"network_id": "{net.id}", "name": "cmp-pooled", "ip_version": 4, "subnetpool_id": "{pool.id}"}},
    ),
    req("pool_in_use", "DELETE", "/subnetpools/{pool.id}"),
    req("pool_sub_delete", "DELETE", "/subnets/{pool_sub.id}"),
    req("pool_delete", "DELETE", "/subnetpools/{pool.id}"),
]

MORE = [
    req("more_net", "POST", "/networks", {"network": {"name": "cmp-more", "tags": ["x"]}}),
    req(
        "more_sub",
        "POST",
        "/subnets",
        {"subnet": {"network_id": "{more_net.id}", "name": "cmp-more", "ip_version": 4, "cidr": "10.5.0.0/24"}},
    ),
    req(
        "more_port",
        "POST",
        "/ports",
        {
            "port": {
                "network_id": "{more_net.id}",
                "name": "cmp-more",
                "tags": ["x"],
                "allowed_address_pairs": [{"ip_address": "10.4.0.0/16"}],
            }
        },
    ),
    req(
        "more_port_device",
        "PUT",
        "/ports/{more_port.id}",
        {"port": {"device_id": "cmp-x", "device_owner": "cmp:x", "admin_state_up": False}},
    ),
    req("more_port_back", "PUT", "/ports/{more_port.id}", {"port": {"allowed_address_pairs": [], "port_security_enabled": False}}),
    req("more_port_open", "PUT", "/ports/{more_port.id}", {"port": {"security_groups": [], "port_security_enabled": False}}),
    req(
        "more_router",
        "POST",
        "/routers",
        {"router": {"name": "cmp-more", "external_gateway_info": {"network_id": "{public.networks.0.id}"}}},
    ),
    req("more_inside", "PUT", "/routers/{more_router.id}/add_router_interface", {"subnet_id": "{more_sub.id}"}),
    req("more_sub_needed", "DELETE", "/subnets/{more_sub.id}"),
    req("more_gateway_ip", "PUT", "/subnets/{more_sub.id}", {"subnet": {"gateway_ip": "10.5.0.9"}}),
    req(
        "more_floating",
        "POST",
        "/floatingips",
        {
            "floatingip": {
                "floating_network_id": "{public.networks.0.id}",
                "port_id": "{more_port.id}",
                "fixed_ip_address": "{more_port.fixed_ips.0.ip_address}",
            }
        },
    ),
    req(
        "more_floating_wrong",
        "PUT",
        "/floatingips/{more_floating.id}",
        {"floatingip": {"port_id": "{more_port.id}", "fixed_ip_address": "10.5.0.200"}},
    ),
    req("more_floating_by_port", "GET", "/floatingips?port_id={more_port.id}&fields=status"),
    req("more_port_gone", "DELETE", "/ports/{more_port.id}"),
    req("more_floating_left", "GET", "/floatingips/{more_floating.id}"),
    req("more_floating_gone", "DELETE", "/floatingips/{more_floating.id}"),
    req("more_inside_off", "PUT", "/routers/{more_router.id}/remove_router_interface", {"subnet_id": "{more_sub.id}"}),
    req("more_router_gone", "DELETE", "/routers/{more_router.id}"),
    req("more_net_gone", "DELETE", "/networks/{more_net.id}"),
    req("more_sub_gone", "GET", "/subnets/{more_sub.id}"),
    req("more_bad_id", "GET", "/networks/cmp"),
    req("more_odd_query", "GET", "/networks?limit=x"),
    req("more_group", "POST", "/security-groups", {"security_group": {"name": "cmp-more"}}),
    req("more_twin", "POST", "/security-groups", {"security_group": {"name": "cmp-more"}}),
    req(
        "more_rule",
        "POST",
        "/security-group-rules",
        {
            "security_group_rule": {
                "security_group_id": "{more_group.id}",
                "direction": "ingress",
                "protocol": "ICMPV6",
                "ethertype": "IPv6",
            }
        },
    ),
    req("more_group_gone", "DELETE", "/security-groups/{more_group.id}"),
    req("more_twin_gone", "DELETE", "/security-groups/{more_twin.id}"),
]

SCENARIO = [*GROUPS, *ROUTERS, *OTHERS, *MORE]

"""Neutron scenarios that continue `network`: security groups, routers and floating IPs."""

from network import NOBODY, ask

GROUPS = [
    ask("default_group", "GET", "/security-groups?name=default"),
    ask("group", "POST", "/security-groups", {"security_group": {"name": "cmp-group", "description": "of a comparison"}}),
    ask("group_default", "POST", "/security-groups", {"security_group": {"name": "default"}}),
    ask(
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
    ask(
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
    ask(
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
    ask(
        "rule_egress_again",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "egress"}},
    ),
    ask(
        "rule_any_address",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "egress", "remote_ip_prefix": "0.0.0.0/0"}},
    ),
    ask(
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
    ask(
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
    ask(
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
    ask(
        "rule_icmp",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "protocol": "icmp", "port_range_min": 8}},
    ),
    ask(
        "rule_icmp_code",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "protocol": "icmp", "port_range_max": 8}},
    ),
    ask(
        "rule_icmp_bad",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "protocol": "icmp", "port_range_min": 800}},
    ),
    ask(
        "rule_bad_direction",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "up"}},
    ),
    ask(
        "rule_bad_type",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "ethertype": "IPv5"}},
    ),
    ask(
        "rule_bad_protocol",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "protocol": "smtp"}},
    ),
    ask(
        "rule_no_protocol",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "port_range_min": 1, "port_range_max": 2}},
    ),
    ask(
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
    ask(
        "rule_no_max",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "protocol": "tcp", "port_range_min": 9}},
    ),
    ask(
        "rule_bad_prefix",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "remote_ip_prefix": "x"}},
    ),
    ask(
        "rule_wrong_prefix",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "remote_ip_prefix": "fd00::/8"}},
    ),
    ask(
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
    ask(
        "rule_missing_group",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": NOBODY, "direction": "ingress"}},
    ),
    ask(
        "rule_missing_remote",
        "POST",
        "/security-group-rules",
        {"security_group_rule": {"security_group_id": "{group.id}", "direction": "ingress", "remote_group_id": NOBODY}},
    ),
    ask("rule_list", "GET", "/security-group-rules?security_group_id={group.id}&direction=egress&ethertype=IPv4"),
    ask("group_get", "GET", "/security-groups/{group.id}?fields=name"),
    ask("group_change", "PUT", "/security-groups/{group.id}", {"security_group": {"name": "cmp-group-2"}}),
    ask("group_change_default", "PUT", "/security-groups/{default_group.security_groups.0.id}", {"security_group": {"name": "x"}}),
    ask("group_delete_default", "DELETE", "/security-groups/{default_group.security_groups.0.id}"),
    ask("group_port", "POST", "/ports", {"port": {"network_id": "{net.id}", "name": "cmp-g", "security_groups": ["{group.id}"]}}),
    ask("group_in_use", "DELETE", "/security-groups/{group.id}"),
    ask("group_port_gone", "DELETE", "/ports/{group_port.id}"),
    ask("rule_delete", "DELETE", "/security-group-rules/{rule.id}"),
    ask("rule_deleted", "GET", "/security-group-rules/{rule.id}"),
    ask("group_delete", "DELETE", "/security-groups/{group.id}"),
    ask("group_deleted", "GET", "/security-groups/{group.id}"),
]

ROUTERS = [
    ask("router", "POST", "/routers", {"router": {"name": "cmp-router"}}),
    ask("router_admin", "GET", "/routers/{router.id}", user="admin"),
    ask("router_bad_outside", "POST", "/routers", {"router": {"name": "cmp-bad", "external_gateway_info": {"network_id": "{net.id}"}}}),
    ask("router_missing_outside", "POST", "/routers", {"router": {"name": "cmp-bad", "external_gateway_info": {"network_id": NOBODY}}}),
    ask("floating", "POST", "/floatingips", {"floatingip": {"floating_network_id": "{public.networks.0.id}", "description": "cmp"}}),
    ask("floating_bad", "POST", "/floatingips", {"floatingip": {"floating_network_id": "{net.id}"}}),
    ask("floating_no_way", "PUT", "/floatingips/{floating.id}", {"floatingip": {"port_id": "{port.id}"}}),
    ask("floating_missing_port", "PUT", "/floatingips/{floating.id}", {"floatingip": {"port_id": NOBODY}}),
    ask("add_nothing", "PUT", "/routers/{router.id}/add_router_interface", {}),
    ask("add_missing", "PUT", "/routers/{router.id}/add_router_interface", {"subnet_id": NOBODY}),
    ask("add", "PUT", "/routers/{router.id}/add_router_interface", {"subnet_id": "{sub.id}"}),
    ask("add_again", "PUT", "/routers/{router.id}/add_router_interface", {"subnet_id": "{sub.id}"}),
    ask("add_no_gateway", "PUT", "/routers/{router.id}/add_router_interface", {"subnet_id": "{sub_small.id}"}),
    ask("inside_port", "GET", "/ports/{add.port_id}"),
    ask("inside_port_delete", "DELETE", "/ports/{add.port_id}"),
    ask("floating_no_gateway", "PUT", "/floatingips/{floating.id}", {"floatingip": {"port_id": "{port.id}"}}),
    ask("gateway", "PUT", "/routers/{router.id}", {"router": {"external_gateway_info": {"network_id": "{public.networks.0.id}"}}}),
    ask("gateway_port", "GET", "/ports?device_id={router.id}&device_owner=network:router_gateway", user="admin"),
    ask(
        "snat_off",
        "PUT",
        "/routers/{router.id}",
        {"router": {"external_gateway_info": {"network_id": "{public.networks.0.id}", "enable_snat": False}}},
    ),
    ask("floating_link", "PUT", "/floatingips/{floating.id}", {"floatingip": {"port_id": "{port.id}"}}),
    ask("floating_get", "GET", "/floatingips/{floating.id}"),
    ask(
        "floating_second",
        "POST",
        "/floatingips",
        {"floatingip": {"floating_network_id": "{public.networks.0.id}", "port_id": "{port.id}", "description": "cmp"}},
    ),
    ask("floating_words", "PUT", "/floatingips/{floating.id}", {"floatingip": {"description": "cmp 2"}}),
    ask("gateway_needed", "PUT", "/routers/{router.id}", {"router": {"external_gateway_info": {}}}),
    ask("remove_needed", "PUT", "/routers/{router.id}/remove_router_interface", {"subnet_id": "{sub.id}"}),
    ask("router_in_use", "DELETE", "/routers/{router.id}"),
    ask("floating_unlink", "PUT", "/floatingips/{floating.id}", {"floatingip": {"port_id": None}}),
    ask("routes", "PUT", "/routers/{router.id}", {"router": {"routes": [{"destination": "10.8.0.0/16", "nexthop": "10.9.0.160"}]}}),
    ask("routes_bad", "PUT", "/routers/{router.id}", {"router": {"routes": [{"destination": "10.8.0.0/16", "nexthop": "10.7.0.60"}]}}),
    ask("routes_needed", "PUT", "/routers/{router.id}/remove_router_interface", {"subnet_id": "{sub.id}"}),
    ask("routes_off", "PUT", "/routers/{router.id}", {"router": {"routes": []}}),
    ask("remove", "PUT", "/routers/{router.id}/remove_router_interface", {"subnet_id": "{sub.id}"}),
    ask("remove_again", "PUT", "/routers/{router.id}/remove_router_interface", {"subnet_id": "{sub.id}"}),
    ask("remove_missing_port", "PUT", "/routers/{router.id}/remove_router_interface", {"port_id": "{port.id}"}),
    ask("add_port", "PUT", "/routers/{router.id}/add_router_interface", {"port_id": "{port.id}"}),
    ask("add_port_again", "PUT", "/routers/{router.id}/add_router_interface", {"port_id": "{port.id}"}),
    ask("remove_port", "PUT", "/routers/{router.id}/remove_router_interface", {"port_id": "{port.id}"}),
    ask("port_went", "GET", "/ports/{port.id}"),
    ask("gateway_off", "PUT", "/routers/{router.id}", {"router": {"external_gateway_info": {}}}),
    ask("router_delete", "DELETE", "/routers/{router.id}"),
    ask("router_deleted", "GET", "/routers/{router.id}"),
    ask("floating_delete", "DELETE", "/floatingips/{floating.id}"),
    ask("floating_deleted", "GET", "/floatingips/{floating.id}"),
]

OTHERS = [
    ask("policies", "GET", "/qos/policies"),
    ask("pools", "GET", "/subnetpools"),
    ask("nowhere", "GET", "/nowhere"),
    ask("extension", "GET", "/extensions/router"),
    ask("qos_missing", "GET", f"/qos/policies/{NOBODY}"),
    ask("qos", "POST", "/qos/policies", {"policy": {"name": "cmp-qos"}}, user="admin"),
    ask("qos_get", "GET", "/qos/policies/{qos.id}", user="admin"),
    ask("qos_delete", "DELETE", "/qos/policies/{qos.id}", user="admin"),
    ask("pool", "POST", "/subnetpools", {"subnetpool": {"name": "cmp-pool", "prefixes": ["10.6.0.0/16"], "default_prefixlen": 24}}),
    ask(
        "pool_sub",
        "POST",
        "/subnets",
        {"subnet": {"network_id": "{net.id}", "name": "cmp-pooled", "ip_version": 4, "subnetpool_id": "{pool.id}"}},
    ),
    ask("pool_in_use", "DELETE", "/subnetpools/{pool.id}"),
    ask("pool_sub_delete", "DELETE", "/subnets/{pool_sub.id}"),
    ask("pool_delete", "DELETE", "/subnetpools/{pool.id}"),
]

MORE = [
    ask("more_net", "POST", "/networks", {"network": {"name": "cmp-more", "tags": ["x"]}}),
    ask(
        "more_sub",
        "POST",
        "/subnets",
        {"subnet": {"network_id": "{more_net.id}", "name": "cmp-more", "ip_version": 4, "cidr": "10.5.0.0/24"}},
    ),
    ask(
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
    ask(
        "more_port_device",
        "PUT",
        "/ports/{more_port.id}",
        {"port": {"device_id": "cmp-x", "device_owner": "cmp:x", "admin_state_up": False}},
    ),
    ask("more_port_back", "PUT", "/ports/{more_port.id}", {"port": {"allowed_address_pairs": [], "port_security_enabled": False}}),
    ask("more_port_open", "PUT", "/ports/{more_port.id}", {"port": {"security_groups": [], "port_security_enabled": False}}),
    ask(
        "more_router",
        "POST",
        "/routers",
        {"router": {"name": "cmp-more", "external_gateway_info": {"network_id": "{public.networks.0.id}"}}},
    ),
    ask("more_inside", "PUT", "/routers/{more_router.id}/add_router_interface", {"subnet_id": "{more_sub.id}"}),
    ask("more_sub_needed", "DELETE", "/subnets/{more_sub.id}"),
    ask("more_gateway_ip", "PUT", "/subnets/{more_sub.id}", {"subnet": {"gateway_ip": "10.5.0.9"}}),
    ask(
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
    ask(
        "more_floating_wrong",
        "PUT",
        "/floatingips/{more_floating.id}",
        {"floatingip": {"port_id": "{more_port.id}", "fixed_ip_address": "10.5.0.200"}},
    ),
    ask("more_floating_by_port", "GET", "/floatingips?port_id={more_port.id}&fields=status"),
    ask("more_port_gone", "DELETE", "/ports/{more_port.id}"),
    ask("more_floating_left", "GET", "/floatingips/{more_floating.id}"),
    ask("more_floating_gone", "DELETE", "/floatingips/{more_floating.id}"),
    ask("more_inside_off", "PUT", "/routers/{more_router.id}/remove_router_interface", {"subnet_id": "{more_sub.id}"}),
    ask("more_router_gone", "DELETE", "/routers/{more_router.id}"),
    ask("more_net_gone", "DELETE", "/networks/{more_net.id}"),
    ask("more_sub_gone", "GET", "/subnets/{more_sub.id}"),
    ask("more_bad_id", "GET", "/networks/cmp"),
    ask("more_odd_query", "GET", "/networks?limit=x"),
    ask("more_group", "POST", "/security-groups", {"security_group": {"name": "cmp-more"}}),
    ask("more_twin", "POST", "/security-groups", {"security_group": {"name": "cmp-more"}}),
    ask(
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
    ask("more_group_gone", "DELETE", "/security-groups/{more_group.id}"),
    ask("more_twin_gone", "DELETE", "/security-groups/{more_twin.id}"),
]

STORY = [*GROUPS, *ROUTERS, *OTHERS, *MORE]

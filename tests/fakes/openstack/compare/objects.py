"""Single-object scenarios by service: less common Neutron objects and admin-only objects."""

from typing import Any

from scenario import Call

MISSING_ID = "00000000-0000-4000-8000-000000000000"


def request_builder(service: str, prefix: str = "") -> Any:
    """Returns a builder for admin calls to a service."""

    def req(name: str, method: str, path: str, body: Any = None, version: str = "", user: str = "admin") -> Call:
        return Call(name, service, method, prefix + path, body, version, user)

    return req


network = request_builder("network", "/v2.0")
compute = request_builder("compute")
volume = request_builder("block-storage")
identity = request_builder("identity")
balancer = request_builder("load-balancer", "/v2/lbaas")


def ready(name: str) -> Call:
    """Waits until the load balancer has applied a change."""
    return Call(name, "load-balancer", "GET", "/v2/lbaas/loadbalancers/{lb.id}", user="admin", until="ACTIVE")


def lifecycle(req: Any, name: str, path: str, key: str, fields: dict[str, Any], changes: dict[str, Any], change: str = "PUT") -> list[Call]:
    """Returns the calls for an object's lifecycle, from creation to deletion."""
    object_path = f"{path}/{{{name}.id}}"
    calls = [
        req(name, "POST", path, {key: fields}),
        req(f"{name}_get", "GET", object_path),
        req(f"{name}_change", change, object_path, {key: changes}),
        req(f"{name}_missing", "GET", f"{path}/{MISSING_ID}"),
        req(f"{name}_delete_missing", "DELETE", f"{path}/{MISSING_ID}"),
    ]
    return calls if changes else [call for call in calls if call.name != f"{name}_change"]


def deletion(req: Any, name: str, path: str) -> list[Call]:
    """Returns the calls that delete an object."""
    return [req(f"{name}_delete", "DELETE", f"{path}/{{{name}.id}}"), req(f"{name}_gone", "GET", f"{path}/{{{name}.id}}")]


POLICY = "/qos/policies/{policy.id}"

QOS = [
    network("policy", "POST", "/qos/policies", {"policy": {"name": "cmp-policy", "description": "x"}}),
    *lifecycle(network, "limit", f"{POLICY}/bandwidth_limit_rules", "bandwidth_limit_rule", {"max_kbps": 1000}, {"max_kbps": 2000}),
    network("limit_again", "POST", f"{POLICY}/bandwidth_limit_rules", {"bandwidth_limit_rule": {"max_kbps": 1000}}),
    network("limit_list", "GET", f"{POLICY}/bandwidth_limit_rules"),
    *lifecycle(network, "dscp", f"{POLICY}/dscp_marking_rules", "dscp_marking_rule", {"dscp_mark": 8}, {"dscp_mark": 10}),
    *lifecycle(network, "least", f"{POLICY}/minimum_bandwidth_rules", "minimum_bandwidth_rule", {"min_kbps": 1}, {"min_kbps": 2}),
    *lifecycle(network, "packets", f"{POLICY}/minimum_packet_rate_rules", "minimum_packet_rate_rule", {"min_kpps": 1}, {"min_kpps": 2}),
    network("policy_with_rules", "GET", POLICY),
    *deletion(network, "packets", f"{POLICY}/minimum_packet_rate_rules"),
    *deletion(network, "least", f"{POLICY}/minimum_bandwidth_rules"),
    *deletion(network, "dscp", f"{POLICY}/dscp_marking_rules"),
    *deletion(network, "limit", f"{POLICY}/bandwidth_limit_rules"),
    *deletion(network, "policy", "/qos/policies"),
]

ROUTES = [{"destination": "10.8.0.0/24", "nexthop": "10.9.0.7"}]

TRUNKS = [
    network("net", "POST", "/networks", {"network": {"name": "cmp-net"}}),
    network("subnet", "POST", "/subnets", {"subnet": {"network_id": "{net.id}", "ip_version": 4, "cidr": "10.9.0.0/24"}}),
    network("parent", "POST", "/ports", {"port": {"network_id": "{net.id}", "name": "cmp-parent"}}),
    network("child", "POST", "/ports", {"port": {"network_id": "{net.id}", "name": "cmp-child"}}),
    *lifecycle(network, "trunk", "/trunks", "trunk", {"port_id": "{parent.id}", "name": "cmp-trunk"}, {"description": "x"}),
    network(
        "trunk_add",
        "PUT",
        "/trunks/{trunk.id}/add_subports",
        {"sub_ports": [{"port_id": "{child.id}", "segmentation_type": "vlan", "segmentation_id": 7}]},
    ),
    network("trunk_parent_delete", "DELETE", "/ports/{parent.id}"),
    network("trunk_child", "GET", "/ports/{child.id}"),
    network("trunk_remove", "PUT", "/trunks/{trunk.id}/remove_subports", {"sub_ports": [{"port_id": "{child.id}"}]}),
    network("trunk_remove_again", "PUT", "/trunks/{trunk.id}/remove_subports", {"sub_ports": [{"port_id": "{child.id}"}]}),
    *deletion(network, "trunk", "/trunks"),
    *lifecycle(network, "router", "/routers", "router", {"name": "cmp-router"}, {}),
    network("join", "PUT", "/routers/{router.id}/add_router_interface", {"subnet_id": "{subnet.id}"}),
    network("routes_add", "PUT", "/routers/{router.id}/add_extraroutes", {"router": {"routes": ROUTES}}),
    network("routes_add_again", "PUT", "/routers/{router.id}/add_extraroutes", {"router": {"routes": ROUTES}}),
    network("leave_too_early", "PUT", "/routers/{router.id}/remove_router_interface", {"subnet_id": "{subnet.id}"}),
    network("routes_remove", "PUT", "/routers/{router.id}/remove_extraroutes", {"router": {"routes": ROUTES}}),
    network("routes_remove_again", "PUT", "/routers/{router.id}/remove_extraroutes", {"router": {"routes": ROUTES}}),
    network("routes_missing", "PUT", f"/routers/{MISSING_ID}/remove_extraroutes", {"router": {"routes": ROUTES}}),
    network("outside", "GET", "/networks?name=public"),
    network("out", "PUT", "/routers/{router.id}", {"router": {"external_gateway_info": {"network_id": "{outside.networks.0.id}"}}}),
    network("address", "POST", "/floatingips", {"floatingip": {"floating_network_id": "{outside.networks.0.id}"}}),
    *lifecycle(
        network,
        "forward",
        "/floatingips/{address.id}/port_forwardings",
        "port_forwarding",
        {
            "protocol": "tcp",
            "external_port": 80,
            "internal_port_id": "{child.id}",
            "internal_port": 8080,
            "internal_ip_address": "{child.fixed_ips.0.ip_address}",
        },
        {"external_port": 81},
    ),
    network(
        "forward_again",
        "POST",
        "/floatingips/{address.id}/port_forwardings",
        {
            "port_forwarding": {
                "protocol": "tcp",
                "external_port": 81,
                "internal_port_id": "{child.id}",
                "internal_port": 8081,
                "internal_ip_address": "{child.fixed_ips.0.ip_address}",
            }
        },
    ),
    network("forward_list", "GET", "/floatingips/{address.id}/port_forwardings"),
    network("forward_address", "GET", "/floatingips/{address.id}"),
    *deletion(network, "forward", "/floatingips/{address.id}/port_forwardings"),
    *deletion(network, "address", "/floatingips"),
    network("leave", "PUT", "/routers/{router.id}/remove_router_interface", {"subnet_id": "{subnet.id}"}),
    *deletion(network, "router", "/routers"),
    *lifecycle(
        network,
        "share",
        "/rbac-policies",
        "rbac_policy",
        {"object_type": "network", "object_id": "{net.id}", "action": "access_as_shared", "target_tenant": "{project.demo}"},
        {"target_tenant": "{project.admin}"},
    ),
    network(
        "share_again",
        "POST",
        "/rbac-policies",
        {
            "rbac_policy": {
                "object_type": "network",
                "object_id": "{net.id}",
                "action": "access_as_shared",
                "target_tenant": "{project.admin}",
            }
        },
    ),
    *deletion(network, "share", "/rbac-policies"),
    *deletion(network, "child", "/ports"),
    *deletion(network, "parent", "/ports"),
    *deletion(network, "net", "/networks"),
    *lifecycle(network, "scope", "/address-scopes", "address_scope", {"name": "cmp-scope", "ip_version": 4}, {"name": "cmp-scope-2"}),
    *deletion(network, "scope", "/address-scopes"),
    network("wide", "POST", "/networks", {"network": {"name": "cmp-wide"}}),
    *lifecycle(network, "segment", "/segments", "segment", {"network_id": "{wide.id}", "network_type": "vlan", "physical_network": "physnet1", "name": "s"}, {"name": "t"}),
    network("segment_list", "GET", "/segments?network_id={wide.id}&sort_key=network_type&sort_dir=asc"),
    *deletion(network, "segment", "/segments"),
    *deletion(network, "wide", "/networks"),
    network("quota", "GET", "/quotas/{project.demo}"),
    network("quota_put", "PUT", "/quotas/{project.demo}", {"quota": {"network": 7}}),
    network("quota_default", "GET", "/quotas/{project.demo}/default"),
    network("quota_delete", "DELETE", "/quotas/{project.demo}"),
    network("quota_delete_again", "DELETE", "/quotas/{project.demo}"),
]

SPECS = "/qos-specs"

ADMIN = [
    *lifecycle(compute, "aggregate", "/os-aggregates", "aggregate", {"name": "cmp-aggregate"}, {"name": "cmp-aggregate-2"}),
    compute("aggregate_zone", "POST", "/os-aggregates", {"aggregate": {"name": "cmp-aggregate-3", "availability_zone": "mars"}}),
    compute("aggregate_zone_delete", "DELETE", "/os-aggregates/{aggregate_zone.id}"),
    compute("aggregate_again", "POST", "/os-aggregates", {"aggregate": {"name": "cmp-aggregate-2"}}),
    compute("aggregate_metadata", "POST", "/os-aggregates/{aggregate.id}/action", {"set_metadata": {"metadata": {"a": "b", "c": None}}}),
    compute("aggregate_none", "POST", "/os-aggregates/{aggregate.id}/action", {"add_host": {"host": "cmp-none"}}),
    compute("aggregate_host", "POST", "/os-aggregates/{aggregate.id}/action", {"add_host": {"host": "mini"}}),
    compute("aggregate_host_again", "POST", "/os-aggregates/{aggregate.id}/action", {"add_host": {"host": "mini"}}),
    compute("aggregate_in_use", "DELETE", "/os-aggregates/{aggregate.id}"),
    compute("aggregate_list", "GET", "/os-aggregates"),
    compute("aggregate_no_host", "POST", "/os-aggregates/{aggregate.id}/action", {"remove_host": {"host": "mini"}}),
    compute("aggregate_no_host_again", "POST", "/os-aggregates/{aggregate.id}/action", {"remove_host": {"host": "mini"}}),
    *deletion(compute, "aggregate", "/os-aggregates"),
    compute("hosts", "GET", "/os-services?binary=nova-compute"),
    compute("quota", "GET", "/os-quota-sets/{project.demo}"),
    compute("quota_put", "PUT", "/os-quota-sets/{project.demo}", {"quota_set": {"instances": 7}}),
    compute("quota_delete", "DELETE", "/os-quota-sets/{project.demo}"),
    compute("quota_delete_again", "DELETE", "/os-quota-sets/{project.demo}"),
    volume("quota", "GET", "/os-quota-sets/{project.demo}"),
    volume("quota_put", "PUT", "/os-quota-sets/{project.demo}", {"quota_set": {"volumes": 7}}),
    volume("quota_delete", "DELETE", "/os-quota-sets/{project.demo}"),
    volume("quota_delete_again", "DELETE", "/os-quota-sets/{project.demo}"),
    volume("specs", "POST", SPECS, {"qos_specs": {"name": "cmp-specs", "consumer": "back-end", "a": "b"}}),
    volume("specs_get", "GET", "/qos-specs/{specs.qos_specs.id}"),
    volume("specs_change", "PUT", "/qos-specs/{specs.qos_specs.id}", {"qos_specs": {"a": "c", "d": "e"}}),
    volume("specs_missing", "GET", f"{SPECS}/{MISSING_ID}"),
    volume("specs_again", "POST", SPECS, {"qos_specs": {"name": "cmp-specs"}}),
    volume("specs_keys", "PUT", "/qos-specs/{specs.qos_specs.id}/delete_keys", {"keys": ["d"]}),
    volume("specs_keys_again", "PUT", "/qos-specs/{specs.qos_specs.id}/delete_keys", {"keys": ["d"]}),
    volume("specs_list", "GET", SPECS),
    volume("kind", "POST", "/types", {"volume_type": {"name": "cmp-type"}}),
    volume("specs_join", "GET", "/qos-specs/{specs.qos_specs.id}/associate?vol_type_id={kind.id}"),
    volume("specs_join_again", "GET", "/qos-specs/{specs.qos_specs.id}/associate?vol_type_id={kind.id}"),
    volume("specs_joined", "GET", "/qos-specs/{specs.qos_specs.id}/associations"),
    volume("specs_in_use", "DELETE", "/qos-specs/{specs.qos_specs.id}"),
    volume("specs_part", "GET", "/qos-specs/{specs.qos_specs.id}/disassociate?vol_type_id={kind.id}"),
    volume("specs_part_again", "GET", "/qos-specs/{specs.qos_specs.id}/disassociate?vol_type_id={kind.id}"),
    volume("specs_missing_join", "GET", f"/qos-specs/{MISSING_ID}/associations"),
    volume("specs_delete", "DELETE", "/qos-specs/{specs.qos_specs.id}"),
    volume("specs_gone", "GET", "/qos-specs/{specs.qos_specs.id}"),
    volume("plain", "GET", "/types/{kind.id}/encryption"),
    volume("encrypt", "POST", "/types/{kind.id}/encryption", {"encryption": {"provider": "luks", "control_location": "front-end"}}),
    volume("encrypt_again", "POST", "/types/{kind.id}/encryption", {"encryption": {"provider": "luks", "control_location": "front-end"}}),
    volume("encrypted", "GET", "/types/{kind.id}/encryption"),
    volume("encrypt_change", "PUT", "/types/{kind.id}/encryption/{encrypted.encryption_id}", {"encryption": {"key_size": 256}}),
    volume("encrypt_delete", "DELETE", "/types/{kind.id}/encryption/{encrypted.encryption_id}"),
    volume("encrypt_delete_again", "DELETE", "/types/{kind.id}/encryption/{encrypted.encryption_id}"),
    volume("kind_delete", "DELETE", "/types/{kind.id}"),
    volume("encrypt_missing", "GET", f"/types/{MISSING_ID}/encryption"),
]

IDENTITY = [
    *lifecycle(identity, "domain", "/domains", "domain", {"name": "cmp-domain", "description": "x"}, {"description": "y"}, "PATCH"),
    *lifecycle(identity, "folk", "/projects", "project", {"name": "cmp-project", "domain_id": "{domain.id}"}, {"tags": ["a"]}, "PATCH"),
    identity("folk_again", "POST", "/projects", {"project": {"name": "cmp-project", "domain_id": "{domain.id}"}}),
    *lifecycle(identity, "group", "/groups", "group", {"name": "cmp-group", "domain_id": "{domain.id}"}, {"description": "x"}, "PATCH"),
    *lifecycle(identity, "person", "/users", "user", {"name": "cmp-user", "domain_id": "{domain.id}", "password": "secret"}, {"email": "x@y"}, "PATCH"),
    *lifecycle(identity, "role", "/roles", "role", {"name": "cmp-role", "description": "x"}, {"name": "cmp-role-2"}, "PATCH"),
    identity("person_list", "GET", "/users?name=cmp-user"),
    identity("role_list", "GET", "/roles?name=cmp-role-2"),
    identity("in", "PUT", "/groups/{group.id}/users/{person.id}"),
    identity("in_again", "PUT", "/groups/{group.id}/users/{person.id}"),
    identity("is_in", "GET", "/users/{person.id}/groups"),
    identity("out", "DELETE", "/groups/{group.id}/users/{person.id}"),
    identity("out_again", "DELETE", "/groups/{group.id}/users/{person.id}"),
    identity("grant", "PUT", "/projects/{folk.id}/users/{person.id}/roles/{role.id}"),
    identity("grant_again", "PUT", "/projects/{folk.id}/users/{person.id}/roles/{role.id}"),
    identity("grant_domain", "PUT", "/domains/{domain.id}/groups/{group.id}/roles/{role.id}"),
    identity("granted", "GET", "/role_assignments?user.id={person.id}"),
    identity("granted_group", "GET", "/role_assignments?group.id={group.id}"),
    identity("granted_nobody", "GET", "/role_assignments?user.id=" + MISSING_ID),
    identity("revoke", "DELETE", "/projects/{folk.id}/users/{person.id}/roles/{role.id}"),
    identity("revoke_again", "DELETE", "/projects/{folk.id}/users/{person.id}/roles/{role.id}"),
    *deletion(identity, "role", "/roles"),
    *deletion(identity, "person", "/users"),
    *deletion(identity, "group", "/groups"),
    identity("domain_enabled", "DELETE", "/domains/{domain.id}"),
    *deletion(identity, "folk", "/projects"),
    identity("domain_disable", "PATCH", "/domains/{domain.id}", {"domain": {"enabled": False}}),
    *deletion(identity, "domain", "/domains"),
    *lifecycle(identity, "region", "/regions", "region", {"id": "cmp-region", "description": "x"}, {"description": "y"}, "PATCH"),
    identity("region_again", "POST", "/regions", {"region": {"id": "cmp-region"}}),
    *lifecycle(identity, "service", "/services", "service", {"name": "cmp-service", "type": "cmp", "description": "x"}, {"name": "cmp-2"}, "PATCH"),
    *lifecycle(
        identity,
        "endpoint",
        "/endpoints",
        "endpoint",
        {
            "service_id": "{service.id}",
            "region_id": "{region.id}",
            "interface": "public",
            "url": "http://127.0.0.1/cmp",
            "name": "cmp-endpoint",
            "description": "x",
        },
        {"url": "http://127.0.0.1/cmp2"},
        "PATCH",
    ),
    identity("endpoint_list", "GET", "/endpoints?service_id={service.id}"),
    identity("region_in_use", "DELETE", "/regions/{region.id}"),
    *deletion(identity, "endpoint", "/endpoints"),
    *deletion(identity, "service", "/services"),
    *deletion(identity, "region", "/regions"),
]

BALANCER_CALLS = [
    network("ground", "POST", "/networks", {"network": {"name": "cmp-ground"}}),
    network("floor", "POST", "/subnets", {"subnet": {"network_id": "{ground.id}", "ip_version": 4, "cidr": "10.9.0.0/24"}}),
    *lifecycle(balancer, "lb", "/loadbalancers", "loadbalancer", {"name": "cmp-lb", "vip_subnet_id": "{floor.id}"}, {}),
    ready("lb_there"),
    balancer("lb_change", "PUT", "/loadbalancers/{lb.id}", {"loadbalancer": {"description": "x"}}),
    balancer("lb_busy", "PUT", "/loadbalancers/{lb.id}", {"loadbalancer": {"description": "x"}}),
    ready("lb_changed"),
    *lifecycle(
        balancer,
        "listener",
        "/listeners",
        "listener",
        {"loadbalancer_id": "{lb.id}", "protocol": "HTTP", "protocol_port": 80, "name": "cmp-listener"},
        {},
    ),
    ready("lb_listens"),
    balancer("listener_change", "PUT", "/listeners/{listener.id}", {"listener": {"connection_limit": 7}}),
    ready("listener_changed"),
    *lifecycle(
        balancer,
        "pool",
        "/pools",
        "pool",
        {"listener_id": "{listener.id}", "protocol": "HTTP", "lb_algorithm": "ROUND_ROBIN", "name": "cmp-pool"},
        {},
    ),
    ready("pool_there"),
    balancer("pool_change", "PUT", "/pools/{pool.id}", {"pool": {"lb_algorithm": "SOURCE_IP"}}),
    ready("pool_changed"),
    *lifecycle(balancer, "member", "/pools/{pool.id}/members", "member", {"address": "10.9.0.7", "protocol_port": 80, "name": "m"}, {}),
    ready("member_there"),
    balancer("member_again", "POST", "/pools/{pool.id}/members", {"member": {"address": "10.9.0.7", "protocol_port": 80}}),
    balancer("member_change", "PUT", "/pools/{pool.id}/members/{member.id}", {"member": {"weight": 7}}),
    ready("member_changed"),
    *lifecycle(
        balancer,
        "monitor",
        "/healthmonitors",
        "healthmonitor",
        {"pool_id": "{pool.id}", "type": "HTTP", "delay": 5, "timeout": 3, "max_retries": 2, "name": "h"},
        {},
    ),
    ready("monitor_there"),
    balancer("monitor_again", "POST", "/healthmonitors", {"healthmonitor": {"pool_id": "{pool.id}", "type": "PING", "delay": 5, "timeout": 3, "max_retries": 2}}),
    balancer("monitor_change", "PUT", "/healthmonitors/{monitor.id}", {"healthmonitor": {"delay": 7}}),
    ready("monitor_changed"),
    *lifecycle(balancer, "way", "/l7policies", "l7policy", {"listener_id": "{listener.id}", "action": "REJECT", "name": "cmp-way"}, {}),
    ready("way_there"),
    balancer("way_change", "PUT", "/l7policies/{way.id}", {"l7policy": {"description": "x"}}),
    ready("way_changed"),
    *lifecycle(balancer, "rule", "/l7policies/{way.id}/rules", "rule", {"type": "PATH", "compare_type": "STARTS_WITH", "value": "/x"}, {}),
    ready("rule_there"),
    balancer("rule_change", "PUT", "/l7policies/{way.id}/rules/{rule.id}", {"rule": {"value": "/y"}}),
    ready("rule_changed"),
    balancer("rule_list", "GET", "/l7policies/{way.id}/rules"),
    balancer("member_list", "GET", "/pools/{pool.id}/members"),
    balancer("lb_list", "GET", "/loadbalancers?name=cmp-lb"),
    balancer("lb_full", "GET", "/loadbalancers/{lb.id}"),
    balancer("lb_in_use", "DELETE", "/loadbalancers/{lb.id}"),
    balancer("rule_delete", "DELETE", "/l7policies/{way.id}/rules/{rule.id}"),
    ready("rule_gone"),
    balancer("way_delete", "DELETE", "/l7policies/{way.id}"),
    ready("way_gone"),
    balancer("monitor_delete", "DELETE", "/healthmonitors/{monitor.id}"),
    ready("monitor_gone"),
    balancer("member_delete", "DELETE", "/pools/{pool.id}/members/{member.id}"),
    ready("member_gone"),
    balancer("pool_delete", "DELETE", "/pools/{pool.id}"),
    ready("pool_gone"),
    balancer("listener_delete", "DELETE", "/listeners/{listener.id}"),
    ready("listener_gone"),
    balancer("lb_delete", "DELETE", "/loadbalancers/{lb.id}"),
    Call("lb_gone", "load-balancer", "GET", "/v2/lbaas/loadbalancers/{lb.id}", until="gone"),
    balancer("kind", "POST", "/flavorprofiles", {"flavorprofile": {"name": "cmp-kind", "provider_name": "octavia", "flavor_data": "{}"}}),
    *lifecycle(balancer, "flavor", "/flavors", "flavor", {"name": "cmp-flavor", "flavor_profile_id": "{kind.id}"}, {"description": "x"}),
    *deletion(balancer, "flavor", "/flavors"),
    *deletion(balancer, "kind", "/flavorprofiles"),
    balancer("quota", "GET", "/quotas/{project.demo}"),
    balancer("quota_put", "PUT", "/quotas/{project.demo}", {"quota": {"pool": 7}}),
    balancer("quota_delete", "DELETE", "/quotas/{project.demo}"),
    balancer("quota_delete_again", "DELETE", "/quotas/{project.demo}"),
    *deletion(network, "ground", "/networks"),
]

# The status of a newly created object depends on the cloud.
BALANCERS = [call for call in BALANCER_CALLS if not call.name.endswith("_get")]

SCENARIO = [*QOS, *TRUNKS, *ADMIN, *IDENTITY]

//! Neutron's types that are parts of another object each: rules of a QoS policy, and forwarded ports of a floating IP.

use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::object::ResourceType;
use crate::object::mark::Mark;
use crate::object::row::{Field, Object};
use crate::part::Part;

const OF_POLICY: &[Field] = &[Field::apart("policy")];

/// Rules of a QoS policy, which has one of each kind for a direction.
const fn rule(
    type_name: &'static str,
    path: &'static str,
    key: &'static str,
    list_key: &'static str,
    told_by: &'static [&'static str],
) -> Part {
    Part {
        object: Object {
            type_name,
            collection: Collection::network(path, key, list_key),
            mark: Mark::Alike(told_by),
            status: None,
            fields: OF_POLICY,
            attributes: &[],
        },
        whole: ("policy", Some(Named::QosPolicy)),
        after: &[],
        is_alone: false,
    }
}

const PARTS: &[Part] = &[
    rule(
        "OS::Neutron::QoSBandwidthLimitRule",
        "qos/policies/{}/bandwidth_limit_rules",
        "bandwidth_limit_rule",
        "bandwidth_limit_rules",
        &["direction"],
    ),
    rule(
        "OS::Neutron::QoSDscpMarkingRule",
        "qos/policies/{}/dscp_marking_rules",
        "dscp_marking_rule",
        "dscp_marking_rules",
        &[],
    ),
    rule(
        "OS::Neutron::QoSMinimumBandwidthRule",
        "qos/policies/{}/minimum_bandwidth_rules",
        "minimum_bandwidth_rule",
        "minimum_bandwidth_rules",
        &["direction"],
    ),
    rule(
        "OS::Neutron::QoSMinimumPacketRateRule",
        "qos/policies/{}/minimum_packet_rate_rules",
        "minimum_packet_rate_rule",
        "minimum_packet_rate_rules",
        &["direction"],
    ),
    Part {
        object: Object {
            type_name: "OS::Neutron::FloatingIPPortForward",
            collection: Collection::network(
                "floatingips/{}/port_forwardings",
                "port_forwarding",
                "port_forwardings",
            ),
            mark: Mark::Description,
            status: None,
            fields: &[
                Field::apart("floating_ip"),
                Field::id_of("internal_port", "internal_port_id", Named::Port),
                Field::renamed("internal_port_number", "internal_port"),
            ],
            attributes: &[],
        },
        whole: ("floating_ip", None),
        after: &[
            (
                "OS::Neutron::RouterInterface",
                "internal_port>fixed_ips[].subnet",
                "subnet",
            ),
            (
                "OS::Neutron::RouterInterface",
                "internal_port>network",
                "subnet>network",
            ),
            (
                "OS::Neutron::RouterGateway",
                "floating_ip>floating_network",
                "network",
            ),
        ],
        is_alone: false,
    },
];

/// The types of this file.
pub(super) fn kinds() -> Vec<Box<dyn ResourceType>> {
    let part = |part: &'static Part| -> Box<dyn ResourceType> { Box::new(part) };
    PARTS.iter().map(part).collect()
}

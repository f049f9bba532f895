//! Neutron types that are nested under a parent object: QoS policy rules and floating IP port
//! forwardings.

use crate::child::ChildType;
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::object::ResourceType;
use crate::object::descriptor::{Field, TypeDescriptor};
use crate::object::tag::TagLocation;

const OF_POLICY: &[Field] = &[Field::custom("policy")];

/// Describes a QoS rule type. A policy has at most one rule of each type per direction.
const fn rule(
    type_name: &'static str,
    path: &'static str,
    key: &'static str,
    list_key: &'static str,
    unique_fields: &'static [&'static str],
) -> ChildType {
    ChildType {
        descriptor: TypeDescriptor {
            type_name,
            collection: Collection::network(path, key, list_key),
            tag: TagLocation::UniqueFields(unique_fields),
            status: None,
            fields: OF_POLICY,
            attributes: &[],
        },
        parent: ("policy", Some(ReferenceKind::QosPolicy)),
        after: &[],
        deletes_first: false,
    }
}

const CHILD_TYPES: &[ChildType] = &[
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
    ChildType {
        descriptor: TypeDescriptor {
            type_name: "OS::Neutron::FloatingIPPortForward",
            collection: Collection::network(
                "floatingips/{}/port_forwardings",
                "port_forwarding",
                "port_forwardings",
            ),
            tag: TagLocation::Description,
            status: None,
            fields: &[
                Field::custom("floating_ip"),
                Field::id_of("internal_port", "internal_port_id", ReferenceKind::Port),
                Field::renamed("internal_port_number", "internal_port"),
            ],
            attributes: &[],
        },
        parent: ("floating_ip", None),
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
        deletes_first: false,
    },
];

/// Returns the nested Neutron resource types.
pub(super) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    let part = |part: &'static ChildType| -> Box<dyn ResourceType> { Box::new(part) };
    CHILD_TYPES.iter().map(part).collect()
}

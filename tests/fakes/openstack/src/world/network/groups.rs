//! Security groups and their rules.

use serde_json::{Value, json};

use super::{
    Network,
    address::Cidr,
    errors::{error_response, invalid_field},
};
use crate::{
    api::{ApiResponse, Caller},
    table::{items, merge, text},
    time::{new_id, now},
};

/// The fields that are compared to detect a duplicate security group rule. The protocol and the
/// remote IP prefix must match too, but are compared separately.
const RULE_KEY_FIELDS: [&str; 7] = [
    "security_group_id",
    "direction",
    "ethertype",
    "port_range_min",
    "port_range_max",
    "remote_group_id",
    "remote_address_group_id",
];

impl Network {
    /// Returns the ID of the project's default security group, creating the group on first use.
    pub(crate) fn default_group(&mut self, project: &str) -> String {
        let known = self
            .groups
            .filter_by("project_id", project)
            .find(|group| group["name"] == "default");
        if let Some(group) = known {
            return text(&group["id"]).to_owned();
        }
        let (id, time) = (new_id(), now());
        let created = self.groups.add(json!({
            "id": id, "name": "default", "stateful": true, "tenant_id": project, "project_id": project,
            "description": "Default security group", "shared": false, "tags": [], "created_at": time, "updated_at": time,
            "revision_number": 1,
        }));
        self.add_default_rules(&created, "used_in_default_sg");
        id
    }

    pub(super) fn create_group(&mut self, mut object: Value) -> Result<Value, Box<ApiResponse>> {
        if object["name"] == "default" {
            let text = "Default security group already exists.";
            return Err(error_response(
                409,
                "SecurityGroupDefaultAlreadyExists",
                text,
            ));
        }
        object["shared"] = false.into();
        let created = self.groups.add(object);
        self.add_default_rules(&created, "used_in_non_default_sg");
        Ok(created)
    }

    pub(super) fn create_rule(
        &mut self,
        caller: &Caller,
        mut object: Value,
    ) -> Result<Value, Box<ApiResponse>> {
        let group = self.get(
            "security-groups",
            caller,
            text(&object["security_group_id"]),
        )?;
        object["belongs_to_default_sg"] = (group["name"] == "default").into();
        validate_rule(&mut object)?;
        if let Some(remote) = object["remote_group_id"].as_str() {
            self.get("security-groups", caller, remote)?;
        }
        if let Some(rule) = self.rules.all().find(|rule| is_duplicate(rule, &object)) {
            let text = format!(
                "Security group rule already exists. Rule id is {}.",
                text(&rule["id"])
            );
            return Err(error_response(409, "SecurityGroupRuleExists", text));
        }
        Ok(self.rules.add(object))
    }

    pub(super) fn before_delete_group(
        &mut self,
        caller: &Caller,
        group: &Value,
    ) -> Result<(), Box<ApiResponse>> {
        let id = text(&group["id"]).to_owned();
        let used = |port: &Value| {
            items(&port["security_groups"])
                .iter()
                .any(|item| *item == *id)
        };
        if self.ports.all().any(used) {
            return Err(error_response(
                409,
                "SecurityGroupInUse",
                format!("Security Group {id} in use."),
            ));
        }
        if group["name"] == "default" && !caller.admin {
            let text = "Insufficient rights for removing default security group.";
            return Err(error_response(
                409,
                "SecurityGroupCannotRemoveDefault",
                text,
            ));
        }
        let obsolete =
            |rule: &&Value| rule["security_group_id"] == *id || rule["remote_group_id"] == *id;
        let obsolete = self
            .rules
            .all()
            .filter(obsolete)
            .map(|rule| text(&rule["id"]).to_owned());
        for rule in obsolete.collect::<Vec<_>>() {
            self.rules.remove(&rule);
        }
        Ok(())
    }
}

/// Validates a rule and normalizes its fields as Neutron does.
pub(super) fn validate_rule(object: &mut Value) -> Result<(), Box<ApiResponse>> {
    if !["ingress", "egress"].contains(&text(&object["direction"])) {
        let text = format!("{} is not in valid_values", text(&object["direction"]));
        return Err(invalid_field("direction", text));
    }
    if !["IPv4", "IPv6"].contains(&text(&object["ethertype"])) {
        let text = format!(
            "Security group rule for ethertype '{}' not supported. Allowed values are ['IPv4', 'IPv6'].",
            text(&object["ethertype"])
        );
        return Err(error_response(
            400,
            "SecurityGroupRuleInvalidEtherType",
            text,
        ));
    }
    object["protocol"] = normalize_protocol(&object["protocol"])?;
    if object["ethertype"] == "IPv6" && ["icmp", "icmpv6"].contains(&text(&object["protocol"])) {
        object["protocol"] = "ipv6-icmp".into();
    }
    validate_port_range(object)?;
    if object["port_range_min"] == 1 && object["port_range_max"] == 65535 {
        (object["port_range_min"], object["port_range_max"]) = (Value::Null, Value::Null);
    }
    let remotes = [
        "remote_group_id",
        "remote_ip_prefix",
        "remote_address_group_id",
    ];
    if remotes
        .iter()
        .filter(|name| !object[**name].is_null())
        .count()
        > 1
    {
        let text = "Only one of remote_ip_prefix or remote_group_id or remote_address_group_id may be provided.";
        return Err(error_response(
            400,
            "SecurityGroupMultipleRemoteEntites",
            text,
        ));
    }
    if let Some(prefix) = object["remote_ip_prefix"].as_str() {
        let Some(block) = Cidr::parse(prefix) else {
            let text = format!("Invalid CIDR {prefix} given as IP prefix.");
            return Err(error_response(400, "InvalidCIDR", text));
        };
        if block.v6 != (object["ethertype"] == "IPv6") {
            let text = format!(
                "Conflicting value ethertype {} for CIDR {prefix}",
                text(&object["ethertype"])
            );
            return Err(error_response(
                400,
                "SecurityGroupRuleParameterConflict",
                text,
            ));
        }
        let prefix = if prefix.contains('/') {
            prefix.to_owned()
        } else {
            block.to_string()
        };
        merge(
            object,
            &json!({ "remote_ip_prefix": prefix, "normalized_cidr": block.to_string() }),
        );
    }
    Ok(())
}

/// Returns whether two rules belong to the same group and match the same traffic.
pub(super) fn is_duplicate(rule: &Value, other: &Value) -> bool {
    RULE_KEY_FIELDS
        .iter()
        .all(|name| rule[*name] == other[*name])
        && protocol_number(&rule["protocol"]) == protocol_number(&other["protocol"])
        && remote_prefix(rule) == remote_prefix(other)
}

pub(super) fn validate_update(before: &Value, changes: &Value) -> Result<(), Box<ApiResponse>> {
    let renamed = changes
        .get("name")
        .is_some_and(|name| *name != before["name"]);
    if before["name"] == "default" && renamed {
        let text = "Updating default security group not allowed.";
        return Err(error_response(
            409,
            "SecurityGroupCannotUpdateDefault",
            text,
        ));
    }
    Ok(())
}

/// The protocols that Neutron recognizes by name, as `(name, protocol number)`.
const PROTOCOLS: [(&str, u8); 25] = [
    ("ah", 51),
    ("dccp", 33),
    ("egp", 8),
    ("esp", 50),
    ("gre", 47),
    ("hopopt", 0),
    ("icmp", 1),
    ("igmp", 2),
    ("ip", 0),
    ("ipip", 4),
    ("ipv6-encap", 41),
    ("ipv6-frag", 44),
    ("ipv6-icmp", 58),
    ("icmpv6", 58),
    ("ipv6-nonxt", 59),
    ("ipv6-opts", 60),
    ("ipv6-route", 43),
    ("ospf", 89),
    ("pgm", 113),
    ("rsvp", 46),
    ("sctp", 132),
    ("tcp", 6),
    ("udp", 17),
    ("udplite", 136),
    ("vrrp", 112),
];

/// Returns the number of a protocol given by name or by number.
fn protocol_number(protocol: &Value) -> Option<u8> {
    let word = protocol.as_str()?;
    let named = PROTOCOLS.iter().find(|(name, _)| *name == word);
    named
        .map(|(_, number)| *number)
        .or_else(|| word.parse().ok())
}

/// Returns a rule's remote prefix, treating `0.0.0.0/0` and `::/0` as unset.
fn remote_prefix(rule: &Value) -> Option<&str> {
    rule["remote_ip_prefix"]
        .as_str()
        .filter(|prefix| !["0.0.0.0/0", "::/0"].contains(prefix))
}

/// Normalizes a protocol to Neutron's stored form: a lowercase name or a numeric string.
fn normalize_protocol(spec: &Value) -> Result<Value, Box<ApiResponse>> {
    let word = match spec {
        Value::Null => return Ok(Value::Null),
        Value::String(word) => word.to_lowercase(),
        other => other.to_string(),
    };
    match word.as_str() {
        "any" | "-1" => Ok(Value::Null),
        _ if protocol_number(&word.as_str().into()).is_some() => Ok(word.into()),
        _ => {
            let text = format!(
                "Security group rule protocol {word} not supported. Only protocol values (None, 'any', {}) and integer \
                 representations [0 to 255] are supported.",
                PROTOCOLS.map(|(name, _)| format!("'{name}'")).join(", ")
            );
            Err(error_response(
                400,
                "SecurityGroupRuleInvalidProtocol",
                text,
            ))
        }
    }
}

fn validate_port_range(rule: &Value) -> Result<(), Box<ApiResponse>> {
    let (first, last) = (
        rule["port_range_min"].as_i64(),
        rule["port_range_max"].as_i64(),
    );
    let protocol = text(&rule["protocol"]);
    let with_ports = [
        "tcp", "udp", "dccp", "sctp", "udplite", "6", "17", "33", "132", "136",
    ];
    if first.is_none() && last.is_none() {
        return Ok(());
    }
    if protocol.is_empty() {
        let text = "Must also specify protocol if port range is given.";
        return Err(error_response(
            400,
            "SecurityGroupProtocolRequiredWithPorts",
            text,
        ));
    }
    if with_ports.contains(&protocol) {
        if first.is_some() && last.is_some() && first <= last && first != Some(0) {
            return Ok(());
        }
        let text = "For TCP/UDP protocols, port_range_min must be <= port_range_max";
        return Err(error_response(400, "SecurityGroupInvalidPortRange", text));
    }
    if protocol.contains("icmp") {
        let names = [
            ("port_range_min", "type", first),
            ("port_range_max", "code", last),
        ];
        for (name, field, value) in names {
            if value.is_some_and(|value| !(0..=255).contains(&value)) {
                let text = format!(
                    "Invalid value for ICMP {field} ({name}) {}. It must be 0 to 255.",
                    value.unwrap_or_default()
                );
                return Err(error_response(400, "SecurityGroupInvalidIcmpValue", text));
            }
        }
        if first.is_none() {
            let text = format!(
                "ICMP code (port-range-max) {} is provided but ICMP type (port-range-min) is missing.",
                last.unwrap_or_default()
            );
            return Err(error_response(400, "SecurityGroupMissingIcmpType", text));
        }
        return Ok(());
    }
    let text = format!("Invalid port range for protocol {protocol}: it has no ports.");
    Err(error_response(
        400,
        "SecurityGroupInvalidProtocolForPort",
        text,
    ))
}

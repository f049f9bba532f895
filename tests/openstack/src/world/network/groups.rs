//! Security groups and their rules.

use serde_json::{Value, json};

use super::{
    Network,
    address::Block,
    refusal::{invalid, refused},
};
use crate::{
    call::{Answer, Who},
    table::{items, merge, text},
    time::{new_id, now},
};

/// What makes two rules the same, besides protocol and prefix.
const SAME: [&str; 7] = [
    "security_group_id",
    "direction",
    "ethertype",
    "port_range_min",
    "port_range_max",
    "remote_group_id",
    "remote_address_group_id",
];

impl Network {
    /// The id of the group that ports of a project have if nobody says otherwise; made when it is first needed.
    pub(crate) fn default_group(&mut self, project: &str) -> String {
        let known = self
            .groups
            .of("project_id", project)
            .find(|group| group["name"] == "default");
        if let Some(group) = known {
            return text(&group["id"]).to_owned();
        }
        let (id, time) = (new_id(), now());
        let made = self.groups.add(json!({
            "id": id, "name": "default", "stateful": true, "tenant_id": project, "project_id": project,
            "description": "Default security group", "shared": false, "tags": [], "created_at": time, "updated_at": time,
            "revision_number": 1,
        }));
        self.begin(&made, "used_in_default_sg");
        id
    }

    pub(super) fn create_group(&mut self, mut object: Value) -> Result<Value, Box<Answer>> {
        if object["name"] == "default" {
            let text = "Default security group already exists.";
            return Err(refused(409, "SecurityGroupDefaultAlreadyExists", text));
        }
        object["shared"] = false.into();
        let made = self.groups.add(object);
        self.begin(&made, "used_in_non_default_sg");
        Ok(made)
    }

    pub(super) fn create_rule(
        &mut self,
        who: &Who,
        mut object: Value,
    ) -> Result<Value, Box<Answer>> {
        let group = self.get("security-groups", who, text(&object["security_group_id"]))?;
        object["belongs_to_default_sg"] = (group["name"] == "default").into();
        check(&mut object)?;
        if let Some(remote) = object["remote_group_id"].as_str() {
            self.get("security-groups", who, remote)?;
        }
        if let Some(rule) = self.rules.all().find(|rule| same(rule, &object)) {
            let text = format!(
                "Security group rule already exists. Rule id is {}.",
                text(&rule["id"])
            );
            return Err(refused(409, "SecurityGroupRuleExists", text));
        }
        Ok(self.rules.add(object))
    }

    pub(super) fn before_group_goes(
        &mut self,
        who: &Who,
        group: &Value,
    ) -> Result<(), Box<Answer>> {
        let id = text(&group["id"]).to_owned();
        let used = |port: &Value| {
            items(&port["security_groups"])
                .iter()
                .any(|one| *one == *id)
        };
        if self.ports.all().any(used) {
            return Err(refused(
                409,
                "SecurityGroupInUse",
                format!("Security Group {id} in use."),
            ));
        }
        if group["name"] == "default" && !who.admin {
            let text = "Insufficient rights for removing default security group.";
            return Err(refused(409, "SecurityGroupCannotRemoveDefault", text));
        }
        let gone =
            |rule: &&Value| rule["security_group_id"] == *id || rule["remote_group_id"] == *id;
        let gone = self
            .rules
            .all()
            .filter(gone)
            .map(|rule| text(&rule["id"]).to_owned());
        for rule in gone.collect::<Vec<_>>() {
            self.rules.remove(&rule);
        }
        Ok(())
    }
}

/// Refuses a rule that makes no sense, and spells the others as Neutron does.
pub(super) fn check(object: &mut Value) -> Result<(), Box<Answer>> {
    if !["ingress", "egress"].contains(&text(&object["direction"])) {
        let text = format!("{} is not in valid_values", text(&object["direction"]));
        return Err(invalid("direction", text));
    }
    if !["IPv4", "IPv6"].contains(&text(&object["ethertype"])) {
        let text = format!(
            "Security group rule for ethertype '{}' not supported. Allowed values are ['IPv4', 'IPv6'].",
            text(&object["ethertype"])
        );
        return Err(refused(400, "SecurityGroupRuleInvalidEtherType", text));
    }
    object["protocol"] = protocol(&object["protocol"])?;
    if object["ethertype"] == "IPv6" && ["icmp", "icmpv6"].contains(&text(&object["protocol"])) {
        object["protocol"] = "ipv6-icmp".into();
    }
    ports(object)?;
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
        return Err(refused(400, "SecurityGroupMultipleRemoteEntites", text));
    }
    if let Some(prefix) = object["remote_ip_prefix"].as_str() {
        let Some(block) = Block::parse(prefix) else {
            let text = format!("Invalid CIDR {prefix} given as IP prefix.");
            return Err(refused(400, "InvalidCIDR", text));
        };
        if block.v6 != (object["ethertype"] == "IPv6") {
            let text = format!(
                "Conflicting value ethertype {} for CIDR {prefix}",
                text(&object["ethertype"])
            );
            return Err(refused(400, "SecurityGroupRuleParameterConflict", text));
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

/// Whether two rules say the same of the same group.
pub(super) fn same(rule: &Value, other: &Value) -> bool {
    SAME.iter().all(|name| rule[*name] == other[*name])
        && number(&rule["protocol"]) == number(&other["protocol"])
        && prefix(rule) == prefix(other)
}

pub(super) fn change(before: &Value, changes: &Value) -> Result<(), Box<Answer>> {
    let renamed = changes
        .get("name")
        .is_some_and(|name| *name != before["name"]);
    if before["name"] == "default" && renamed {
        let text = "Updating default security group not allowed.";
        return Err(refused(409, "SecurityGroupCannotUpdateDefault", text));
    }
    Ok(())
}

/// The protocols that Neutron knows by name, with their numbers.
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

/// The number of a protocol, which may be said by its name.
fn number(protocol: &Value) -> Option<u8> {
    let word = protocol.as_str()?;
    let named = PROTOCOLS.iter().find(|(name, _)| *name == word);
    named
        .map(|(_, number)| *number)
        .or_else(|| word.parse().ok())
}

/// The remote prefix of a rule; one that has every address in it is none.
fn prefix(rule: &Value) -> Option<&str> {
    rule["remote_ip_prefix"]
        .as_str()
        .filter(|prefix| !["0.0.0.0/0", "::/0"].contains(prefix))
}

/// A protocol as Neutron stores it: names in small letters, numbers as text.
fn protocol(said: &Value) -> Result<Value, Box<Answer>> {
    let word = match said {
        Value::Null => return Ok(Value::Null),
        Value::String(word) => word.to_lowercase(),
        other => other.to_string(),
    };
    match word.as_str() {
        "any" | "-1" => Ok(Value::Null),
        _ if number(&word.as_str().into()).is_some() => Ok(word.into()),
        _ => {
            let text = format!(
                "Security group rule protocol {word} not supported. Only protocol values (None, 'any', {}) and integer \
                 representations [0 to 255] are supported.",
                PROTOCOLS.map(|(name, _)| format!("'{name}'")).join(", ")
            );
            Err(refused(400, "SecurityGroupRuleInvalidProtocol", text))
        }
    }
}

fn ports(rule: &Value) -> Result<(), Box<Answer>> {
    let (first, last) = (
        rule["port_range_min"].as_i64(),
        rule["port_range_max"].as_i64(),
    );
    let protocol = text(&rule["protocol"]);
    let numbered = [
        "tcp", "udp", "dccp", "sctp", "udplite", "6", "17", "33", "132", "136",
    ];
    if first.is_none() && last.is_none() {
        return Ok(());
    }
    if protocol.is_empty() {
        let text = "Must also specify protocol if port range is given.";
        return Err(refused(400, "SecurityGroupProtocolRequiredWithPorts", text));
    }
    if numbered.contains(&protocol) {
        if first.is_some() && last.is_some() && first <= last && first != Some(0) {
            return Ok(());
        }
        let text = "For TCP/UDP protocols, port_range_min must be <= port_range_max";
        return Err(refused(400, "SecurityGroupInvalidPortRange", text));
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
                return Err(refused(400, "SecurityGroupInvalidIcmpValue", text));
            }
        }
        if first.is_none() {
            let text = format!(
                "ICMP code (port-range-max) {} is provided but ICMP type (port-range-min) is missing.",
                last.unwrap_or_default()
            );
            return Err(refused(400, "SecurityGroupMissingIcmpType", text));
        }
        return Ok(());
    }
    let text = format!("Invalid port range for protocol {protocol}: it has no ports.");
    Err(refused(400, "SecurityGroupInvalidProtocolForPort", text))
}

//! What is a part of another of Neutron's objects: rules of a QoS policy, and forwarded ports of a floating IP.

use serde_json::{Value, json};

use super::{
    Network,
    refusal::{bad, refused},
};
use crate::{
    call::{Answer, Call, Outcome, answered, told},
    table::{merge, text},
    time::new_id,
};

/// One kind of parts.
struct Kind {
    many: &'static str,
    one: &'static str,
    /// What they say if nobody did, in JSON.
    usual: &'static str,
}

const KINDS: &[Kind] = &[
    Kind {
        many: "bandwidth_limit_rules",
        one: "bandwidth_limit_rule",
        usual: r#"{"max_burst_kbps": 0, "direction": "egress"}"#,
    },
    Kind {
        many: "dscp_marking_rules",
        one: "dscp_marking_rule",
        usual: "{}",
    },
    Kind {
        many: "minimum_bandwidth_rules",
        one: "minimum_bandwidth_rule",
        usual: r#"{"direction": "egress"}"#,
    },
    Kind {
        many: "minimum_packet_rate_rules",
        one: "minimum_packet_rate_rule",
        usual: r#"{"direction": "egress"}"#,
    },
    Kind {
        many: "port_forwardings",
        one: "port_forwarding",
        usual: r#"{"description": ""}"#,
    },
];

/// Whether parts of this name are there.
pub(super) fn are_parts(many: &str) -> bool {
    KINDS.iter().any(|kind| kind.many == many)
}

/// The part as it is told: what it is a part of, and its kind, are in the path.
fn shown(part: &Value) -> Value {
    let mut shown = part.clone();
    if let Some(fields) = shown.as_object_mut() {
        fields.retain(|name, _| name != "whole" && name != "kind");
    }
    for name in ["external_port", "internal_port"] {
        if let Some(port) = part[name].as_u64() {
            shown[format!("{name}_range")] = format!("{port}:{port}").into();
        }
    }
    shown
}

impl Network {
    /// The rules of a policy as the policy tells them.
    pub(super) fn rules_of(&self, policy: &str) -> Value {
        let rule = |rule: &Value| {
            let mut told = shown(rule);
            told["qos_policy_id"] = policy.into();
            told["type"] = text(&rule["kind"]).trim_end_matches("_rules").into();
            told
        };
        self.parts.of("whole", policy).map(rule).collect()
    }

    /// The forwarded ports of a floating IP as that tells them.
    pub(super) fn forwarded(&self, address: &str) -> Value {
        let port = |port: &Value| {
            let mut told = shown(port);
            if let Some(fields) = told.as_object_mut() {
                fields.retain(|name, _| name != "description" && !name.ends_with("_range"));
            }
            told
        };
        self.parts.of("whole", address).map(port).collect()
    }

    fn check_part(&self, kind: &Kind, whole: &str, part: &Value) -> Result<(), Box<Answer>> {
        let others = self.parts.of("whole", whole);
        let mut others =
            others.filter(|other| other["kind"] == kind.many && other["id"] != part["id"]);
        if kind.one == "port_forwarding" {
            let port = &part["external_port"];
            let is_same = |other: &Value| {
                other["external_port"] == *port && other["protocol"] == part["protocol"]
            };
            return match others.any(is_same) {
                true => Err(refused(
                    400,
                    "BadRequest",
                    format!(
                        "Bad port_forwarding request: There is a port collision with the external_port_range. The following ranges collide: {port}:{port} and {port}:{port}."
                    ),
                )),
                false => Ok(()),
            };
        }
        match others.find(|other| other["direction"] == part["direction"]) {
            Some(other) => Err(refused(
                409,
                "QoSRulesConflict",
                format!(
                    "Rule {} conflicts with rule {} which already exists in QoS Policy {whole}.",
                    kind.one.trim_end_matches("_rule"),
                    text(&other["id"])
                ),
            )),
            None => Ok(()),
        }
    }
}

/// Answers a call of parts of an object that the caller may see.
pub(super) fn answer(network: &mut Network, call: &Call, whole: &str, path: &[&str]) -> Outcome {
    let kind = KINDS.iter().find(|kind| Some(&kind.many) == path.first());
    let kind = kind.ok_or_else(super::nothing_there)?;
    let said = &call.body[kind.one];
    let id = match (call.method.as_str(), path) {
        ("GET", [_]) => {
            let parts = network
                .parts
                .of("whole", whole)
                .filter(|part| part["kind"] == kind.many);
            return told(kind.many, parts.map(shown).collect::<Value>());
        }
        ("POST", [_]) => {
            let mut part: Value = serde_json::from_str(kind.usual).unwrap_or_default();
            merge(&mut part, said);
            merge(
                &mut part,
                &json!({ "id": new_id(), "whole": whole, "kind": kind.many }),
            );
            part.as_object_mut()
                .map(|fields| fields.shift_remove("tenant_id"));
            network.check_part(kind, whole, &part)?;
            return answered(201, kind.one, shown(&network.parts.add(part)));
        }
        (_, [_, id]) => *id,
        _ => return Err(super::nothing_there()),
    };
    let part = network.parts.get(id).filter(|part| part["whole"] == whole);
    let Some(mut part) = part.cloned() else {
        return Err(match kind.one {
            "port_forwarding" => refused(
                404,
                "PortForwardingNotFound",
                format!("Port Forwarding {id} could not be found."),
            ),
            _ => refused(
                404,
                "QosRuleNotFound",
                format!("QoS rule {id} for policy {whole} could not be found."),
            ),
        });
    };
    match call.method.as_str() {
        "GET" => told(kind.one, shown(&part)),
        "PUT" if said.is_object() => {
            merge(&mut part, said);
            network.check_part(kind, whole, &part)?;
            told(kind.one, shown(&network.parts.add(part)))
        }
        "DELETE" => {
            network.parts.remove(id);
            Ok(Answer::empty(204))
        }
        _ => Err(bad(format!(
            "Unable to find '{}' in request body",
            kind.one
        ))),
    }
}

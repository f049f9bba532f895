//! Neutron sub-resources: the rules of a QoS policy and the port forwardings of a floating IP.

use serde_json::{Value, json};

use super::{
    Network,
    errors::{bad_request, error_response},
};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, json_response, ok_response},
    table::{merge, text},
    time::new_id,
};

/// Description of a sub-resource type.
struct SubresourceKind {
    plural: &'static str,
    singular: &'static str,
    /// Default field values, as JSON.
    defaults: &'static str,
}

const KINDS: &[SubresourceKind] = &[
    SubresourceKind {
        plural: "bandwidth_limit_rules",
        singular: "bandwidth_limit_rule",
        defaults: r#"{"max_burst_kbps": 0, "direction": "egress"}"#,
    },
    SubresourceKind {
        plural: "dscp_marking_rules",
        singular: "dscp_marking_rule",
        defaults: "{}",
    },
    SubresourceKind {
        plural: "minimum_bandwidth_rules",
        singular: "minimum_bandwidth_rule",
        defaults: r#"{"direction": "egress"}"#,
    },
    SubresourceKind {
        plural: "minimum_packet_rate_rules",
        singular: "minimum_packet_rate_rule",
        defaults: r#"{"direction": "egress"}"#,
    },
    SubresourceKind {
        plural: "port_forwardings",
        singular: "port_forwarding",
        defaults: r#"{"description": ""}"#,
    },
];

/// Returns whether `plural` names a sub-resource collection.
pub(super) fn is_subresource(plural: &str) -> bool {
    KINDS.iter().any(|kind| kind.plural == plural)
}

/// Returns the API representation of a sub-resource. The parent and kind are omitted because both
/// appear in the URL.
fn render(part: &Value) -> Value {
    let mut rendered = part.clone();
    if let Some(fields) = rendered.as_object_mut() {
        fields.retain(|name, _| name != "whole" && name != "kind");
    }
    for name in ["external_port", "internal_port"] {
        if let Some(port) = part[name].as_u64() {
            rendered[format!("{name}_range")] = format!("{port}:{port}").into();
        }
    }
    rendered
}

impl Network {
    /// Returns a QoS policy's rules as they appear in the response for the policy.
    pub(super) fn rules_of(&self, policy: &str) -> Value {
        let rule = |rule: &Value| {
            let mut embedded = render(rule);
            embedded["qos_policy_id"] = policy.into();
            embedded["type"] = text(&rule["kind"]).trim_end_matches("_rules").into();
            embedded
        };
        self.subresources
            .filter_by("whole", policy)
            .map(rule)
            .collect()
    }

    /// Returns a floating IP's port forwardings as they appear in the response for the floating IP.
    pub(super) fn port_forwardings(&self, address: &str) -> Value {
        let port = |port: &Value| {
            let mut embedded = render(port);
            if let Some(fields) = embedded.as_object_mut() {
                fields.retain(|name, _| name != "description" && !name.ends_with("_range"));
            }
            embedded
        };
        self.subresources
            .filter_by("whole", address)
            .map(port)
            .collect()
    }

    fn check_conflicts(
        &self,
        kind: &SubresourceKind,
        parent_id: &str,
        part: &Value,
    ) -> Result<(), Box<ApiResponse>> {
        let others = self.subresources.filter_by("whole", parent_id);
        let mut others =
            others.filter(|other| other["kind"] == kind.plural && other["id"] != part["id"]);
        if kind.singular == "port_forwarding" {
            let port = &part["external_port"];
            let is_same = |other: &Value| {
                other["external_port"] == *port && other["protocol"] == part["protocol"]
            };
            return if others.any(is_same) {
                Err(error_response(
                    400,
                    "BadRequest",
                    format!(
                        "Bad port_forwarding request: There is a port collision with the external_port_range. The following ranges collide: {port}:{port} and {port}:{port}."
                    ),
                ))
            } else {
                Ok(())
            };
        }
        match others.find(|other| other["direction"] == part["direction"]) {
            Some(other) => Err(error_response(
                409,
                "QoSRulesConflict",
                format!(
                    "Rule {} conflicts with rule {} which already exists in QoS Policy {parent_id}.",
                    kind.singular.trim_end_matches("_rule"),
                    text(&other["id"])
                ),
            )),
            None => Ok(()),
        }
    }
}

/// Handles a sub-resource request. The caller must first check that the requesting user can see the
/// parent object.
pub(super) fn handle(
    network: &mut Network,
    request: &ApiRequest,
    parent_id: &str,
    path: &[&str],
) -> ApiResult {
    let kind = KINDS.iter().find(|kind| Some(&kind.plural) == path.first());
    let kind = kind.ok_or_else(super::no_route)?;
    let spec = &request.body[kind.singular];
    let id = match (request.method.as_str(), path) {
        ("GET", [_]) => {
            let parts = network
                .subresources
                .filter_by("whole", parent_id)
                .filter(|part| part["kind"] == kind.plural);
            return ok_response(kind.plural, parts.map(render).collect::<Value>());
        }
        ("POST", [_]) => {
            let mut part: Value = serde_json::from_str(kind.defaults).unwrap_or_default();
            merge(&mut part, spec);
            merge(
                &mut part,
                &json!({ "id": new_id(), "whole": parent_id, "kind": kind.plural }),
            );
            part.as_object_mut()
                .map(|fields| fields.shift_remove("tenant_id"));
            network.check_conflicts(kind, parent_id, &part)?;
            return json_response(201, kind.singular, render(&network.subresources.add(part)));
        }
        (_, [_, id]) => *id,
        _ => return Err(super::no_route()),
    };
    let part = network
        .subresources
        .get(id)
        .filter(|part| part["whole"] == parent_id);
    let Some(mut part) = part.cloned() else {
        return Err(match kind.singular {
            "port_forwarding" => error_response(
                404,
                "PortForwardingNotFound",
                format!("Port Forwarding {id} could not be found."),
            ),
            _ => error_response(
                404,
                "QosRuleNotFound",
                format!("QoS rule {id} for policy {parent_id} could not be found."),
            ),
        });
    };
    match request.method.as_str() {
        "GET" => ok_response(kind.singular, render(&part)),
        "PUT" if spec.is_object() => {
            merge(&mut part, spec);
            network.check_conflicts(kind, parent_id, &part)?;
            ok_response(kind.singular, render(&network.subresources.add(part)))
        }
        "DELETE" => {
            network.subresources.remove(id);
            Ok(ApiResponse::empty(204))
        }
        _ => Err(bad_request(format!(
            "Unable to find '{}' in request body",
            kind.singular
        ))),
    }
}

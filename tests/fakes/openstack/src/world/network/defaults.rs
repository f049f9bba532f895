//! Default security group rules: operator-defined templates that are copied into new groups.

use serde_json::{Value, json};

use super::{Network, address::Cidr, errors::error_response, groups};
use crate::{
    api::{ApiResponse, Caller},
    table::{Table, text},
    time::{new_id, now},
};

/// A placeholder for `remote_group_id` in a default security group rule. When the rule is copied
/// into a new group, the placeholder becomes that group's ID.
const PARENT: &str = "PARENT";

/// The rules that are copied into each new security group. Initially, they allow all egress. A
/// project's `default` group also allows ingress from its own members.
#[derive(Debug)]
pub(super) struct DefaultRules(pub(super) Table);

impl Default for DefaultRules {
    fn default() -> Self {
        let mut rules = Table::default();
        for version in ["IPv4", "IPv6"] {
            for (direction, remote) in [("ingress", Some(PARENT)), ("egress", None)] {
                rules.add(json!({
                    "id": new_id(), "ethertype": version, "direction": direction, "protocol": null, "port_range_min": null,
                    "port_range_max": null, "remote_ip_prefix": null, "remote_address_group_id": null,
                    "remote_group_id": remote, "description": format!("Legacy default SG rule for {direction} traffic"),
                    "used_in_default_sg": true, "used_in_non_default_sg": direction == "egress",
                }));
            }
        }
        Self(rules)
    }
}

impl Network {
    pub(super) fn create_default_rule(
        &mut self,
        caller: &Caller,
        mut object: Value,
    ) -> Result<Value, Box<ApiResponse>> {
        if !caller.admin {
            let text = "rule:create_default_security_group_rule is disallowed by policy";
            return Err(error_response(403, "PolicyNotAuthorized", text));
        }
        groups::validate_rule(&mut object)?;
        let is_used = |rule: &&Value| rule["used_in_non_default_sg"] == true;
        let rules = self.defaults.0.all();
        let same = rules
            .filter(is_used)
            .find(|rule| groups::is_duplicate(rule, &object));
        if let Some(rule) = same {
            let text = format!(
                "Default Security group rule already exists. Rule id is {}.",
                text(&rule["id"])
            );
            return Err(error_response(409, "DefaultSecurityGroupRuleExists", text));
        }
        if let Some(fields) = object.as_object_mut() {
            let omitted = [
                "tenant_id",
                "project_id",
                "created_at",
                "updated_at",
                "revision_number",
                "tags",
                "normalized_cidr",
            ];
            fields.retain(|name, _| !omitted.contains(&name.as_str()));
        }
        Ok(self.defaults.0.add(object))
    }

    /// Adds the default rules to a new security group. `flag` names a boolean field of the rule
    /// templates, and only templates in which that field is `true` are copied.
    pub(super) fn add_default_rules(&mut self, group: &Value, flag: &str) {
        let time = now();
        let is_custom = group["name"] != "default";
        let all = self.defaults.0.all().filter(|rule| rule[flag] == true);
        let rules = all.map(|rule| {
            let remote = match rule["remote_group_id"].as_str() {
                Some(PARENT) => &group["id"],
                _ => &rule["remote_group_id"],
            };
            let block = Cidr::parse(text(&rule["remote_ip_prefix"]));
            json!({
                "id": new_id(), "security_group_id": group["id"], "direction": rule["direction"],
                "ethertype": rule["ethertype"], "protocol": rule["protocol"],
                "port_range_min": rule["port_range_min"], "port_range_max": rule["port_range_max"],
                "remote_ip_prefix": rule["remote_ip_prefix"], "remote_group_id": remote,
                "remote_address_group_id": rule["remote_address_group_id"],
                "normalized_cidr": block.map(|block| block.to_string()), "belongs_to_default_sg": is_custom.then_some(false),
                "tenant_id": group["project_id"], "project_id": group["project_id"], "description": null, "tags": [],
                "created_at": time, "updated_at": time, "revision_number": 0,
            })
        });
        for rule in rules.collect::<Vec<_>>() {
            self.rules.add(rule);
        }
    }
}

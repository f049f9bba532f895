//! The rules that new security groups begin with. Operators choose them.

use serde_json::{Value, json};

use super::{Network, address::Block, groups, refusal::refused};
use crate::{
    call::{Answer, Who},
    table::{Table, text},
    time::{new_id, now},
};

/// Stands for the id of the group that begins with the rule.
const PARENT: &str = "PARENT";

/// What every cloud has until its operator says otherwise: everything may go out, and in from the same default group.
#[derive(Debug)]
pub(super) struct Defaults(pub(super) Table);

impl Default for Defaults {
    fn default() -> Self {
        let mut rules = Table::default();
        for version in ["IPv4", "IPv6"] {
            for (way, remote) in [("ingress", Some(PARENT)), ("egress", None)] {
                rules.add(json!({
                    "id": new_id(), "ethertype": version, "direction": way, "protocol": null, "port_range_min": null,
                    "port_range_max": null, "remote_ip_prefix": null, "remote_address_group_id": null,
                    "remote_group_id": remote, "description": format!("Legacy default SG rule for {way} traffic"),
                    "used_in_default_sg": true, "used_in_non_default_sg": way == "egress",
                }));
            }
        }
        Self(rules)
    }
}

impl Network {
    pub(super) fn create_default_rule(
        &mut self,
        who: &Who,
        mut object: Value,
    ) -> Result<Value, Box<Answer>> {
        if !who.admin {
            let text = "rule:create_default_security_group_rule is disallowed by policy";
            return Err(refused(403, "PolicyNotAuthorized", text));
        }
        groups::check(&mut object)?;
        let is_used = |rule: &&Value| rule["used_in_non_default_sg"] == true;
        let rules = self.defaults.0.all();
        let same = rules
            .filter(is_used)
            .find(|rule| groups::same(rule, &object));
        if let Some(rule) = same {
            let text = format!(
                "Default Security group rule already exists. Rule id is {}.",
                text(&rule["id"])
            );
            return Err(refused(409, "DefaultSecurityGroupRuleExists", text));
        }
        if let Some(fields) = object.as_object_mut() {
            let of_others = [
                "tenant_id",
                "project_id",
                "created_at",
                "updated_at",
                "revision_number",
                "tags",
                "normalized_cidr",
            ];
            fields.retain(|name, _| !of_others.contains(&name.as_str()));
        }
        Ok(self.defaults.0.add(object))
    }

    /// Gives a new group the rules that are used in groups of its kind.
    pub(super) fn begin(&mut self, group: &Value, used: &str) {
        let time = now();
        let own = group["name"] != "default";
        let all = self.defaults.0.all().filter(|rule| rule[used] == true);
        let rules = all.map(|rule| {
            let remote = match rule["remote_group_id"].as_str() {
                Some(PARENT) => &group["id"],
                _ => &rule["remote_group_id"],
            };
            let block = Block::parse(text(&rule["remote_ip_prefix"]));
            json!({
                "id": new_id(), "security_group_id": group["id"], "direction": rule["direction"],
                "ethertype": rule["ethertype"], "protocol": rule["protocol"],
                "port_range_min": rule["port_range_min"], "port_range_max": rule["port_range_max"],
                "remote_ip_prefix": rule["remote_ip_prefix"], "remote_group_id": remote,
                "remote_address_group_id": rule["remote_address_group_id"],
                "normalized_cidr": block.map(|block| block.to_string()), "belongs_to_default_sg": own.then_some(false),
                "tenant_id": group["project_id"], "project_id": group["project_id"], "description": null, "tags": [],
                "created_at": time, "updated_at": time, "revision_number": 0,
            })
        });
        for rule in rules.collect::<Vec<_>>() {
            self.rules.add(rule);
        }
    }
}

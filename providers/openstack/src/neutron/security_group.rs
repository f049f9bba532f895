//! `OS::Neutron::SecurityGroup`: a security group and its inline rules.
//!
//! Each inline rule carries the group's ownership tag, so rules added by other resources or by
//! operators are left untouched. Rules cannot be tagged after creation, so the IDs of imported
//! rules are persisted in [`ObjectRecord::own`] instead.

use std::collections::BTreeSet;

use anneal_provider_core::{Failure, ObjectClaim, Values};
use async_trait::async_trait;
use http::StatusCode;
use serde_json::{Map, Value, json};

use super::rule;
use super::table::neutron_value;
use crate::cidr::network_of;
use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::object::TYPE_DATA;
use crate::object::compare::{Comparison, Mismatch, by_fields, if_resolved};
use crate::object::descriptor::{Field, TypeDescriptor, id, resolve_ids};
use crate::object::tag;
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord, ResourceType};

const GROUP: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Neutron::SecurityGroup",
    collection: Collection::network("security-groups", "security_group", "security_groups"),
    tag: TagLocation::Description,
    status: None,
    fields: &[Field::custom("rules")],
    attributes: &[],
};

/// The fields that identify a rule.
const IDENTIFYING_FIELDS: [&str; 8] = [
    "direction",
    "ethertype",
    "protocol",
    "port_range_min",
    "port_range_max",
    "remote_ip_prefix",
    "remote_group_id",
    "remote_address_group_id",
];

pub(super) struct SecurityGroup;

#[async_trait]
impl ResourceType for SecurityGroup {
    fn descriptor(&self) -> &TypeDescriptor {
        &GROUP
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        if !changed.contains("rules") {
            return Ok(None);
        }
        let group = id(object)?;
        let wanted = declared_rules(call, group, properties).await?;
        let existing = rules_of(object);
        let imported = imported_rules(call, object, before).await?;
        let declares_egress = wanted.iter().any(|rule| rule["direction"] == "egress");
        let defaults = if declares_egress {
            default_egress_rules(call, group, &existing).await?
        } else {
            Vec::new()
        };
        // A new group allows all egress. The default egress rules are removed when the template
        // declares egress rules, and allow-all rules are restored when the last egress rule is
        // removed.
        let is_surplus = |rule: &&Value| {
            if is_own(call, rule) || imported.contains(&rule["id"]) {
                return !wanted.iter().any(|wanted| is_same(wanted, rule));
            }
            may_be_default(rule)
                && defaults.contains(&rule_key(rule))
                && !wanted
                    .iter()
                    .any(|wanted| rule_key(wanted) == rule_key(rule))
        };
        let (surplus, left): (Vec<&Value>, Vec<&Value>) = existing.iter().partition(is_surplus);
        let is_egress = |rule: &&Value| rule["direction"] == "egress";
        let blocks_all_egress = !declares_egress
            && surplus.iter().copied().any(|rule| is_egress(&rule))
            && !left.iter().any(is_egress);
        let mut missing: Vec<Value> = wanted
            .iter()
            .filter(|rule| !left.iter().any(|existing| is_same(rule, existing)))
            .cloned()
            .collect();
        if blocks_all_egress {
            missing.extend(["IPv4", "IPv6"].map(|ethertype| {
                json!({ "security_group_id": group, "direction": "egress", "ethertype": ethertype })
            }));
        }
        // Deleting first frees quota. But no template declares the default egress rules, so a
        // rollback could not restore the group's egress if Neutron refused the new rules.
        let (last, first): (Vec<&Value>, Vec<&Value>) = surplus
            .into_iter()
            .partition(|rule| is_egress(rule) && !missing.iter().any(|new| is_same(new, rule)));
        delete_rules(call, &first).await?;
        create_rules(call, missing).await?;
        delete_rules(call, &last).await?;
        let mut updated = self.read(call, group).await?;
        if let Some(updated) = &mut updated {
            let remaining = left.iter().map(|rule| &rule["id"]);
            let remaining: Vec<&Value> = remaining.filter(|id| imported.contains(id)).collect();
            updated[TYPE_DATA] = if remaining.is_empty() {
                Value::Null
            } else {
                json!(remaining)
            };
        }
        Ok(updated)
    }

    fn is_complete(&self, _object: &Value, properties: &Values) -> bool {
        properties
            .get("rules")
            .is_none_or(|rules| *rules == json!([]))
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        self.watched_value(object, property, &Value::Null)
    }

    fn watched_value(&self, object: &Value, property: &str, imported: &Value) -> Option<Value> {
        if property != "rules" {
            return neutron_value(&GROUP, object, property);
        }
        let description = object["description"].as_str().unwrap_or_default();
        let own = description
            .strip_prefix(tag::strip_tag(description))?
            .trim();
        let own = rules_of(object).into_iter().filter(|rule| {
            let description = rule["description"].as_str().unwrap_or_default();
            (!own.is_empty() && description.ends_with(own))
                || imported
                    .as_array()
                    .is_some_and(|ids| ids.contains(&rule["id"]))
        });
        let mut rules: Vec<Value> = own.map(|rule| rule_key(&rule)).collect();
        rules.sort_by_key(Value::to_string);
        Some(rules.into())
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        if name != "rules" {
            return by_fields(self, call, object, properties, name).await;
        }
        let wanted = declared_rules(call, id(object)?, properties).await?;
        let present = rules_of(object);
        let is_present = |rule: &Value| present.iter().any(|other| is_same(rule, other));
        let sorted = |rules: &[Value]| {
            let mut rules: Vec<Value> = rules.iter().map(rule_key).collect();
            rules.sort_by_key(Value::to_string);
            Value::from(rules)
        };
        Ok((!wanted.iter().all(is_present)).then(|| Mismatch {
            desired: sorted(&wanted),
            found: sorted(&present),
        }))
    }

    async fn annotate_import(
        &self,
        call: &Call<'_>,
        object: &mut Value,
        properties: &Values,
    ) -> Result<(), Failure> {
        let declared = declared_rules(call, id(object)?, properties).await?;
        object[TYPE_DATA] = matching_rules(call, object, &declared).into();
        Ok(())
    }
}

/// Returns the IDs of the group's rules that match `declared`, skipping rules owned by other
/// resources in this cluster. A tag proves no ownership, because the rules of an abandoned group keep
/// the tag of its former instance.
fn matching_rules(call: &Call<'_>, group: &Value, declared: &[Value]) -> Vec<Value> {
    let is_unclaimed = |rule: &Value| {
        let claim = |id| call.ctx.claim_on("OS::Neutron::SecurityGroupRule", id);
        !is_own(call, rule) && rule["id"].as_str().map(claim) == Some(ObjectClaim::Unclaimed)
    };
    let mut rules = rules_of(group);
    rules.retain(|rule| is_unclaimed(rule) && declared.iter().any(|it| is_same(it, rule)));
    rules.iter().map(|rule| rule["id"].clone()).collect()
}

/// Returns the IDs of untagged rules that this resource owns, because an import recorded them or
/// the previous template declared them.
async fn imported_rules(
    call: &Call<'_>,
    group: &Value,
    before: Option<&ObjectRecord>,
) -> Result<Vec<Value>, Failure> {
    let recorded = before.and_then(|record| record.own.as_array());
    let mut imported = recorded.cloned().unwrap_or_default();
    if let Some(previous) = before.and_then(|record| record.previous.as_ref())
        && let Some(declared) = if_resolved(declared_rules(call, id(group)?, previous).await)?
    {
        imported.extend(matching_rules(call, group, &declared));
    }
    Ok(imported)
}

async fn delete_rules(call: &Call<'_>, rules: &[&Value]) -> Result<(), Failure> {
    for rule in rules {
        let path = format!("security-group-rules/{}", id(rule)?);
        let request = ServiceRequest::delete(Service::Network, path);
        call.cloud
            .execute(call.ctx, request)
            .await?
            .into_optional_body()?;
    }
    Ok(())
}

fn rules_of(group: &Value) -> Vec<Value> {
    group["security_group_rules"]
        .as_array()
        .cloned()
        .unwrap_or_default()
}

/// Reduces a rule to its identifying fields, dropping the ID, timestamps and similar metadata.
fn rule_key(rule: &Value) -> Value {
    let fields = IDENTIFYING_FIELDS
        .iter()
        .filter(|key| !rule[**key].is_null());
    let fields: Map<String, Value> = fields
        .map(|key| ((*key).to_owned(), rule[*key].clone()))
        .collect();
    fields.into()
}

/// Returns whether Neutron regards two rules as duplicates.
fn is_same(rule: &Value, other: &Value) -> bool {
    rule_key(&rule::canonical(rule)) == rule_key(&rule::canonical(other))
}

fn is_own(call: &Call<'_>, rule: &Value) -> bool {
    TagLocation::Description.is_on(call.ctx, rule)
}

/// Returns whether `rule` looks like a rule that Neutron adds to every new security group: an
/// egress rule without a description.
fn may_be_default(rule: &Value) -> bool {
    let description = rule["description"].as_str().unwrap_or_default();
    rule["direction"] == "egress" && description.is_empty()
}

/// Returns the egress rules that a new group may start with: allow-all, or the defaults that the
/// cloud operator configured.
async fn default_egress_rules(
    call: &Call<'_>,
    group: &str,
    existing: &[Value],
) -> Result<Vec<Value>, Failure> {
    let allow_all =
        ["IPv4", "IPv6"].map(|version| json!({ "direction": "egress", "ethertype": version }));
    let mut defaults = Vec::from(allow_all);
    let mut open = existing.iter().filter(|rule| may_be_default(rule));
    if open.all(|rule| defaults.contains(&rule_key(rule))) {
        return Ok(defaults);
    }
    let path = "default-security-group-rules?direction=egress&used_in_non_default_sg=true";
    let request = ServiceRequest::get(Service::Network, path);
    let response = call.cloud.execute(call.ctx, request).await?;
    // Assume the standard allow-all rules if the cloud's defaults cannot be listed. The API was
    // added in OpenStack 2023.2, and Neutron's policy may deny this user access.
    if matches!(
        response.status,
        StatusCode::NOT_FOUND | StatusCode::FORBIDDEN
    ) {
        return Ok(defaults);
    }
    let mut chosen = response.into_body()?;
    let chosen = chosen["default_security_group_rules"].as_array_mut();
    for rule in chosen.into_iter().flatten() {
        // Filter again, because Neutron may have ignored the filter in the query.
        if rule["used_in_non_default_sg"] == false {
            continue;
        }
        if rule["remote_group_id"] == "PARENT" {
            rule["remote_group_id"] = group.into();
        }
        defaults.push(rule_key(rule));
    }
    Ok(defaults)
}

/// Converts the declared rules to request bodies.
async fn declared_rules(
    call: &Call<'_>,
    group: &str,
    properties: &Values,
) -> Result<Vec<Value>, Failure> {
    let mut rules = Vec::new();
    for declared in properties
        .get("rules")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
    {
        let mut rule = declared.as_object().cloned().unwrap_or_default();
        let by_group = rule
            .remove("remote_mode")
            .is_some_and(|mode| mode == "remote_group_id");
        if by_group {
            rule.remove("remote_ip_prefix");
            let remote = match rule.get("remote_group_id") {
                Some(remote) => resolve_ids(call, ReferenceKind::SecurityGroup, remote).await?,
                None => group.into(),
            };
            rule.insert("remote_group_id".to_owned(), remote);
        } else {
            rule.remove("remote_group_id");
        }
        if rule.get("protocol").is_some_and(|protocol| protocol == "") {
            rule.remove("protocol");
        }
        // Some releases of Neutron store the host bits, and others clear them.
        if let Some(Value::String(prefix)) = rule.get_mut("remote_ip_prefix") {
            *prefix = network_of(prefix);
        }
        rule.insert("security_group_id".to_owned(), group.into());
        TagLocation::Description.add_to(call.ctx, &mut rule);
        let rule = Value::Object(rule);
        // Neutron rejects duplicate rules, so drop them here.
        if !rules.iter().any(|other| is_same(other, &rule)) {
            rules.push(rule);
        }
    }
    Ok(rules)
}

/// Creates the rules in a single bulk request. Falls back to individual requests if a rule already
/// exists.
async fn create_rules(call: &Call<'_>, rules: Vec<Value>) -> Result<(), Failure> {
    if rules.is_empty() {
        return Ok(());
    }
    let path = "security-group-rules";
    let body = json!({ "security_group_rules": rules });
    let response = call
        .cloud
        .execute(
            call.ctx,
            ServiceRequest::post(Service::Network, path, &body),
        )
        .await?;
    if response.status != StatusCode::CONFLICT {
        return response.into_body().map(drop);
    }
    for rule in rules {
        let body = json!({ "security_group_rule": rule });
        let response = call
            .cloud
            .execute(
                call.ctx,
                ServiceRequest::post(Service::Network, path, &body),
            )
            .await?;
        if response.status != StatusCode::CONFLICT
            || response.failure().class == anneal_provider_core::FailureClass::Quota
        {
            response.into_body()?;
        }
    }
    Ok(())
}

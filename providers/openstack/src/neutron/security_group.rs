//! `OS::Neutron::SecurityGroup`: a group, and the rules that it declares.
//!
//! Each of those rules carries the group's mark, so that rules of other resources, and of people, are left alone. Rules
//! cannot be tagged afterwards, so the ids of imported rules are persisted in [`Kept::own`] instead.

use std::collections::BTreeSet;

use anneal_provider::{Failure, Values};
use async_trait::async_trait;
use http::StatusCode;
use serde_json::{Map, Value, json};

use super::table::seen;
use crate::cidr::network_of;
use crate::cloud::Service;
use crate::cloud::exchange::Ask;
use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::object::OWN;
use crate::object::compare::{Compared, Mismatch, by_fields, if_resolved};
use crate::object::mark;
use crate::object::mark::Mark;
use crate::object::row::{Field, Object, id, ids};
use crate::object::{Call, Kept, ResourceType};

const GROUP: Object = Object {
    type_name: "OS::Neutron::SecurityGroup",
    collection: Collection::network("security-groups", "security_group", "security_groups"),
    mark: Mark::Description,
    status: None,
    fields: &[Field::apart("rules")],
    attributes: &[],
};

/// What tells one rule from another.
const KEYS: [&str; 8] = [
    "direction",
    "ethertype",
    "protocol",
    "port_range_min",
    "port_range_max",
    "remote_ip_prefix",
    "remote_group_id",
    "remote_address_group_id",
];

/// A group with rules.
pub(super) struct SecurityGroup;

#[async_trait]
impl ResourceType for SecurityGroup {
    fn object(&self) -> &Object {
        &GROUP
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&Kept>,
    ) -> Result<Option<Value>, Failure> {
        if !changed.contains("rules") {
            return Ok(None);
        }
        let group = id(object)?;
        let wanted = wanted(call, group, properties).await?;
        let there = rules_of(object);
        let imported = imported_rules(call, object, before).await?;
        let declares_egress = wanted.iter().any(|rule| rule["direction"] == "egress");
        let defaults = match declares_egress {
            true => defaults(call, group, &there).await?,
            false => Vec::new(),
        };
        // A new group lets everything out, until it says what may go out; and again once it says that no more.
        let is_surplus = |rule: &&Value| {
            (is_own(call, rule)
                || imported.contains(&rule["id"])
                || (may_be_default(rule) && defaults.contains(&essence(rule))))
                && !wanted.iter().any(|wanted| is_same(wanted, rule))
        };
        let (surplus, left): (Vec<&Value>, Vec<&Value>) = there.iter().partition(is_surplus);
        for rule in &surplus {
            let path = format!("security-group-rules/{}", id(rule)?);
            call.cloud
                .ask(call.ctx, Ask::delete(Service::Network, path))
                .await?
                .found()?;
        }
        let goes_out = |rule: &&Value| rule["direction"] == "egress";
        let lets_nothing_out = !declares_egress
            && surplus.iter().copied().any(|rule| goes_out(&rule))
            && !left.iter().any(goes_out);
        let mut missing: Vec<Value> = wanted
            .iter()
            .filter(|rule| !there.iter().any(|there| is_same(rule, there)))
            .cloned()
            .collect();
        if lets_nothing_out {
            missing.extend(["IPv4", "IPv6"].map(|ethertype| {
                json!({ "security_group_id": group, "direction": "egress", "ethertype": ethertype })
            }));
        }
        add(call, missing).await?;
        let mut updated = self.look(call, group).await?;
        if let Some(updated) = &mut updated {
            let remaining = left.iter().map(|rule| &rule["id"]);
            let remaining: Vec<&Value> = remaining.filter(|id| imported.contains(id)).collect();
            updated[OWN] = if remaining.is_empty() {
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

    fn seen(&self, object: &Value, property: &str) -> Option<Value> {
        self.watched(object, property, &Value::Null)
    }

    fn watched(&self, object: &Value, property: &str, imported: &Value) -> Option<Value> {
        if property != "rules" {
            return seen(&GROUP, object, property);
        }
        let description = object["description"].as_str().unwrap_or_default();
        let own = description.strip_prefix(mark::without(description))?.trim();
        let own = rules_of(object).into_iter().filter(|rule| {
            let description = rule["description"].as_str().unwrap_or_default();
            (!own.is_empty() && description.ends_with(own))
                || imported
                    .as_array()
                    .is_some_and(|ids| ids.contains(&rule["id"]))
        });
        let mut rules: Vec<Value> = own.map(|rule| essence(&rule)).collect();
        rules.sort_by_key(Value::to_string);
        Some(rules.into())
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Compared {
        if name != "rules" {
            return by_fields(self, call, object, properties, name).await;
        }
        let wanted = wanted(call, id(object)?, properties).await?;
        let present = rules_of(object);
        let is_present = |rule: &Value| present.iter().any(|other| is_same(rule, other));
        let sorted = |rules: &[Value]| {
            let mut rules: Vec<Value> = rules.iter().map(essence).collect();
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
        let declared = wanted(call, id(object)?, properties).await?;
        object[OWN] = matching_rules(call, object, &declared).into();
        Ok(())
    }
}

/// The ids of the rules that match these declared ones, except rules of other resources.
fn matching_rules(call: &Call<'_>, group: &Value, declared: &[Value]) -> Vec<Value> {
    let is_unclaimed = |rule: &Value| {
        let owner = Mark::Description.instance_on(rule);
        owner.is_none_or(|owner| call.ctx.is_of_another_cluster(owner))
    };
    let mut rules = rules_of(group);
    rules.retain(|rule| is_unclaimed(rule) && declared.iter().any(|it| is_same(it, rule)));
    rules.iter().map(|rule| rule["id"].clone()).collect()
}

/// The ids of the untagged rules that belong to the template: those recorded by an import, and those
/// that the previous template declared.
async fn imported_rules(
    call: &Call<'_>,
    group: &Value,
    before: Option<&Kept>,
) -> Result<Vec<Value>, Failure> {
    let recorded = before.and_then(|kept| kept.own.as_array());
    let mut imported = recorded.cloned().unwrap_or_default();
    if let Some(previous) = before.and_then(|kept| kept.previous.as_ref())
        && let Some(declared) = if_resolved(wanted(call, id(group)?, previous).await)?
    {
        imported.extend(matching_rules(call, group, &declared));
    }
    Ok(imported)
}

fn rules_of(group: &Value) -> Vec<Value> {
    group["security_group_rules"]
        .as_array()
        .cloned()
        .unwrap_or_default()
}

/// A rule without its id, times and the like.
fn essence(rule: &Value) -> Value {
    let told = KEYS.iter().filter(|key| !rule[**key].is_null());
    let told: Map<String, Value> = told
        .map(|key| ((*key).to_owned(), rule[*key].clone()))
        .collect();
    told.into()
}

fn is_same(one: &Value, other: &Value) -> bool {
    essence(one) == essence(other)
}

fn is_own(call: &Call<'_>, rule: &Value) -> bool {
    Mark::Description.is_on(call.ctx, rule)
}

/// Whether a new group may have begun with this rule: nobody has described it.
fn may_be_default(rule: &Value) -> bool {
    let description = rule["description"].as_str().unwrap_or_default();
    rule["direction"] == "egress" && description.is_empty()
}

/// What may go out of a new group: everything, or what the cloud's operator has chosen.
async fn defaults(call: &Call<'_>, group: &str, there: &[Value]) -> Result<Vec<Value>, Failure> {
    let everything =
        ["IPv4", "IPv6"].map(|version| json!({ "direction": "egress", "ethertype": version }));
    let mut defaults = Vec::from(everything);
    let mut open = there.iter().filter(|rule| may_be_default(rule));
    if open.all(|rule| defaults.contains(&essence(rule))) {
        return Ok(defaults);
    }
    let path = "default-security-group-rules?direction=egress&used_in_non_default_sg=true";
    let ask = Ask::get(Service::Network, path);
    let answer = call.cloud.ask(call.ctx, ask).await?;
    // Operators have a choice since 2023.2, and may keep it to themselves.
    if matches!(answer.status, StatusCode::NOT_FOUND | StatusCode::FORBIDDEN) {
        return Ok(defaults);
    }
    let mut chosen = answer.done()?;
    let chosen = chosen["default_security_group_rules"].as_array_mut();
    for rule in chosen.into_iter().flatten() {
        // The query's filter may have been ignored.
        if rule["used_in_non_default_sg"] == false {
            continue;
        }
        if rule["remote_group_id"] == "PARENT" {
            rule["remote_group_id"] = group.into();
        }
        defaults.push(essence(rule));
    }
    Ok(defaults)
}

/// The declared rules as bodies.
async fn wanted(call: &Call<'_>, group: &str, properties: &Values) -> Result<Vec<Value>, Failure> {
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
                Some(remote) => ids(call, Named::SecurityGroup, remote).await?,
                None => group.into(),
            };
            rule.insert("remote_group_id".to_owned(), remote);
        } else {
            rule.remove("remote_group_id");
        }
        if rule.get("protocol").is_some_and(|protocol| protocol == "") {
            rule.remove("protocol");
        }
        // Neutron keeps a prefix as the network that it is in.
        if let Some(Value::String(prefix)) = rule.get_mut("remote_ip_prefix") {
            *prefix = network_of(prefix);
        }
        rule.insert("security_group_id".to_owned(), group.into());
        Mark::Description.put(call.ctx, &mut rule);
        let rule = Value::Object(rule);
        // The same rule twice is refused, and means no more than once.
        if !rules.iter().any(|other| is_same(other, &rule)) {
            rules.push(rule);
        }
    }
    Ok(rules)
}

/// All rules in one call; one by one if one of them is there already.
async fn add(call: &Call<'_>, rules: Vec<Value>) -> Result<(), Failure> {
    if rules.is_empty() {
        return Ok(());
    }
    let path = "security-group-rules";
    let body = json!({ "security_group_rules": rules });
    let answer = call
        .cloud
        .ask(call.ctx, Ask::post(Service::Network, path, &body))
        .await?;
    if answer.status != StatusCode::CONFLICT {
        return answer.done().map(drop);
    }
    for rule in rules {
        let body = json!({ "security_group_rule": rule });
        let answer = call
            .cloud
            .ask(call.ctx, Ask::post(Service::Network, path, &body))
            .await?;
        if answer.status != StatusCode::CONFLICT
            || answer.failure().class == anneal_provider::FailureClass::Quota
        {
            answer.done()?;
        }
    }
    Ok(())
}

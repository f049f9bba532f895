//! Finds the data sources that report the plan role as their caller, and the arguments that may have
//! that identity from them.
//!
//! The search covers the compiled definitions, because an argument that is unknown in the plan can
//! still have the identity among its constants.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::Compiled;
use anneal_definition::body::TERRAFORM_PROPERTY;
use anneal_issuer::rules::{DIRECTORY, PlanIdentity};
use anneal_tf_compile::stored_json;
use anneal_tf_modules::address::{InstanceAddress, ResourceMode};
use anneal_tf_plan::{Action, PlannedChanges, ResourceChange};
use anneal_tf_value::{Step, Value};
use serde_json::Value as Json;

/// The attributes in which Azure and AWS report the caller under an id that no rule names.
const ID_ATTRIBUTES: [&str; 2] = ["object_id", "user_id"];

/// The data source whose program gets the run's credentials.
const PROGRAM: &str = "external";

/// The plan role, as the data sources of one plan have reported it.
pub(crate) struct Caller<'a> {
    identity: &'a PlanIdentity,
    /// The first data source that reports the role.
    source: InstanceAddress,
    /// The values of [`ID_ATTRIBUTES`].
    ids: BTreeSet<String>,
    results_as_apply: BTreeMap<InstanceAddress, Value>,
}

/// A place in the definitions.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    Argument { resource: String, name: String },
    Output(String),
}

/// The strings in each place that may name the caller.
pub(crate) type Mentions = BTreeMap<Place, BTreeSet<String>>;

impl<'a> Caller<'a> {
    /// Returns `None` if no data source of `plan` reports `identity` as its caller.
    pub(crate) fn find(identity: &'a PlanIdentity, plan: &PlannedChanges) -> Option<Self> {
        let mut ids = BTreeSet::new();
        let mut results_as_apply = BTreeMap::new();
        for (address, object) in &plan.prior_state.resources {
            if address.resource.mode != ResourceMode::Data {
                continue;
            }
            let Some(arguments) = plan.configs.get(address) else {
                continue;
            };
            if !reports_caller(
                identity,
                &address.resource.type_name,
                arguments,
                &object.value,
            ) {
                continue;
            }
            let result = object.value.unmark_deep().0;
            let reported = ID_ATTRIBUTES.iter();
            let reported = reported.filter_map(|name| result.get(name)?.as_str());
            // AWS appends the name of the session.
            let reported = reported.filter_map(|id| id.split(':').next());
            ids.extend(reported.filter(|id| !id.is_empty()).map(str::to_owned));
            results_as_apply.insert(address.clone(), as_apply(identity, &result));
        }
        Some(Self {
            identity,
            source: results_as_apply.keys().next()?.clone(),
            ids,
            results_as_apply,
        })
    }

    pub(crate) fn source(&self) -> &InstanceAddress {
        &self.source
    }

    /// Returns what the data sources that report the caller would have told the apply role.
    pub(crate) fn results_as_apply(&self) -> &BTreeMap<InstanceAddress, Value> {
        &self.results_as_apply
    }

    /// Returns the mentions that applying `plan` adds to an object or an output.
    pub(crate) fn suspects(&self, plan: &PlannedChanges, compiled: &Compiled) -> Mentions {
        let mut mentions = self.mentions(compiled);
        if mentions.is_empty() {
            return mentions;
        }
        let changes = plan.resources.iter().filter(|it| it.action != Action::NoOp);
        let changes = BTreeMap::from_iter(changes.map(|it| (it.address.to_resource_name(), it)));
        mentions.retain(|place, _| match place {
            Place::Argument { resource, name } => {
                (changes.get(resource)).is_some_and(|change| self.may_add(change, name))
            }
            Place::Output(name) => {
                (plan.outputs.get(name.as_str())).is_some_and(|it| it.action != Action::NoOp)
            }
        });
        mentions
    }

    /// Names the `suspects` that the definitions `as_apply` lack. Without those definitions, only
    /// the complete identity counts.
    pub(crate) fn confirm(
        &self,
        mut suspects: Mentions,
        as_apply: Option<&Compiled>,
    ) -> Vec<String> {
        match as_apply.map(|compiled| self.mentions(compiled)) {
            Some(kept) => suspects
                .retain(|place, texts| kept.get(place).is_none_or(|kept| !texts.is_subset(kept))),
            None => suspects.retain(|_, texts| {
                (texts.iter()).any(|text| self.identity.is_in(text) || self.has_id(text))
            }),
        }
        suspects.keys().map(Place::describe).collect()
    }

    /// An update does not add what the object already has, or what `ignore_changes` leaves out.
    fn may_add(&self, change: &ResourceChange, argument: &str) -> bool {
        if change.action != Action::Update {
            return true;
        }
        let Some(after) = change.after.get(argument) else {
            return false;
        };
        if !after.is_wholly_known() {
            return true;
        }
        let texts = |value: &Value| self.texts(&stored_json(&value.unmark_deep().0));
        let before = change.before.get(argument).map(texts).unwrap_or_default();
        !texts(after).is_subset(&before)
    }

    fn mentions(&self, compiled: &Compiled) -> Mentions {
        let mut mentions = Mentions::new();
        for resource in &compiled.resources {
            let body = resource.definition.as_ref();
            let body = body.and_then(|it| self.parse(&it.body)).unwrap_or_default();
            for (name, value) in body["properties"].as_object().into_iter().flatten() {
                let place = Place::Argument {
                    resource: resource.name.clone(),
                    name: name.clone(),
                };
                mentions.insert(place, self.texts(value));
            }
        }
        for output in &compiled.outputs {
            if let Some(body) = self.parse(&output.body) {
                let place = Place::Output(output.name.clone());
                mentions.insert(place, self.texts(&body["value"]));
            }
        }
        mentions.retain(|_, texts| !texts.is_empty());
        mentions
    }

    /// Skips the bodies that cannot mention the caller, which nearly all are.
    fn parse(&self, body: &[u8]) -> Option<Json> {
        let text = str::from_utf8(body).ok()?;
        if !self.may_be_in(text) {
            return None;
        }
        serde_json::from_str(text).ok()
    }

    /// Returns the strings and keys in `value` that may name the caller.
    fn texts(&self, value: &Json) -> BTreeSet<String> {
        let mut texts = Vec::new();
        let mut pending = vec![value];
        while let Some(value) = pending.pop() {
            match value {
                Json::String(text) => texts.push(text),
                Json::Array(items) => pending.extend(items),
                Json::Object(entries) => {
                    texts.extend(entries.keys());
                    pending.extend(entries.values());
                }
                Json::Null | Json::Bool(_) | Json::Number(_) => {}
            }
        }
        texts.retain(|text| self.may_be_in(text));
        texts.into_iter().cloned().collect()
    }

    fn may_be_in(&self, text: &str) -> bool {
        text.contains(self.identity.short_name()) || self.has_id(text)
    }

    fn has_id(&self, text: &str) -> bool {
        self.ids.iter().any(|id| text.contains(id))
    }
}

impl Place {
    fn describe(&self) -> String {
        match self {
            Self::Output(name) => format!("output.{name}"),
            Self::Argument { resource, name } => {
                let address = InstanceAddress::from_resource_name(resource);
                let address = address.map_or_else(|| resource.clone(), |it| it.to_string());
                // A body escapes the `$` of the property that holds the provisioners.
                if name.ends_with(TERRAFORM_PROPERTY) {
                    format!("the provisioners of {address}")
                } else {
                    format!("`{name}` of {address}")
                }
            }
        }
    }
}

/// Returns whether a data source has `identity` in its `result` because that role has read it. A
/// lookup of the role, a list of all roles and a stored copy give every caller the same result.
fn reports_caller(
    identity: &PlanIdentity,
    type_name: &str,
    arguments: &Value,
    result: &Value,
) -> bool {
    let names_role = |value: &Value| any_text(value, &|text| identity.is_in(text));
    if !names_role(result)
        || names_role(arguments)
        || any_text(result, &|text| identity.has_apply_role_in(text))
    {
        return false;
    }
    type_name == PROGRAM
        || !any_text(arguments, &|_| true)
        || any_text(arguments, &|text| text.contains(DIRECTORY))
        || any_text(result, &|text| identity.has_session_in(text))
}

fn any_text(value: &Value, test: &dyn Fn(&str) -> bool) -> bool {
    value.as_str().is_some_and(test) || value.children().any(|child| any_text(child, test))
}

/// Replaces the plan role in `value`. The apply role's ids are unknown, and become zeros.
fn as_apply(identity: &PlanIdentity, value: &Value) -> Value {
    if let Some(text) = value.as_str() {
        return Value::string(identity.as_apply(text));
    }
    value.map_children(|step, child| match (step, child.as_str()) {
        (Step::Attribute(name), Some(id)) if ID_ATTRIBUTES.contains(&&*name) => {
            Value::string(id.replace(|c: char| c.is_ascii_alphanumeric(), "0"))
        }
        _ => as_apply(identity, child),
    })
}

#[cfg(test)]
mod tests {
    use anneal_proto::v1::{CredentialRule, CredentialSettings};
    use anneal_tf_value::json;

    use super::*;

    const PLAN: &str = "arn:aws:iam::1:role/plan";
    const APPLY: &str = "arn:aws:iam::1:role/apply";
    const SESSION: &str = "arn:aws:sts::1:assumed-role/plan/session";

    fn identity(name: &str, plan: &str, apply: &str) -> PlanIdentity {
        let settings = |role: &str| CredentialSettings {
            role: role.to_owned(),
            ..Default::default()
        };
        let rule = CredentialRule {
            name: name.to_owned(),
            plan: Some(settings(plan)),
            apply: Some(settings(apply)),
            ..Default::default()
        };
        PlanIdentity::of(&rule).unwrap()
    }

    #[test]
    fn only_a_result_that_depends_on_its_reader_reports_the_caller() {
        let identity = identity("aws", PLAN, APPLY);
        let value = |texts: &[&str]| Value::tuple(texts.iter().map(|text| Value::string(*text)));
        let reports = |type_name: &str, arguments: &[&str], result: &[&str]| {
            reports_caller(&identity, type_name, &value(arguments), &value(result))
        };
        assert!(reports("aws_caller_identity", &[], &["1", SESSION]));
        assert!(reports("external", &["plan.sh"], &[PLAN]));
        assert!(reports("shell_script", &["whoami"], &[SESSION]));

        assert!(!reports("external", &["account.sh"], &["1"]));
        assert!(!reports("aws_iam_role", &["plan"], &[PLAN]));
        assert!(!reports("aws_iam_roles", &[], &[APPLY, PLAN]));
        assert!(!reports("aws_ssm_parameter", &["/reader"], &[PLAN]));
        // The repeated plan reads this data source with its new argument.
        assert!(!reports(
            "aws_iam_session_context",
            &[SESSION],
            &[SESSION, PLAN]
        ));
    }

    #[test]
    fn apply_role_has_another_object_id_in_the_same_tenant() {
        let result = |client: &str, object: &str| {
            let text =
                format!(r#"{{"client_id":"{client}","object_id":"{object}","tenant_id":"7"}}"#);
            json::decode(&text).unwrap()
        };
        let replaced = as_apply(&identity("azure", "a-1", "b-2"), &result("a-1", "c-3"));
        assert_eq!(replaced.known_equals(&result("b-2", "0-0")), Some(true));
    }
}

//! What would become of one resource: create, update, replace, take back or nothing, with the reason. Asks the
//! provider for its plan; falls back on the schema where it has none.

use std::collections::BTreeSet;

use anneal_definition::{
    Evaluator, Known, Lookup, PartlyEvaluated, body::external_id as stands_for,
};
use anneal_proto::v1;
use anneal_provider::{
    OnChange, PlanRequest, PlannedAction, Prior, PropertyPath, TypeSchema, Values, is_hosted,
};
use anneal_resource::{
    secrets::{Secrets, masked},
    values::canonical,
};
use anneal_statemachine::{
    command::Definition,
    digest::{Digest, value_digest},
    id::{InstanceId, Text},
    row::{InstanceRow, Observed},
};
use tokio::runtime::Handle;

use super::{
    change::{self, Masked},
    refresh::Drifted,
    walk::Walk,
};
use crate::submit::{Refused, property_path};

/// What would be done.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Weighed {
    pub(super) action: &'static str,
    pub(super) properties: Vec<String>,
    /// Their old and new values, as they may be shown.
    pub(super) changes: Vec<v1::PropertyChange>,
    pub(super) because: String,
    pub(super) unknown: bool,
    /// Attributes that are known already; `None`: all stay as they are.
    pub(super) attributes: Option<Values>,
    /// Those of them that carry a secret.
    pub(super) secret_attributes: BTreeSet<String>,
    /// The id of an object that is there, and that no revision has known yet.
    pub(super) reference_id: Option<Known>,
    /// Why the provider has given no plan, of a type of which nothing else can tell.
    pub(super) unplanned: Option<String>,
    /// The digest of the values that were found in those properties, also of those that are not shown.
    pub(super) found: Option<Digest>,
}

/// What there is of a resource.
#[derive(Debug, Clone, Default)]
pub(super) struct There {
    pub(super) current: Option<(InstanceId, InstanceRow, Text)>,
    /// Healthy deposed instances.
    pub(super) deposed: Vec<InstanceRow>,
}

impl Weighed {
    pub(super) fn plain(action: &'static str) -> Self {
        Self {
            action,
            ..Self::default()
        }
    }

    fn has_no_plan(&mut self, why: String) {
        if !self.because.is_empty() {
            self.because += "; ";
        }
        self.because += &format!("its provider can't plan it: {why}");
        self.unplanned = Some(why);
    }

    /// Says that what was made under another name stays, unless something new is made.
    pub(super) fn is_called_otherwise(&mut self, before: &str) {
        let because = std::mem::take(&mut self.because);
        self.because = match (self.action, because.as_str()) {
            ("unchanged", _) => {
                self.action = "take_back";
                format!("it was called {before}, and keeps what was made")
            }
            (_, "") => format!("it was called {before}"),
            (_, because) => format!("it was called {before}; {because}"),
        };
    }
}

impl Walk<'_> {
    /// What would become of a resource that should be as defined.
    pub(super) fn weigh(
        &self,
        name: &Text,
        definition: &Definition,
        there: &There,
        lookup: &dyn Lookup,
    ) -> Result<Weighed, Refused> {
        let again = there
            .deposed
            .iter()
            .any(|it| it.definition == definition.digest);
        let current = there.current.as_ref();
        let going = current.is_some_and(|(_, row, _)| row.delete_begun || row.condemned);
        let current = current.filter(|(_, row, _)| is_there(row) && !going);
        let Some((instance, row, type_name)) = current else {
            return match self.taken(name) {
                _ if again => Ok(Weighed::plain("take_back")),
                Some(read) => self.weigh_taken(definition, read, lookup),
                None => self.weigh_new(definition, going, lookup),
            };
        };
        if **type_name != *definition.type_name {
            let because = format!(
                "its type changes from {type_name} to {}",
                definition.type_name
            );
            return Ok(Weighed {
                because,
                ..self.replacing(definition)
            });
        }
        let after = evaluate(self.evaluator, &definition.body, lookup)?;
        let kept = self.stored_definition(row)?;
        let values = self.values();
        let before = match self.replica_properties(*instance)? {
            Some(properties) => properties,
            None => evaluate(self.evaluator, &kept, &values)?.properties,
        };
        let mut changed = changed(&before, &after);
        if changed.is_empty() && row.definition == definition.digest {
            return Ok(Weighed::plain("unchanged"));
        }
        if again {
            return Ok(Weighed::plain("take_back"));
        }
        let external_id = stands_for(&definition.body);
        if external_id != stands_for(&kept) {
            return Ok(Weighed {
                because: "external_id changes".to_owned(),
                ..self.replacing(definition)
            });
        }
        if external_id.is_some() {
            return Ok(Weighed {
                because: "it is only read".to_owned(),
                attributes: Some(Values::new()),
                ..Weighed::plain("update")
            });
        }
        if self.moves(type_name, &kept, &definition.body) {
            let because = "its provider is configured for another place".to_owned();
            return Ok(Weighed {
                because,
                ..self.replacing(definition)
            });
        }
        let (mut attributes, mut drifted) = (Values::new(), Vec::new());
        let planned = match self.refresh(name, definition, (*instance, row))? {
            Ok(Some(found)) => {
                let prior = Prior {
                    properties: Some(&before),
                    attributes: None,
                    physical_id: row.physical_id.as_deref(),
                    private: &found.private,
                };
                let planned = self.plan(definition, Some(prior), &after);
                if let Ok((_, planned)) = &planned {
                    drifted =
                        self.drifted(name, (&kept, definition), &found.attributes, planned)?;
                }
                attributes = found.attributes;
                planned
            }
            Ok(None) => {
                return Ok(Weighed {
                    because: "it has vanished".to_owned(),
                    ..self.weigh_new(definition, false, lookup)?
                });
            }
            // The read may tell of a value that the object was made with.
            Err(why) => Err(masked(why, &Secrets::at(&before, &after.sensitive).texts)),
        };
        let mut weighed = Weighed {
            unknown: !after.unknown.is_empty(),
            attributes: Some(Values::new()),
            ..Weighed::plain("update")
        };
        match planned {
            Ok((PlannedAction::Replace { because }, _)) => {
                weighed.action = "replace";
                let paths: Vec<String> = because.iter().map(PropertyPath::to_string).collect();
                weighed.because = format!("{} can't be changed in place", paths.join(", "));
                self.plan_successor(definition, &after, &mut weighed);
            }
            Ok((PlannedAction::Update { changed: paths }, attributes)) => {
                changed.extend(
                    paths
                        .iter()
                        .filter_map(PropertyPath::top)
                        .map(str::to_owned),
                );
                weighed.attributes = Some(attributes);
            }
            Ok((_, attributes)) => weighed.attributes = Some(attributes),
            Err(why) => {
                self.by_schema(definition, &changed, &mut weighed);
                // Only a configured provider can tell whether its configuration moves the object.
                let is_configured = self.schema(type_name).is_some_and(|it| it.source.is_some());
                if is_hosted(type_name) || is_configured {
                    weighed.has_no_plan(why);
                }
            }
        }
        self.note_secrets(definition, &after, &mut weighed);
        weighed.changes = self.changes(type_name, &kept, &changed, (before, after), drifted)?;
        attributes.retain(|name, _| changed.contains(name));
        weighed.found = Some(value_digest(&canonical(&attributes.into())));
        weighed.properties = changed.into_iter().collect();
        Ok(weighed)
    }

    /// The provider's plan, or why it has none to give.
    pub(super) fn plan(
        &self,
        definition: &Definition,
        prior: Option<Prior<'_>>,
        after: &PartlyEvaluated,
    ) -> Result<(PlannedAction, Values), String> {
        let type_name = &*definition.type_name;
        let provider = self.provider(type_name);
        let provider = provider.ok_or_else(|| format!("this member has no type {type_name}"))?;
        let unknown = after.unknown.iter();
        let unknown = unknown.map(|pointer| property_path(&after.properties, pointer));
        let configured = self.configured(definition);
        let request = PlanRequest {
            type_name,
            prior,
            properties: &after.properties,
            unknown: &unknown.collect::<Vec<_>>(),
            config: &configured.config,
        };
        match Handle::current().block_on(provider.plan(request)) {
            Ok(plan) => Ok((plan.action, plan.attributes)),
            Err(failure) => {
                let mut secrets = Secrets::at(&after.properties, &after.sensitive).texts;
                secrets.extend(configured.secrets);
                Err(masked(failure.message, &secrets))
            }
        }
    }

    /// Notes the attributes of a successor that are known already. Terraform's providers plan it as a create, so that what refers to a
    /// name that stays is not replaced.
    pub(super) fn plan_successor(
        &self,
        definition: &Definition,
        after: &PartlyEvaluated,
        weighed: &mut Weighed,
    ) {
        weighed.attributes = Some(Values::new());
        if !is_hosted(&definition.type_name) || stands_for(&definition.body).is_some() {
            return;
        }
        let mut known = match self.plan(definition, None, after) {
            Ok((_, known)) => known,
            Err(why) => return weighed.has_no_plan(why),
        };
        // A plan does not tell secrets. Those that are declared stay as they are declared.
        for (name, value) in &after.properties {
            if value.is_string() && !known.contains_key(name) {
                known.insert(name.clone(), value.clone());
                weighed.secret_attributes.insert(name.clone());
            }
        }
        weighed.attributes = Some(known);
    }

    pub(super) fn note_secrets(
        &self,
        definition: &Definition,
        after: &PartlyEvaluated,
        weighed: &mut Weighed,
    ) {
        if let Some(attributes) = &weighed.attributes {
            let schema = self.schema(&definition.type_name);
            let secret = change::secret_attributes(schema, after, attributes);
            weighed.secret_attributes.extend(secret);
        }
    }

    /// Old and new values. What was secret in the old ones, the definition that they were made from still tells.
    fn changes(
        &self,
        type_name: &str,
        kept: &[u8],
        changed: &BTreeSet<String>,
        (mut before, mut after): (Values, PartlyEvaluated),
        drifted: Vec<Drifted>,
    ) -> Result<Vec<v1::PropertyChange>, Refused> {
        let made_from = evaluate(self.evaluator, kept, &self.values())?;
        // Where a value came from that nobody offers any more can't be told: it may have been a secret.
        let secret = [&made_from.sensitive, &made_from.unknown, &after.sensitive];
        let masked = Masked {
            at: secret.into_iter().flatten().cloned().collect(),
            schema: self.schema(type_name),
        };
        // A provider may have put a secret anywhere, and in another order.
        for it in drifted.into_iter().filter(|_| masked.at.is_empty()) {
            before.insert(it.name.clone(), it.found);
            after.properties.insert(it.name, it.planned);
        }
        Ok(change::values(
            changed, &before, &after, &masked, &self.room,
        ))
    }

    fn weigh_new(
        &self,
        definition: &Definition,
        going: bool,
        lookup: &dyn Lookup,
    ) -> Result<Weighed, Refused> {
        let unknown = match definition.references.is_empty() {
            true => false,
            false => !evaluate(self.evaluator, &definition.body, lookup)?
                .unknown
                .is_empty(),
        };
        Ok(Weighed {
            unknown,
            attributes: Some(Values::new()),
            because: match (going, stands_for(&definition.body)) {
                (true, _) => "what is there is being deleted".to_owned(),
                (false, Some(id)) => format!("it stands for {id}, which is only read"),
                (false, None) => String::new(),
            },
            ..Weighed::plain("create")
        })
    }

    pub(super) fn replacing(&self, definition: &Definition) -> Weighed {
        Weighed {
            unknown: !definition.references.is_empty(),
            attributes: Some(Values::new()),
            ..Weighed::plain("replace")
        }
    }

    fn by_schema(
        &self,
        definition: &Definition,
        changed: &BTreeSet<String>,
        weighed: &mut Weighed,
    ) {
        let Some(schema) = self.schema(&definition.type_name) else {
            return;
        };
        let of = |wanted: OnChange| -> Vec<&str> {
            let names = changed.iter().map(String::as_str);
            names
                .filter(|name| on_change(schema, name) == wanted)
                .collect()
        };
        let (replacing, depending) = (of(OnChange::Replace), of(OnChange::Depends));
        if !replacing.is_empty() {
            weighed.action = "replace";
            weighed.because = format!("{} can't be changed in place", replacing.join(", "));
        } else if !depending.is_empty() {
            weighed.because = format!("a change of {} may replace it", depending.join(", "));
        }
    }
}

fn on_change(schema: &TypeSchema, property: &str) -> OnChange {
    let property = schema.property(property);
    property.map_or(OnChange::Depends, |property| property.update)
}

fn is_there(row: &InstanceRow) -> bool {
    row.observed != Observed::Absent || row.seen_present
}

pub(super) fn evaluate(
    evaluator: &dyn Evaluator,
    body: &[u8],
    lookup: &dyn Lookup,
) -> Result<PartlyEvaluated, Refused> {
    evaluator
        .evaluate_partial(body, lookup)
        .map_err(|error| Refused::Internal(format!("a definition can't be evaluated: {error}")))
}

/// Properties that differ, or whose value is not known yet.
fn changed(before: &Values, after: &PartlyEvaluated) -> BTreeSet<String> {
    let mut changed: BTreeSet<String> = before
        .keys()
        .chain(after.properties.keys())
        .filter(|name| before.get(*name) != after.properties.get(*name))
        .cloned()
        .collect();
    let unknown = after.unknown.iter();
    changed.extend(
        unknown
            .map(|pointer| property_path(&after.properties, pointer))
            .filter_map(|path| path.top().map(str::to_owned)),
    );
    changed
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn values(json: serde_json::Value) -> Values {
        json.as_object().cloned().unwrap()
    }

    #[test]
    fn what_differs_and_what_is_not_known_yet_has_changed() {
        let before = values(json!({"same": 1, "other": 1, "gone": 1, "address": "a"}));
        let after = PartlyEvaluated {
            type_name: "T".to_owned(),
            properties: values(json!({"same": 1, "other": 2, "new": [null], "address": null})),
            unknown: vec!["/new/0".to_owned(), "/address".to_owned()],
            sensitive: Vec::new(),
        };
        let names: Vec<String> = changed(&before, &after).into_iter().collect();
        assert_eq!(names, ["address", "gone", "new", "other"]);
    }
}

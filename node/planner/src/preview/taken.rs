//! Objects whose resources take them over with what was known of them elsewhere: read now, from this member, and compared by their
//! providers' own plans. Changes nothing.

use std::collections::{BTreeSet, HashMap};

use anneal_definition::{Known, Lookup, PartlyEvaluated};
use anneal_provider::{ImportRequest, Made, PlannedAction, Prior, PropertyPath, Values};
use anneal_statemachine::{
    StateMachine,
    command::{Definition, Existing, Import},
    id::Text,
    row::APART,
};
use futures_util::{StreamExt as _, stream};
use tokio::runtime::Handle;

use super::{
    change::{self, Masked},
    looking::AT_A_TIME,
    walk::Walk,
    weigh::{Weighed, evaluate},
};
use crate::submit::Refused;

/// What was read of each, or why it can't be taken over.
pub(super) type Taken = HashMap<Text, Result<Made, String>>;

/// The objects of a change of which more than an id is known.
pub(super) fn known(imports: Vec<Import>) -> Vec<(Text, Existing)> {
    let known = imports.into_iter();
    let known = known.filter(|import| !import.object.private.is_empty());
    known
        .map(|import| (import.resource, import.object))
        .collect()
}

impl Walk<'_> {
    /// Reads them all. Blocks.
    pub(super) fn read_known(&self, known: Vec<(Text, Existing)>) -> Taken {
        let reads = known.into_iter().filter_map(|(name, object)| {
            let definition = self.declared(&name)?;
            // What has no outside is as it was known.
            if definition.traits.derived_id {
                return None;
            }
            let is_held = self.is_held(definition, &object);
            Some(async move {
                if is_held {
                    let why = "another resource has it already: `anneal stack abandon` of its stack gives it up";
                    return (name, Err(why.to_owned()));
                }
                let request = ImportRequest {
                    type_name: &definition.type_name,
                    physical_id: &object.physical_id,
                    properties: &Values::new(),
                    private: &object.private,
                };
                let read = self.ask(&name, definition, async |it, ctx| it.import(ctx, request).await);
                let read = read.await;
                (name, read)
            })
        });
        let reads = stream::iter(reads).buffer_unordered(AT_A_TIME);
        Handle::current().block_on(reads.collect())
    }

    /// Whether another resource has the object. Those that have only its id in common were told apart.
    fn is_held(&self, definition: &Definition, object: &Existing) -> bool {
        let (type_name, realm) = (&definition.type_name, definition.traits.realm);
        let id = &object.physical_id;
        let held = |state: &StateMachine| !state.holders(type_name, realm, id).is_empty();
        !id.contains(APART) && self.replica().read(held)
    }

    /// What would be changed of an object once it is taken over.
    pub(super) fn weigh_taken(
        &self,
        definition: &Definition,
        read: &Result<Made, String>,
        lookup: &dyn Lookup,
    ) -> Result<Weighed, Refused> {
        let refused = |because: String| Weighed {
            because,
            attributes: Some(Values::new()),
            ..Weighed::plain("refuse")
        };
        let made = match read {
            Ok(made) => made,
            Err(why) => return Ok(refused(why.clone())),
        };
        let after = evaluate(self.evaluator, &definition.body, lookup)?;
        let prior = Prior {
            properties: None,
            attributes: Some(&made.attributes),
            physical_id: Some(&made.physical_id),
            private: &made.private,
        };
        let (action, attributes) = match self.plan(definition, Some(prior), &after) {
            Ok(planned) => planned,
            Err(why) => return Ok(refused(why)),
        };
        let reference_id = made.reference_id.as_ref().map(|id| Known {
            value: id.clone().into(),
            sensitive: false,
        });
        let secret_attributes: BTreeSet<String> = made.secret_attributes.iter().cloned().collect();
        let weighed = Weighed {
            unknown: !after.unknown.is_empty(),
            reference_id,
            ..Weighed::plain("import")
        };
        let top = |paths: &[PropertyPath]| -> BTreeSet<String> {
            let names = paths.iter().filter_map(PropertyPath::top);
            names.map(str::to_owned).collect()
        };
        Ok(match action {
            PlannedAction::Nothing => Weighed {
                attributes: Some(made.attributes.clone()),
                secret_attributes,
                ..weighed
            },
            PlannedAction::Update { changed } => {
                let changed = top(&changed);
                let planned = PartlyEvaluated {
                    properties: attributes.clone(),
                    ..after
                };
                let secret = secret_attributes.iter().map(|name| format!("/{name}"));
                let masked = Masked {
                    at: secret.chain(planned.sensitive.iter().cloned()).collect(),
                    schema: None,
                };
                let before = &made.attributes;
                Weighed {
                    changes: change::values(&changed, before, &planned, &masked, &self.room),
                    properties: changed.into_iter().collect(),
                    attributes: Some(attributes),
                    secret_attributes,
                    ..weighed
                }
            }
            PlannedAction::Create | PlannedAction::Replace { .. } => {
                let because = match &action {
                    PlannedAction::Replace { because } => top(because),
                    _ => BTreeSet::new(),
                };
                let names: Vec<String> = because.into_iter().collect();
                let why = match names.is_empty() {
                    true => "it would have to be replaced".to_owned(),
                    false => format!(
                        "it would have to be replaced: {} can't be changed in place",
                        names.join(", ")
                    ),
                };
                Weighed {
                    properties: names,
                    ..refused(why)
                }
            }
        })
    }
}

//! What Heat's clients are told of a preview beyond the changes: what stands for others, all properties, and who requires whom.

use std::collections::BTreeMap;

use anneal_definition::Evaluator;
use anneal_proto::v1;
use anneal_provider::{PropertySchema, TypeSchema, Values};
use anneal_statemachine::{
    command::{Blob, SetResource},
    digest::Digest,
    id::{StackId, Text},
};
use anneal_store::replica::Replica;
use bytes::Bytes;
use serde_json::Value as Json;

use crate::submit::{
    Compiler, Prepared, Refused, Stored as _, each_desired, read_fragment, read_head,
    read_parameters,
    values::{Secret, StackValues},
};

/// Stands where a secret would.
const MASK: &str = "******";
/// The type of what stands for others, where something refers to it.
const NESTED: &str = "Anneal::Nested";

/// Adds what the template says of itself, and the values of its parameters.
///
/// # Errors
/// If rows can't be read.
pub(super) fn describe(
    summary: &mut v1::PreviewSummary,
    prepared: &Prepared,
    replica: &Replica,
) -> Result<(), Refused> {
    let blob = |new: Option<&Blob>, old: Option<Digest>| match (new, old) {
        (Some(new), _) => Ok(new.bytes.clone()),
        (None, Some(old)) => replica.blob(old),
        (None, None) => Ok(Bytes::new()),
    };
    let (difference, now) = (&prepared.difference, prepared.base.as_ref());
    let head = blob(difference.head.as_ref(), now.and_then(|now| now.head))?;
    summary.description = read_head(&head)?.description;
    let values = blob(
        difference.parameters.as_ref(),
        now.and_then(|now| now.parameters),
    )?;
    let own = read_parameters(&values)?.into_iter();
    let own = own.filter(|(name, _)| !name.starts_with('$'));
    summary.parameters = own
        .map(|(name, value)| v1::ParameterValue {
            name,
            json: match value.hidden {
                true => Json::from(MASK).to_string(),
                false => value.value.to_string(),
            },
            hidden: value.hidden,
            given: value.given,
        })
        .collect();
    Ok(())
}

/// What a submission declares, and what there is.
pub(super) struct Declared {
    stack: Option<StackId>,
    set: Vec<SetResource>,
    remove: Vec<Text>,
}

/// One resource of it.
#[derive(Default)]
struct Said {
    /// What the template has of it.
    text: Json,
    type_name: String,
    /// None: it is nothing by itself.
    body: Option<Bytes>,
    requires: Vec<String>,
    /// What would be done to it, if that is not weighed.
    action: &'static str,
}

impl Declared {
    pub(super) fn of(prepared: &Prepared) -> Self {
        Self {
            stack: prepared.base.as_ref().map(|now| now.id),
            set: prepared.difference.set.clone(),
            remove: prepared.difference.remove.clone(),
        }
    }

    /// Completes what was weighed, in the order of names.
    ///
    /// # Errors
    /// If rows can't be read.
    pub(super) fn complete(
        self,
        compiler: &Compiler,
        replica: &Replica,
        weighed: Vec<v1::PreviewResource>,
    ) -> Result<Vec<v1::PreviewResource>, Refused> {
        let stack = self.stack;
        let said = self.all(replica)?;
        let mut found: BTreeMap<String, v1::PreviewResource> = weighed
            .into_iter()
            .map(|resource| (resource.name.clone(), resource))
            .collect();
        // Inside there is one that only the cluster knows.
        found.retain(|name, _| !name.contains("//"));
        let names: Vec<&String> = said.keys().collect();
        for (place, (name, said)) in said.iter().enumerate() {
            let below = format!("{name}/");
            let has_others = names.get(place + 1..).into_iter().flatten();
            let has_others = has_others
                .take_while(|other| other.starts_with(name.as_str()))
                .any(|other| other.starts_with(&below));
            let written = said.text["type"].as_str().unwrap_or_default();
            let is_nothing = said.body.is_none() || said.type_name == NESTED;
            let stands_for_others = is_nothing && (has_others || compiler.frontend.nests(written));
            if stands_for_others {
                let own = v1::PreviewResource {
                    name: name.clone(),
                    action: said.action.to_owned(),
                    nests: true,
                    ..Default::default()
                };
                found.insert(name.clone(), own);
            }
            let Some(resource) = found.get_mut(name) else {
                continue;
            };
            resource.declared_type = written.to_owned();
            resource.description = said.text["description"].as_str().unwrap_or_default().into();
            resource.requires.clone_from(&said.requires);
            if let (Some(body), false) = (&said.body, stands_for_others) {
                let schema = compiler.registry.schema(&said.type_name);
                let values = StackValues {
                    replica,
                    registry: &compiler.registry,
                    stack: stack.unwrap_or_default(),
                    secret: Secret::Any,
                };
                let properties = properties(&*compiler.frontend, body, schema, &values)?;
                resource.values_json = Json::Object(properties).to_string();
            }
        }
        Ok(found.into_values().collect())
    }

    fn all(self, replica: &Replica) -> Result<BTreeMap<String, Said>, Refused> {
        let mut said = BTreeMap::new();
        let mut there = Vec::new();
        if let Some(stack) = self.stack {
            each_desired(replica, stack, |name, desired| there.push((name, desired)));
        }
        for (name, desired) in there {
            let kept = desired.definition.map(|digest| replica.definition(digest));
            let kept = kept.transpose()?;
            let references = kept.iter().flat_map(|kept| &kept.references);
            let references = references.map(|reference| reference.resource.to_string());
            let depends_on = desired.depends_on.iter().map(Text::to_string);
            let own = Said {
                text: text(&replica.blob(desired.fragment)?)?,
                requires: depends_on.chain(references).collect(),
                type_name: kept
                    .as_ref()
                    .map(|kept| kept.type_name.to_string())
                    .unwrap_or_default(),
                body: kept.map(|kept| kept.body),
                action: match self.remove.contains(&name) {
                    true => "delete",
                    // Whatever is in it decides by itself.
                    false => "update",
                },
            };
            said.insert(name.to_string(), own);
        }
        for set in self.set {
            let definition = set.definition.as_ref();
            let references = definition.into_iter().flat_map(|it| it.references.iter());
            let references = references.map(|reference| reference.resource.to_string());
            let depends_on = definition.into_iter().flat_map(|it| it.depends_on.iter());
            let own = Said {
                text: text(&set.fragment.bytes)?,
                requires: depends_on.map(Text::to_string).chain(references).collect(),
                type_name: definition
                    .map(|it| it.type_name.to_string())
                    .unwrap_or_default(),
                body: definition.map(|it| it.body.clone()),
                action: match said.contains_key(&*set.name) {
                    true => "update",
                    false => "create",
                },
            };
            said.insert(set.name.to_string(), own);
        }
        Ok(said)
    }
}

fn text(fragment: &[u8]) -> Result<Json, Refused> {
    let fragment = read_fragment(fragment)?;
    Ok(serde_json::from_str(&fragment.text).unwrap_or_default())
}

/// All that the type knows: as it is given, else its default. What is not known yet is null, what is secret is masked.
fn properties(
    evaluator: &dyn Evaluator,
    body: &[u8],
    schema: Option<&TypeSchema>,
    values: &StackValues<'_>,
) -> Result<Values, Refused> {
    let mut all = Values::new();
    for property in schema.into_iter().flat_map(|schema| &schema.properties) {
        if property.refused.is_none() {
            let mut default = property.default.clone().unwrap_or_default();
            mask(property, &mut default);
            all.insert(property.name.clone(), default);
        }
    }
    all.extend(given_properties(evaluator, body, schema, values)?);
    Ok(all)
}

fn mask(property: &PropertySchema, value: &mut Json) {
    if property.secret && !value.is_null() {
        *value = MASK.into();
    }
}

/// Those that are given, likewise.
pub fn given_properties(
    evaluator: &dyn Evaluator,
    body: &[u8],
    schema: Option<&TypeSchema>,
    values: &StackValues<'_>,
) -> Result<Values, Refused> {
    let found = evaluator
        .evaluate_partial(body, values)
        .map_err(|error| Refused::Internal(format!("a definition can't be evaluated: {error}")))?;
    let mut properties = Json::Object(found.properties);
    for pointer in &found.sensitive {
        if let Some(secret) = properties.pointer_mut(pointer) {
            *secret = MASK.into();
        }
    }
    let mut given = match properties {
        Json::Object(given) => Values::from_iter(given),
        _ => Values::new(),
    };
    for property in schema.into_iter().flat_map(|schema| &schema.properties) {
        if let Some(value) = given.get_mut(&property.name) {
            mask(property, value);
        }
    }
    Ok(given)
}

//! Adds the details that Heat clients expect in a preview: nested stacks, all property values, and
//! dependencies.

use std::collections::BTreeMap;

use crate::submission::{
    Compiler, PreparedChange, StackReader as _, SubmitError, each_desired, read_fragment,
    read_head, read_parameters,
    values::{SecretScope, StackValues},
};
use anneal_definition::Evaluator;
use anneal_mask::{MASK, mask_pointers};
use anneal_proto::v1;
use anneal_provider_core::{PropertySchema, TypeSchema, Values};
use anneal_statemachine::{
    command::{Blob, SetResource},
    digest::Digest,
    id::{StackId, Text},
};
use anneal_store::replica::Replica;
use bytes::Bytes;
use serde_json::Value as Json;

use super::NESTED_TYPE;

/// Adds the template's description and parameter values to `summary`.
///
/// # Errors
/// Returns an error if storage cannot be read.
pub(super) fn describe(
    summary: &mut v1::PreviewSummary,
    prepared: &PreparedChange,
    replica: &Replica,
) -> Result<(), SubmitError> {
    let blob = |new: Option<&Blob>, old: Option<Digest>| match (new, old) {
        (Some(new), _) => Ok(new.bytes.clone()),
        (None, Some(old)) => replica.blob(old),
        (None, None) => Ok(Bytes::new()),
    };
    let (difference, current) = (&prepared.difference, prepared.base.as_ref());
    let head = blob(
        difference.head.as_ref(),
        current.and_then(|current| current.head),
    )?;
    summary.description = read_head(&head)?.description;
    let values = blob(
        difference.parameters.as_ref(),
        current.and_then(|current| current.parameters),
    )?;
    let entry = read_parameters(&values)?.into_iter();
    let entry = entry.filter(|(name, _)| !name.starts_with('$'));
    summary.parameters = entry
        .map(|(name, value)| v1::ParameterValue {
            name,
            json: if value.hidden {
                Json::from(MASK).to_string()
            } else {
                value.value.to_string()
            },
            hidden: value.hidden,
            given: value.given,
        })
        .collect();
    Ok(())
}

/// A submission's target stack, and the resources to add, redefine or remove.
pub(super) struct PreviewDetails {
    stack: Option<StackId>,
    set: Vec<SetResource>,
    remove: Vec<Text>,
}

/// The declaration of a resource, taken from the submission or from the stored stack.
#[derive(Default)]
struct ResourceDeclaration {
    /// The resource's source in the template.
    source: Json,
    type_name: String,
    /// Compiled definition, or `None` if the resource has no definition of its own.
    body: Option<Bytes>,
    requires: Vec<String>,
    /// Whether the resource contains other resources. True for a nested template or group, unless
    /// its condition is false.
    nests: bool,
    /// The action to show if the resource is a nested stack. Heat clients expect an action for the
    /// nested stack itself, but the planner only computes actions for the resources inside.
    action: &'static str,
}

impl PreviewDetails {
    pub(super) fn of(prepared: &PreparedChange) -> Self {
        Self {
            stack: prepared.base.as_ref().map(|current| current.id),
            set: prepared.difference.set.clone(),
            remove: prepared.difference.remove.clone(),
        }
    }

    /// Extends `planned` with the details that Heat clients expect: nested stacks, all property
    /// values, and dependencies. Returns the resources sorted by name.
    ///
    /// # Errors
    ///
    /// Returns an error if storage cannot be read.
    pub(super) fn complete(
        self,
        compiler: &Compiler,
        replica: &Replica,
        planned: Vec<v1::PreviewResource>,
    ) -> Result<Vec<v1::PreviewResource>, SubmitError> {
        let stack = self.stack;
        let declaration = self.declarations(replica)?;
        let mut found: BTreeMap<String, v1::PreviewResource> = planned
            .into_iter()
            .map(|resource| (resource.name.clone(), resource))
            .collect();
        // Hide internal resources, whose names contain `//`.
        found.retain(|name, _| !name.contains("//"));
        let names: Vec<&String> = declaration.keys().collect();
        for (position, (name, declaration)) in declaration.iter().enumerate() {
            let prefix = format!("{name}/");
            let has_children = names.get(position + 1..).into_iter().flatten();
            let has_children = has_children
                .take_while(|other| other.starts_with(name.as_str()))
                .any(|other| other.starts_with(&prefix));
            let declared_type = declaration.source["type"].as_str().unwrap_or_default();
            let is_placeholder = declaration.body.is_none() || declaration.type_name == NESTED_TYPE;
            let is_nested_stack = is_placeholder && (has_children || declaration.nests);
            if is_nested_stack {
                let entry = v1::PreviewResource {
                    name: name.clone(),
                    action: declaration.action.to_owned(),
                    nests: true,
                    ..Default::default()
                };
                found.insert(name.clone(), entry);
            }
            let Some(resource) = found.get_mut(name) else {
                continue;
            };
            resource.declared_type = declared_type.to_owned();
            resource.description = declaration.source["description"]
                .as_str()
                .unwrap_or_default()
                .into();
            resource.requires.clone_from(&declaration.requires);
            if let (Some(body), false) = (&declaration.body, is_nested_stack) {
                let schema = compiler.registry.schema(&declaration.type_name);
                let values = StackValues {
                    replica,
                    registry: &compiler.registry,
                    stack: stack.unwrap_or_default(),
                    secret: SecretScope::Any,
                };
                let properties = all_properties(&*compiler.frontend, body, schema, &values)?;
                resource.values_json = Json::Object(properties).to_string();
            }
        }
        Ok(found.into_values().collect())
    }

    fn declarations(
        self,
        replica: &Replica,
    ) -> Result<BTreeMap<String, ResourceDeclaration>, SubmitError> {
        let mut declarations: BTreeMap<String, ResourceDeclaration> = BTreeMap::new();
        let mut existing = Vec::new();
        if let Some(stack) = self.stack {
            each_desired(replica, stack, |name, desired| {
                existing.push((name, desired))
            });
        }
        for (name, desired) in existing {
            let stored = desired.definition.map(|digest| replica.definition(digest));
            let stored = stored.transpose()?;
            let references = stored.iter().flat_map(|stored| &stored.references);
            let references = references.map(|reference| reference.resource.to_string());
            let depends_on = desired.depends_on.iter().map(Text::to_string);
            let (source, nests) = parse_fragment(&replica.blob(desired.fragment)?)?;
            let entry = ResourceDeclaration {
                source,
                nests,
                requires: depends_on.chain(references).collect(),
                type_name: stored
                    .as_ref()
                    .map(|stored| stored.type_name.to_string())
                    .unwrap_or_default(),
                body: stored.map(|stored| stored.body),
                action: if self.remove.contains(&name) {
                    "delete"
                } else {
                    // Show a nested stack as updated unless it is being deleted. The resources
                    // inside are listed separately with their actual actions.
                    "update"
                },
            };
            declarations.insert(name.to_string(), entry);
        }
        for set in self.set {
            let definition = set.definition.as_ref();
            let references = definition.into_iter().flat_map(|it| it.references.iter());
            let references = references.map(|reference| reference.resource.to_string());
            let depends_on = definition.into_iter().flat_map(|it| it.depends_on.iter());
            let (source, nests) = parse_fragment(&set.fragment.bytes)?;
            let entry = ResourceDeclaration {
                source,
                nests,
                requires: depends_on.map(Text::to_string).chain(references).collect(),
                type_name: definition
                    .map(|it| it.type_name.to_string())
                    .unwrap_or_default(),
                body: definition.map(|it| it.body.clone()),
                action: match declarations.get(&*set.name) {
                    _ if !nests && definition.is_none() => "delete",
                    None => "create",
                    Some(old) if old.body.is_some() && old.type_name != NESTED_TYPE => "replace",
                    Some(_) => "update",
                },
            };
            declarations.insert(set.name.to_string(), entry);
        }
        Ok(declarations)
    }
}

/// Returns a resource's source, and whether the resource expands to other resources.
fn parse_fragment(fragment: &[u8]) -> Result<(Json, bool), SubmitError> {
    let fragment = read_fragment(fragment)?;
    let source = serde_json::from_str(&fragment.text).unwrap_or_default();
    Ok((source, fragment.nests))
}

/// Returns every property of the type, with defaults for omitted ones. Unknown values are null, and
/// secrets are masked.
fn all_properties(
    evaluator: &dyn Evaluator,
    body: &[u8],
    schema: Option<&TypeSchema>,
    values: &StackValues<'_>,
) -> Result<Values, SubmitError> {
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

/// Returns the properties that the definition sets. Unknown values are null, and secrets are
/// masked.
pub fn given_properties(
    evaluator: &dyn Evaluator,
    body: &[u8],
    schema: Option<&TypeSchema>,
    values: &StackValues<'_>,
) -> Result<Values, SubmitError> {
    let found = evaluator.evaluate_partial(body, values).map_err(|error| {
        SubmitError::Internal(format!("failed to evaluate a resource definition: {error}"))
    })?;
    let mut properties = Json::Object(found.properties);
    mask_pointers(&mut properties, &found.sensitive);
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

//! Converts compiled resources into state machine definitions, with digests, policies and provider
//! capabilities. Providers validate the properties along the way. Does not read the stored stack.

use std::collections::HashMap;

use anneal_definition::{self as template, CompiledResource, Frontend, KnownValue, Limits, Lookup};
use anneal_provider_core::activity;
use anneal_provider_core::{
    PropertyPath, Registry, TypeSchema, Values, When, groups::NESTED, is_hosted,
};
use anneal_resource::{
    secrets::{Secrets, masked},
    values::canonical,
};
use anneal_statemachine::{
    command::{
        Definition, DeletionPolicy, DriftPolicy, Hook, Placement, Policy, Reference,
        ReplacementPolicy, RestrictedActions, SetResource, TypeTraits,
    },
    digest::{Digest, definition_digest, value_digest},
};
use bytes::Bytes;
use serde_json::Value;
use tokio::runtime::Handle;

use crate::submission::{
    blobs,
    error::{InvalidTemplate, SubmitError},
};

/// Maximum number of validation problems to list. Further problems are only counted.
pub(super) const MAX_LISTED_PROBLEMS: usize = 100;

/// Converts compiled resources into state machine definitions. Blocks, so it must run on a blocking
/// thread with access to the Tokio runtime.
pub struct DefinitionBuilder<'a> {
    frontend: &'a dyn Frontend,
    registry: &'a Registry,
    /// Name of the submitted document, used in diagnostics.
    source: &'a str,
    /// Whether the submitter is a Keystone user. Such users may not use resource types that run
    /// with the cluster's own privileges.
    pub(super) is_delegated: bool,
    /// Whether the providers already validated the properties during planning.
    pub is_validated: bool,
    /// The results for definitions that have already passed validation, by digest. Saves repeated
    /// work, because large stacks contain many identical definitions.
    traits_cache: HashMap<Digest, Classification>,
    invalid: InvalidTemplate,
    /// Resource name and property path of each listed problem.
    paths: Vec<(String, PropertyPath)>,
}

/// Describes how a resource behaves, such as whether it is read-only. Derived from the resource's
/// type and properties.
#[derive(Clone, Copy)]
struct Classification {
    traits: TypeTraits,
    is_read_only: bool,
}

impl<'a> DefinitionBuilder<'a> {
    pub fn new(frontend: &'a dyn Frontend, registry: &'a Registry, source: &'a str) -> Self {
        let invalid = InvalidTemplate {
            problems: Vec::new(),
            total: 0,
        };
        Self {
            frontend,
            registry,
            source,
            is_delegated: false,
            is_validated: false,
            traits_cache: HashMap::new(),
            invalid,
            paths: Vec::new(),
        }
    }

    /// Converts one resource. Validation problems are collected and returned by
    /// [`DefinitionBuilder::finish`].
    pub fn define(&mut self, resource: CompiledResource) -> Result<SetResource, SubmitError> {
        let fragment = blobs::encode_fragment(&resource.fragment);
        let definition = match resource.definition {
            Some(definition) => Some(self.definition(&resource.name, definition)?),
            None => None,
        };
        Ok(SetResource {
            name: resource.name.into(),
            definition,
            fragment,
            parameters_used: into_shared(resource.fragment.parameters),
        })
    }

    /// Finishes the conversion.
    ///
    /// # Errors
    /// Returns the collected validation problems, with their positions in `document`.
    pub fn finish(mut self, document: &str, limits: &Limits) -> Result<(), SubmitError> {
        if self.invalid.total == 0 {
            return Ok(());
        }
        let positions = self.frontend.locator(document, limits);
        for (problem, path) in self.invalid.problems.iter_mut().zip(&self.paths) {
            if let Some(position) = positions.find(&document_path(path), RESOURCE_PATH_DEPTH) {
                (problem.line, problem.column) = (position.line, position.column);
            }
        }
        Err(self.invalid.into())
    }

    fn definition(
        &mut self,
        resource: &str,
        definition: template::Definition,
    ) -> Result<Definition, SubmitError> {
        let digest = definition_digest(&definition.type_name, &definition.body);
        let class = match self.traits_cache.get(&digest) {
            Some(class) => *class,
            None => self.validate(resource, digest, &definition)?,
        };
        let references = definition
            .references
            .into_iter()
            .map(|reference| Reference {
                resource: reference.resource.into(),
                attribute: reference.attribute.map(Into::into),
            });
        let schema = self.registry.schema(&definition.type_name);
        let policy = policy(&definition.meta, schema, class.is_read_only);
        Ok(Definition {
            digest,
            type_name: definition.type_name,
            body: Bytes::from(definition.body),
            references: references.collect(),
            depends_on: into_shared(definition.depends_on),
            policy,
            traits: class.traits,
        })
    }

    fn validate(
        &mut self,
        resource: &str,
        digest: Digest,
        definition: &template::Definition,
    ) -> Result<Classification, SubmitError> {
        let type_name = &*definition.type_name;
        let (Some(schema), Some(provider)) = (
            self.registry.schema(type_name),
            self.registry.provider(type_name),
        ) else {
            return Err(SubmitError::Internal(format!(
                "internal error: type {type_name} was compiled but has no provider"
            )));
        };
        let runs_on_members = is_hosted(type_name) || schema.source.is_none();
        if self.is_delegated && runs_on_members && !schema.has_no_outside {
            let message = format!(
                "{type_name} acts with the privileges of the cluster members, so Keystone users \
                 cannot use it: it requires a token issued by this cluster"
            );
            self.add_problem(resource, PropertyPath::property("type"), message);
        }
        if definition.meta.external_id.is_some() {
            return Ok(self.external_traits(resource, digest, schema));
        }
        // Any attributes are valid, so do not evaluate every member of a group to check them.
        let names = || template::body::property_names(&definition.body);
        if type_name == NESTED && names().is_some_and(|names| names == ["attributes"]) {
            let class = classify(schema, Values::new(), &[]);
            self.traits_cache.insert(digest, class);
            return Ok(class);
        }
        let evaluated = self
            .frontend
            .evaluate_partial(&definition.body, &UnknownValues)
            .map_err(|error| SubmitError::Internal(error.to_string()))?;
        let unknown: Vec<PropertyPath> = evaluated
            .unknown
            .iter()
            .map(|pointer| property_path(&evaluated.properties, pointer))
            .collect();
        let diagnostics = if self.is_validated {
            Ok(Vec::new())
        } else {
            let _operation = activity::begin(format_args!("validating a {type_name}"));
            let validation = provider.validate(type_name, &evaluated.properties, &unknown);
            Handle::current().block_on(activity::unless_cancelled(validation))
        };
        // The result of a cancelled compilation is discarded, but must not enter the cache either.
        let accepted = diagnostics.as_ref().is_ok_and(Vec::is_empty);
        for diagnostic in diagnostics.unwrap_or_default() {
            let mut path = PropertyPath::property("properties");
            path.0.extend(diagnostic.path.0);
            // Providers may quote the rejected value, so mask secrets.
            let secrets = Secrets::at(&evaluated.properties, &evaluated.sensitive);
            self.add_problem(resource, path, masked(diagnostic.message, &secrets.texts));
        }
        let mut class = classify(schema, evaluated.properties, &unknown);
        class.traits.realm = realm(type_name, &definition.body);
        // Do not cache invalid definitions, so that every affected resource reports its problems.
        if accepted {
            self.traits_cache.insert(digest, class);
        }
        Ok(class)
    }

    /// Returns the traits of a resource with an `external_id`. Its properties are never applied, so
    /// the provider does not validate them.
    fn external_traits(
        &mut self,
        resource: &str,
        digest: Digest,
        schema: &TypeSchema,
    ) -> Classification {
        let class = Classification {
            traits: classify(schema, Values::new(), &[]).traits.for_reference(),
            is_read_only: false,
        };
        let is_readable =
            !schema.capabilities.derived_id && schema.capabilities.looks != When::Never;
        if !is_readable && !schema.stands_for_any {
            let message = format!("objects of type {} cannot be read by id", schema.name);
            let path = PropertyPath::property("external_id");
            self.add_problem(resource, path, message);
        } else {
            self.traits_cache.insert(digest, class);
        }
        class
    }

    fn add_problem(&mut self, resource: &str, path: PropertyPath, message: String) {
        self.invalid.total += 1;
        if self.invalid.problems.len() >= MAX_LISTED_PROBLEMS {
            return;
        }
        self.invalid.problems.push(anneal_proto::v1::Problem {
            severity: "error".to_owned(),
            source: self.source.to_owned(),
            field: format!("resources.{resource}.{path}"),
            code: anneal_template::ProblemCode::InvalidProperty.to_string(),
            message,
            ..Default::default()
        });
        self.paths.push((resource.to_owned(), path));
    }
}

/// Number of segments in the template path `resources.NAME`. If a lookup matches fewer segments,
/// the resource is declared in another document.
pub(super) const RESOURCE_PATH_DEPTH: usize = 2;

pub(super) fn document_path((resource, path): &(String, PropertyPath)) -> Vec<template::Step<'_>> {
    use anneal_provider_core::Step;
    let within = path.0.iter().map(|step| match step {
        Step::Name(name) => template::Step::Key(name),
        Step::Index(index) => template::Step::Item(*index),
    });
    [
        template::Step::Key("resources"),
        template::Step::Key(resource),
    ]
    .into_iter()
    .chain(within)
    .collect()
}

fn into_shared(texts: Vec<String>) -> Vec<std::sync::Arc<str>> {
    texts.into_iter().map(Into::into).collect()
}

fn policy(meta: &template::Meta, schema: Option<&TypeSchema>, read_only: bool) -> Policy {
    let is_reference = meta.external_id.is_some();
    let creates_first = schema.is_some_and(|schema| schema.creates_first);
    Policy {
        deletion: match meta.deletion_policy {
            // Never delete an external object that is only referenced.
            _ if is_reference => DeletionPolicy::Retain,
            template::DeletionPolicy::Delete => DeletionPolicy::Delete,
            template::DeletionPolicy::Retain => DeletionPolicy::Retain,
        },
        replacement: match meta.replacement_policy {
            template::ReplacementPolicy::ByType if creates_first => ReplacementPolicy::CreateFirst,
            template::ReplacementPolicy::ByType => ReplacementPolicy::ByType,
            template::ReplacementPolicy::CreateFirst => ReplacementPolicy::CreateFirst,
            template::ReplacementPolicy::DeleteFirst => ReplacementPolicy::DeleteFirst,
        },
        protect: meta.protect,
        drift: if is_reference {
            Some(DriftPolicy::Report)
        } else {
            meta.drift.map(drift)
        },
        placement: Placement {
            host: meta.placement.host.as_deref().map(Into::into),
            labels: meta
                .placement
                .labels
                .iter()
                .map(|(name, value)| (name.as_str().into(), value.as_str().into()))
                .collect(),
        },
        timeout_ms: meta.timeout_ms,
        // Renames are detected later, by comparison with the stored stack.
        moved_from: None,
        hooks: meta
            .hooks
            .iter()
            .filter_map(|word| Hook::from_name(word))
            .collect(),
        restricted: RestrictedActions {
            update: meta.restricted_actions.contains("update"),
            replace: meta.restricted_actions.contains("replace"),
        },
        always_update: schema.is_some_and(|schema| schema.renewed),
        // Ignore `stateful` on a read-only resource, which may have inherited the setting from a
        // nested template. Deleting such a resource destroys no data.
        stateful: meta.stateful.filter(|_| !read_only),
        allow_destructive_repair: meta.allow_destructive_repair,
        read_only,
        ignore_changes: meta.ignore_changes.iter().cloned().collect(),
    }
}

fn drift(drift: template::DriftPolicy) -> DriftPolicy {
    match drift {
        template::DriftPolicy::Heal => DriftPolicy::Heal,
        template::DriftPolicy::Report => DriftPolicy::Report,
    }
}

/// Returns the provider's capabilities for these properties. A property whose value is not known
/// yet counts as set.
fn classify(
    schema: &TypeSchema,
    mut properties: Values,
    unknown: &[PropertyPath],
) -> Classification {
    for name in unknown.iter().filter_map(PropertyPath::top) {
        if properties.get(name).is_some_and(Value::is_null) {
            properties.insert(name.to_owned(), Value::String(String::new()));
        }
    }
    let capabilities = &schema.capabilities;
    let can_look = capabilities.looks.holds(&properties);
    let is_read_only = schema.read_only.holds(&properties);
    let traits = TypeTraits {
        host_bound: schema.is_host_bound(&properties),
        derived_id: capabilities.derived_id,
        honours_keys: capabilities.honours_keys.holds(&properties),
        fences: capabilities.fences.holds(&properties),
        can_probe: can_look,
        id_is_name: capabilities.named,
        cancellable: capabilities.cancellable,
        lag_ms: u32::try_from(capabilities.lag.as_millis()).unwrap_or(u32::MAX),
        by_id_only: can_look && !capabilities.finds.holds(&properties),
        replace_only: schema.is_recreated_with_dependencies(),
        outlives_engine: capabilities.outlives_engine,
        realm: 0,
        // Leave `stateless` unset for a type with `derived_id`. Such a type has no external object,
        // so the state machine already treats it as stateless.
        stateless: !capabilities.derived_id && (is_read_only || !schema.stateful),
    };
    Classification {
        traits,
        is_read_only,
    }
}

/// Prefixes of provider configuration keys that are ignored by `realm`. Such keys only control call
/// behaviour or default tags, not where objects are located.
const NON_REALM_KEY_PREFIXES: [&str; 5] = ["default_", "ignore_", "max_", "retry_", "skip_"];

/// Hashes the non-secret provider configuration into a realm: a number that identifies where
/// objects are located, such as a region. Returns 0 if no realm applies.
fn realm(type_name: &str, body: &[u8]) -> u32 {
    let config = is_hosted(type_name).then(|| template::provider::ProviderConfig::of(body));
    let Some(Ok(Some(config))) = config else {
        return 0;
    };
    let computed = config
        .computed()
        .map(|it| String::from_utf8_lossy(it).into());
    let Value::Object(mut open) = config.public else {
        return 0;
    };
    open.extend(computed.map(|it| ("$computed".to_owned(), it)));
    open.retain(|key, _| {
        !NON_REALM_KEY_PREFIXES
            .iter()
            .any(|prefix| key.starts_with(prefix))
    });
    let [one, two, three, four, ..] = value_digest(&canonical(&Value::Object(open))).0;
    u32::from_be_bytes([one, two, three, four])
}

/// Converts a JSON pointer to a property path. `properties` determines whether a segment is an
/// index or a key.
pub fn property_path(properties: &Values, pointer: &str) -> PropertyPath {
    let mut path = PropertyPath::default();
    let mut within: Option<&Value> = None;
    for step in pointer.split('/').skip(1) {
        let key = if step.contains('~') {
            step.replace("~1", "/").replace("~0", "~")
        } else {
            step.to_owned()
        };
        if let (Some(Value::Array(items)), Ok(index)) = (within, key.parse()) {
            path = path.index(index);
            within = items.get(index);
            continue;
        }
        within = match (path.0.is_empty(), within) {
            (true, _) => properties.get(&key),
            (false, Some(Value::Object(map))) => map.get(&key),
            (false, _) => None,
        };
        path = path.name(&key);
    }
    path
}

/// A [`Lookup`] in which every value is unknown, as is the case before any resource is created.
pub struct UnknownValues;

impl Lookup for UnknownValues {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, _resource: &str) -> Option<KnownValue> {
        None
    }

    fn attribute(&self, _resource: &str, _attribute: &str) -> Option<KnownValue> {
        None
    }
}

#[cfg(test)]
mod tests {
    use anneal_provider_core::{ReadOnly, Scope};
    use serde_json::json;

    use super::*;

    fn values(json: Value) -> Values {
        let Value::Object(map) = json else {
            panic!("expected a JSON object");
        };
        map
    }

    #[test]
    fn pointer_segments_are_resolved_against_the_value() {
        let properties = values(json!({"a/b": [{"0": null}], "m": {"1": [null]}}));
        assert_eq!(
            property_path(&properties, "/a~1b/0/0").to_string(),
            "a/b[0].0"
        );
        assert_eq!(property_path(&properties, "/m/1/0").to_string(), "m.1[0]");
    }

    #[test]
    fn conditional_capability_applies_while_property_is_unknown() {
        let mut schema = TypeSchema::new("T", "");
        schema.capabilities.looks = When::WithProperty("read".to_owned());
        schema.scope = Scope::HostBoundUnless {
            property: "scope".to_owned(),
            value: "cluster".to_owned(),
        };
        let unknown = [PropertyPath::property("read")];
        let properties = values(json!({"read": null, "scope": "cluster"}));
        let actual = classify(&schema, properties, &unknown).traits;
        assert!(actual.can_probe && !actual.host_bound);
        let actual = classify(&schema, values(json!({"read": null})), &[]).traits;
        assert!(!actual.can_probe && actual.host_bound);
    }

    #[test]
    fn resource_is_read_only_and_stateless_only_if_the_property_is_certainly_unset() {
        let mut schema = TypeSchema::new("T", "");
        schema.read_only = ReadOnly::WithoutProperty("create".to_owned());
        let class = |unknown: &[PropertyPath]| {
            let class = classify(&schema, values(json!({"create": null})), unknown);
            (class.is_read_only, class.traits.stateless)
        };
        assert_eq!(class(&[]), (true, true));
        assert_eq!(class(&[PropertyPath::property("create")]), (false, false));
    }
}

//! Compiles the `providers` sections of a template and its environments, and selects the provider
//! of each resource. This module does not depend on any specific provider.
//!
//! Each configuration is split in two. The public part is stored in every resource that uses the
//! provider, so switching to another cloud changes those resources.
//!
//! The secret part is stored in a hidden stack parameter. That parameter's name depends only on the
//! public part, so rotating a password changes no resource.
//!
//! The [`computed`] module handles settings that reference resources.
//!
//! [`Delegated`] credentials let the cluster act for a user. They are added to the secrets of every
//! provider with a matching `source`. If no declared provider matches, one is added.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::problem::Reported;
use anneal_definition::provider::{
    COMPUTED_KEY, COMPUTED_MARKER, PLUGIN_KEY, PREFIX, short_address,
};
use anneal_definition::value::{Entries, Value};
use anneal_definition::{
    Catalog, Delegated, ParameterValue, ParameterValues, TypeSchema, body, delegated,
};
use serde_json::{Map, Value as Json};
use sha2::{Digest, Sha256};

use crate::compile::blocks::Hasher;
use crate::compile::condition::Conditions;
use crate::compile::fold::{Folder, Scope, Uses};
use crate::environment::Environment;
use crate::field_path::{FieldPath, Step};
use crate::literal::Reporter;
use crate::source::read;
use crate::tree::{Entry, NodeKind, NodeRef};

mod computed;
mod plugin;
mod secrets;
mod split;

use computed::Expressions;
pub(crate) use computed::may_read_resources;
pub(crate) use plugin::provider_of;
use plugin::{Versions, is_address, versions};
pub(crate) use secrets::carry_provider_secrets;
pub(crate) use split::is_secret_name;
use split::split_secrets;

const KEYS: &[&str] = &["source", "version", "config"];
/// Number of hex digits of the digest in the name of the hidden parameter that stores a provider's
/// secrets.
const DIGEST_CHARACTERS: usize = 32;
/// A nested stack can select a region only for providers with this `source`. The region is set
/// under the configuration key `REGION`.
const CLOUD: &str = "openstack";
const REGION: &str = "region_name";

/// All providers that a template and its environments declare.
#[derive(Default)]
pub(crate) struct Providers {
    /// The declared providers by name. A value is `None` if the declaration is invalid, in which
    /// case the error has already been reported.
    by_name: BTreeMap<String, Option<ConfiguredProvider>>,
    delegated: Option<Delegated>,
    /// The files included by the configurations.
    files: BTreeMap<String, Arc<[u8]>>,
    /// Whether any provider configuration references a resource, even in a branch that the current
    /// conditions disable.
    pub(crate) may_read_resources: bool,
}

/// A compiled provider declaration.
#[derive(Clone)]
pub(crate) struct ConfiguredProvider {
    /// The built-in source name or the plugin address.
    source: String,
    /// The non-secret part of the configuration.
    public: Value,
    /// The encoded configuration, which is embedded in resource bodies.
    pub(crate) body: String,
    /// The provider's secrets as `(hidden parameter name, secrets)`.
    secrets: Option<(String, Json)>,
    /// The parameters that the configuration uses.
    pub(crate) parameters: BTreeSet<String>,
    pub(crate) expressions: Expressions,
}

/// Compiles the providers of the template and the environment. The environment takes precedence.
///
/// Configurations can refer only to the resources in `scope`.
pub(crate) fn providers(
    section: Option<NodeRef<'_>>,
    environment: &Environment,
    scope: Scope<'_>,
    conditions: &Conditions,
    catalog: &dyn Catalog,
    delegated: Option<Delegated>,
    mut reporter: Reporter<'_>,
) -> Providers {
    let mut providers = Providers::default();
    let declares_none = section.is_none() && environment.providers.is_empty();
    if declares_none && delegated.is_none() {
        return providers;
    }
    let types = catalog
        .type_names()
        .filter_map(|name| catalog.resource_type(name));
    let reader = ProviderReader {
        scope,
        conditions,
        catalog,
        sources: types
            .filter_map(|schema| schema.source.as_deref())
            .collect(),
        delegated: delegated.as_ref(),
    };
    if let Some(section) = section {
        let is_overridden = |name: &str| environment.providers.contains_key(name);
        reader.section(section, is_overridden, &mut providers, &mut reporter);
    }
    if !environment.providers.is_empty() {
        let text = environment.providers_text();
        let source = reporter.collector.generated_source("the environment");
        if let Some(tree) = read(&text, source, scope.limits, reporter.collector) {
            let collector = reporter.collector;
            let mut reporter = Reporter { collector, source };
            reader.section(tree.root(), |_| false, &mut providers, &mut reporter);
        }
    }
    reader.add_undeclared(&mut providers);
    providers.delegated = delegated;
    providers
}

struct ProviderReader<'a> {
    scope: Scope<'a>,
    conditions: &'a Conditions,
    catalog: &'a dyn Catalog,
    /// The provider sources of all types in the catalog.
    sources: BTreeSet<&'a str>,
    delegated: Option<&'a Delegated>,
}

impl ProviderReader<'_> {
    /// Ensures that a provider exists to receive the user's delegated credentials. If no declared
    /// provider has a matching `source`, adds one with an empty configuration.
    fn add_undeclared(&self, providers: &mut Providers) {
        let Some(Delegated { source, .. }) = self.delegated else {
            return;
        };
        // Add a provider only if none is declared with this `source`. Also add nothing if any
        // declaration is invalid (`None`), because its `source` is unknown and might match.
        let mut declared = providers.by_name.values();
        if !declared.any(|found| found.as_ref().is_none_or(|found| found.source == *source)) {
            let empty = (Value::Map(Entries::new()), Map::new());
            let configured = self.configured(source, source.clone(), empty, Expressions::default());
            providers.by_name.insert(source.clone(), Some(configured));
        }
    }

    /// Builds a provider from the public and secret parts of its configuration.
    fn configured(
        &self,
        name: &str,
        source: String,
        (open, mut secret): (Value, Map<String, Json>),
        expressions: Expressions,
    ) -> ConfiguredProvider {
        if let Some(delegated) = self.delegated.filter(|given| given.source == source) {
            secret.insert(delegated::KEY.to_owned(), delegated.config.clone());
        }
        if !expressions.secret.is_empty() {
            let encoded = body::encode_output(&Value::Map(expressions.secret.clone()));
            let encoded = String::from_utf8_lossy(&encoded);
            secret.insert(COMPUTED_KEY.to_owned(), encoded.into());
        }
        let parameter = secrets_parameter_name(name, &open, &expressions);
        let body = if expressions.is_empty() {
            body::encode_provider(&open, (!secret.is_empty()).then_some(&*parameter))
        } else {
            body::encode_computed_provider(&expressions.public, &open, &parameter)
        };
        let secrets = (!secret.is_empty()).then(|| (parameter, Json::Object(secret)));
        ConfiguredProvider {
            source,
            body,
            expressions,
            public: open,
            secrets,
            parameters: BTreeSet::new(),
        }
    }

    fn section(
        &self,
        section: NodeRef<'_>,
        is_overridden: impl Fn(&str) -> bool,
        providers: &mut Providers,
        reporter: &mut Reporter<'_>,
    ) {
        let Some(entries) = reporter.section(section, "providers") else {
            return;
        };
        let entries: Vec<Entry<'_>> = entries
            .filter(|entry| !is_overridden(entry.name()))
            .collect();
        let versions = versions(&entries);
        for entry in entries {
            let mut folder = Folder {
                scope: self.scope,
                conditions: Some(self.conditions),
                reporter: Reporter {
                    collector: reporter.collector,
                    source: reporter.source,
                },
                place: FieldPath::at(&["providers", entry.name()]),
                uses: Uses::default(),
                constant: self.constant_subject(entry),
            };
            let configured = self.read_provider(entry, &versions, &mut folder).ok();
            providers.files.append(&mut folder.uses.files);
            providers
                .by_name
                .insert(entry.name().to_owned(), configured);
        }
    }

    /// Returns `Some` if this provider's configuration must not reference resources. The string,
    /// such as "a provider configuration", is used in the error for such a reference.
    fn constant_subject(&self, provider: Entry<'_>) -> Option<&'static str> {
        let source = provider.value.get("source").and_then(NodeRef::text);
        match source.is_some_and(is_address) {
            false => Some("the configuration of a built-in provider"),
            // A plugin's configuration may reference resources. The caller supplies the resource
            // names only if an earlier scan of `providers` found a reference, so without names the
            // configuration must be constant.
            true if self.scope.neighbours.names().next().is_some() => None,
            true => Some("a provider configuration"),
        }
    }

    fn read_provider<'t>(
        &self,
        entry: Entry<'t>,
        versions: &Versions,
        folder: &mut Folder<'_, 't, '_>,
    ) -> Result<ConfiguredProvider, Reported> {
        let Some(keys) = entry.value.entries() else {
            let message = format!(
                "must be a map with `source` and `config`, not {}",
                entry.value.describe_type()
            );
            return Err(folder.error(entry.value, message));
        };
        let mut source = None;
        let mut version = None;
        let mut config = Ok(Value::Map(Entries::new()));
        for key in keys {
            folder.place.enter(Step::Key(key.name()));
            match key.name() {
                "source" => source = Some((self.source(key.value, folder), key.value)),
                "version" if key.value.kind() != NodeKind::Null => version = Some(key),
                "config" => config = read_config(key.value, folder),
                other => {
                    let path = folder.place.text();
                    let known = KEYS.iter().copied();
                    config = Err(folder.reporter.unknown(key.key, path, "key", other, known));
                }
            }
            folder.place.leave();
        }
        let Some(source) = source else {
            let message = format!(
                "`source` is required; valid sources are {}",
                self.describe_sources()
            );
            return Err(folder.error(entry.key, message));
        };
        let (source, at) = (source.0?, source.1);
        let plugin = match (is_address(&source), version) {
            (false, Some(version)) => {
                let message = format!("{source} is built in and does not accept a version");
                return Err(folder.error(version.key, message));
            }
            (false, None) => None,
            (true, Some(version)) if version.value.text().is_none() => {
                let message = "must be a string, such as \"~> 5.0\"";
                return Err(folder.error(version.value, message));
            }
            (true, version) => {
                let requirement = versions.get(&source).map_or("", String::as_str);
                let chosen = self.catalog.load_plugin(&source, requirement);
                let at = version.map_or(at, |version| version.value);
                Some(chosen.map_err(|reason| folder.error(at, reason))?)
            }
        };
        let mut config = config?;
        // Reject these reserved keys in `config`, because they could make the provider run a
        // different plugin than `source` specifies.
        let selects_plugin = |key: &str| key == PLUGIN_KEY || key == COMPUTED_KEY;
        // Only Anneal may set the `delegated` key. A user could otherwise put another user's
        // Keystone trust there, and the cluster would log in as that user.
        let selects_trust =
            |key: &str| key == delegated::KEY && plugin.is_none() && self.delegated.is_none();
        if let Value::Map(entries) = config.unmarked().0
            && let Some(key) = (entries.keys()).find(|it| selects_plugin(it) || selects_trust(it))
        {
            let message = format!("`{key}` is reserved: remove the key from `config`");
            return Err(folder.error(entry.key, message));
        }
        let expressions = match &mut config {
            Value::Map(entries) => Expressions::take_from(entries, self.scope.neighbours),
            _ => Expressions::default(),
        };
        let mut parts = split_secrets(config);
        if let Some(plugin) = plugin {
            parts.1.insert(PLUGIN_KEY.to_owned(), plugin);
        }
        if body::provider_depth(&parts.0).max(expressions.depth()) > body::MAX_DEPTH {
            return Err(folder.error(entry.key, "the provider configuration is nested too deeply"));
        }
        Ok(ConfiguredProvider {
            parameters: std::mem::take(&mut folder.uses.parameters),
            ..self.configured(entry.name(), source, parts, expressions)
        })
    }

    fn source(
        &self,
        node: NodeRef<'_>,
        folder: &mut Folder<'_, '_, '_>,
    ) -> Result<String, Reported> {
        match node.text() {
            Some(source) if self.sources.contains(source) => Ok(source.to_owned()),
            Some(source) if is_address(source) => Ok(short_address(source)),
            Some(source) => {
                let path = folder.place.text();
                let known = self.sources.iter().copied();
                Err(folder
                    .reporter
                    .unknown(node, path, "provider source", source, known))
            }
            None => {
                let message = format!(
                    "must be one of {}, not {}",
                    self.describe_sources(),
                    node.describe_type()
                );
                Err(folder.error(node, message))
            }
        }
    }

    fn describe_sources(&self) -> String {
        let known: Vec<&str> = self.sources.iter().copied().collect();
        if known.is_empty() {
            "Terraform provider addresses, such as hashicorp/aws".to_owned()
        } else {
            format!(
                "{}, and Terraform provider addresses, such as hashicorp/aws",
                known.join(", ")
            )
        }
    }
}

fn read_config<'t>(node: NodeRef<'t>, folder: &mut Folder<'_, 't, '_>) -> Result<Value, Reported> {
    let value = folder.fold_present(node)?;
    match value.unmarked().0 {
        Value::Null => Ok(Value::Map(Entries::new())),
        Value::Map(_) if matches!(value, Value::Map(_)) || !value.is_pending() => Ok(value),
        _ if value.is_pending() => {
            let message = "the provider's `config` cannot be a single function call that refers \
                 to a resource; write it as a map, and use get_attr for each value";
            Err(folder.error(node, message))
        }
        other => {
            let message = format!("must be a map, not {}", other.describe_type());
            Err(folder.error(node, message))
        }
    }
}

fn secrets_parameter_name(provider: &str, open: &Value, expressions: &Expressions) -> String {
    let mut public = body::encode_provider(open, None).into_bytes();
    if !expressions.is_empty() {
        public.extend(expressions.identity());
    }
    let digest = Sha256::digest(public);
    let mut name = format!("{PREFIX}{provider}.");
    let length = name.len() + DIGEST_CHARACTERS;
    name.extend(digest.iter().map(|byte| format!("{byte:02x}")));
    name.truncate(length);
    name
}

impl Providers {
    /// Returns whether an error was reported for any provider.
    pub(crate) fn has_problem(&self) -> bool {
        self.by_name.values().any(Option::is_none)
    }

    /// Returns the provider named by the resource, or else the default provider for the resource's
    /// type.
    pub(crate) fn of<'t>(
        &self,
        type_name: &str,
        schema: &TypeSchema,
        resource: Entry<'t>,
        folder: &mut Folder<'_, 't, '_>,
    ) -> Result<Option<&ConfiguredProvider>, Reported> {
        let named = resource
            .value
            .get("provider")
            .filter(|node| node.kind() != NodeKind::Null);
        let Some(node) = named else {
            return match &schema.source {
                Some(source) => self.default_provider(source, type_name, resource, folder),
                None => Ok(None),
            };
        };
        folder.place.enter(Step::Key("provider"));
        let found = self.named(type_name, schema, node, folder);
        folder.place.leave();
        found.map(Some)
    }

    /// Returns the default provider of `source`: the provider named after the type's prefix (`aws`
    /// for `aws_instance`), or else the only provider with that source.
    fn default_provider(
        &self,
        source: &str,
        type_name: &str,
        resource: Entry<'_>,
        folder: &mut Folder<'_, '_, '_>,
    ) -> Result<Option<&ConfiguredProvider>, Reported> {
        if self.has_problem() {
            return Err(Reported);
        }
        let mut of_source = self
            .by_name
            .iter()
            .filter_map(|(name, found)| Some((name, found.as_ref()?)))
            .filter(|(_, found)| found.source == source);
        if let Some(called) = provider_of(type_name).and_then(|name| self.by_name.get(name)) {
            let called = called.as_ref().filter(|found| found.source == source);
            if called.is_some() {
                return Ok(called);
            }
        }
        let first = of_source.next();
        let more: Vec<&str> = of_source.map(|(name, _)| name.as_str()).collect();
        match first {
            Some((name, _)) if !more.is_empty() => {
                let message = format!(
                    "several providers have the source {source} ({name}, {}); select one \
                     with `provider: NAME`",
                    more.join(", ")
                );
                Err(folder.error(resource.key, message))
            }
            first => Ok(first.map(|(_, found)| found)),
        }
    }

    fn named<'t>(
        &self,
        type_name: &str,
        schema: &TypeSchema,
        node: NodeRef<'t>,
        folder: &mut Folder<'_, 't, '_>,
    ) -> Result<&ConfiguredProvider, Reported> {
        let Some(source) = &schema.source else {
            let message = format!("{type_name} is built in and does not accept `provider`");
            return Err(folder.error(node, message));
        };
        let outer = folder
            .constant
            .replace("a resource setting outside `properties`");
        let name = folder.fold_present(node);
        folder.constant = outer;
        let Value::Text(name) = name? else {
            let message = "must be a provider name, and must not come from a hidden parameter";
            return Err(folder.error(node, message));
        };
        match self.by_name.get(&name) {
            Some(Some(found)) if found.source == *source => Ok(found),
            Some(Some(found)) => {
                let message = format!(
                    "resource type {type_name} requires a provider with source {source}, but the \
                     provider {name:?} has the source {}",
                    found.source
                );
                Err(folder.error(node, message))
            }
            Some(None) => Err(Reported),
            None => {
                let path = folder.place.text();
                let known = self.by_name.keys().map(String::as_str);
                Err(folder
                    .reporter
                    .unknown(node, path, "provider", &name, known))
            }
        }
    }

    /// Returns a copy in which all OpenStack providers use `region`. If none is declared, the
    /// engine's default cloud is used with that region.
    pub(crate) fn in_region(&self, region: &str) -> Self {
        let mut by_name = self.by_name.clone();
        let clouds = |it: &&mut ConfiguredProvider| it.source == CLOUD;
        if !by_name.values_mut().flatten().any(|it| clouds(&it)) {
            let own = ConfiguredProvider {
                source: CLOUD.to_owned(),
                public: Value::Map(Entries::new()),
                body: String::new(),
                secrets: None,
                parameters: BTreeSet::new(),
                expressions: Expressions::default(),
            };
            by_name.insert(String::new(), Some(own));
        }
        for cloud in by_name.values_mut().flatten().filter(clouds) {
            if let Value::Map(open) = &mut cloud.public {
                open.insert(REGION.to_owned(), Value::Text(region.to_owned()));
            }
            // Re-encode the configuration with the new region. The secrets are the same in every
            // region, so keep referring to the same hidden parameter.
            let secrets = cloud.secrets.as_ref().map(|(name, _)| name.as_str());
            cloud.body = body::encode_provider(&cloud.public, secrets);
        }
        Self {
            by_name,
            delegated: self.delegated.clone(),
            files: self.files.clone(),
            may_read_resources: self.may_read_resources,
        }
    }

    /// Stores the secrets and delegated credentials as hidden parameters.
    pub(crate) fn put_secrets(&self, values: &mut ParameterValues) {
        let secrets = self.by_name.values().flatten();
        let delegated = self.delegated.as_ref().map(|delegated| {
            let value = serde_json::to_value(delegated).unwrap_or_default();
            (delegated::NAME.to_owned(), value)
        });
        let secrets = secrets.filter_map(|found| found.secrets.clone());
        let marker = (self.may_read_resources).then(|| (COMPUTED_MARKER.to_owned(), true.into()));
        for (name, value) in secrets.chain(delegated).chain(marker) {
            let value = ParameterValue {
                value,
                hidden: true,
                given: false,
            };
            values.insert(name, value);
        }
    }

    /// Hashes into `key` every provider setting that can affect a resource's definition.
    /// Incremental compilation reuses earlier results only if `key` is unchanged.
    pub(crate) fn add_to_key(&self, key: &mut Hasher) {
        for (name, provider) in &self.by_name {
            let Some(it) = provider else { continue };
            // `secrets` also records which plugin to use. Hash only that entry, because the plugin
            // determines the resource schemas. The actual secrets affect no resource definition.
            let plugin = it.secrets.as_ref().map(|(_, all)| &all[PLUGIN_KEY]);
            key.add(&(name, &it.source, &it.body, &it.parameters, plugin));
        }
    }

    /// Adds the files that the configurations include.
    pub(crate) fn add_files(&self, uses: &mut Uses) {
        let files = self.files.iter();
        uses.files
            .extend(files.map(|(path, content)| (path.clone(), content.clone())));
    }
}

//! `providers`: what a template and its environments say of where, and as whom, resources are made, and which of them a
//! resource uses. Knows no provider.
//!
//! What is open to see stands in the body of every resource that uses it: another cloud is another resource. What is secret
//! stands apart, among the hidden parameters, under a name that follows from what is open: another password changes nothing.
//!
//! Whoever declares a stack may have handed on rights of theirs ([`Delegated`]). They are such a secret too, of every provider of
//! their source, declared or not.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::problem::Reported;
use anneal_definition::provider::{HOSTED, PREFIX, short_address};
use anneal_definition::value::{Entries, Value};
use anneal_definition::{
    Catalog, Delegated, ParameterValue, ParameterValues, TypeSchema, body, delegated,
};
use serde_json::{Map, Value as Json};
use sha2::{Digest, Sha256};

use crate::compile::condition::Conditions;
use crate::compile::fold::{Folder, Scope, Uses};
use crate::environment::Environment;
use crate::literal::Reporter;
use crate::place::{Place, Step};
use crate::source::read;
use crate::tree::{Entry, NodeKind, NodeRef};

mod hosted;
mod kept;

pub(crate) use hosted::provider_of;
use hosted::{Versions, is_address, versions};
pub use kept::bring_provider_secrets;

const KEYS: &[&str] = &["source", "version", "config"];
/// Characters of the digest in such a name.
const DIGEST_CHARACTERS: usize = 32;
/// The source that has regions, and what its configuration calls them.
const CLOUD: &str = "openstack";
const REGION: &str = "region_name";
/// Parts of the names under which secrets stand, whatever provider it is.
const SECRET_WORDS: &[&str] = &[
    "password",
    "passwd",
    "passcode",
    "passphrase",
    "secret",
    "token",
    "api_key",
    "apikey",
    "private_key",
];

/// Whether what stands under a name is a secret by nature.
pub(crate) fn is_secret_name(name: &str) -> bool {
    let name = name.to_lowercase().replace('-', "_");
    SECRET_WORDS.iter().any(|word| name.contains(word))
}

/// All providers that a template and its environments declare.
#[derive(Default)]
pub(crate) struct Providers {
    /// None for one whose problem has been told.
    by_name: BTreeMap<String, Option<Configured>>,
    delegated: Option<Delegated>,
    /// The files that they include.
    files: BTreeMap<String, Arc<[u8]>>,
}

/// One of them.
#[derive(Clone)]
pub(crate) struct Configured {
    /// What provides it.
    source: String,
    /// What may be seen of it.
    open: Value,
    /// What stands in the body of a resource that uses it.
    pub(crate) body: String,
    /// The name of what is secret, and that.
    secrets: Option<(String, Json)>,
    /// Parameters that it is computed from.
    pub(crate) parameters: BTreeSet<String>,
}

/// Reads the providers of a template's section, and those of the environment, which win.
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
    let reader = Reader {
        scope,
        conditions,
        catalog,
        sources: types
            .filter_map(|schema| schema.source.as_deref())
            .collect(),
        delegated: delegated.as_ref(),
    };
    if let Some(section) = section {
        let overruled = |name: &str| environment.providers.contains_key(name);
        reader.section(section, overruled, &mut providers, &mut reporter);
    }
    if !environment.providers.is_empty() {
        let text = environment.providers_text();
        let source = reporter.collector.unplaced_source("the environment");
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

struct Reader<'a> {
    scope: Scope<'a>,
    conditions: &'a Conditions,
    catalog: &'a dyn Catalog,
    /// Every source that some type has.
    sources: BTreeSet<&'a str>,
    delegated: Option<&'a Delegated>,
}

impl Reader<'_> {
    /// Where rights were handed on for a source of which nothing is declared, its resources need a configuration all the same.
    fn add_undeclared(&self, providers: &mut Providers) {
        let Some(Delegated { source, .. }) = self.delegated else {
            return;
        };
        // One whose problem has been told may be the one.
        let mut declared = providers.by_name.values();
        if !declared.any(|found| found.as_ref().is_none_or(|found| found.source == *source)) {
            let nothing = (Value::Map(Entries::new()), Map::new());
            let configured = self.configured(source, source.clone(), nothing);
            providers.by_name.insert(source.clone(), Some(configured));
        }
    }

    /// `config`: what may be seen of it, and what is secret in it.
    fn configured(
        &self,
        name: &str,
        source: String,
        (open, mut secret): (Value, Map<String, Json>),
    ) -> Configured {
        if let Some(delegated) = self.delegated.filter(|given| given.source == source) {
            secret.insert(delegated::KEY.to_owned(), delegated.config.clone());
        }
        let secrets =
            (!secret.is_empty()).then(|| (name_of_secrets(name, &open), Json::Object(secret)));
        Configured {
            source,
            body: body::encode_provider(&open, secrets.as_ref().map(|(name, _)| name.as_str())),
            open,
            secrets,
            parameters: BTreeSet::new(),
        }
    }

    fn section(
        &self,
        section: NodeRef<'_>,
        overruled: impl Fn(&str) -> bool,
        providers: &mut Providers,
        reporter: &mut Reporter<'_>,
    ) {
        if section.kind() == NodeKind::Null {
            return;
        }
        let Some(entries) = section.entries() else {
            let message = format!("must be a map, not {}", section.in_words());
            reporter.error(section, "providers", message);
            return;
        };
        let entries: Vec<Entry<'_>> = entries.filter(|entry| !overruled(entry.name())).collect();
        let versions = versions(&entries);
        for entry in entries {
            let mut folder = Folder {
                scope: self.scope,
                conditions: Some(self.conditions),
                reporter: Reporter {
                    collector: reporter.collector,
                    source: reporter.source,
                },
                place: Place::at(&["providers", entry.name()]),
                uses: Uses::default(),
                constant: Some("the configuration of a provider"),
            };
            let configured = self.one(entry, &versions, &mut folder).ok();
            providers.files.append(&mut folder.uses.files);
            providers
                .by_name
                .insert(entry.name().to_owned(), configured);
        }
    }

    fn one<'t>(
        &self,
        entry: Entry<'t>,
        versions: &Versions,
        folder: &mut Folder<'_, 't, '_>,
    ) -> Result<Configured, Reported> {
        let Some(keys) = entry.value.entries() else {
            let message = format!(
                "must be a map of source and config, not {}",
                entry.value.in_words()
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
            let message = format!("the source is missing; there are {}", self.known());
            return Err(folder.error(entry.key, message));
        };
        let (source, at) = (source.0?, source.1);
        let program = match (is_address(&source), version) {
            (false, Some(version)) => {
                let message = format!("{source} is built in, and has no versions of its own");
                return Err(folder.error(version.key, message));
            }
            (false, None) => None,
            (true, Some(version)) if version.value.text().is_none() => {
                let message = "must be text, such as \"~> 5.0\"";
                return Err(folder.error(version.value, message));
            }
            (true, version) => {
                let wanted = versions.get(&source).map_or("", String::as_str);
                let chosen = self.catalog.host(&source, wanted);
                let at = version.map_or(at, |version| version.value);
                Some(chosen.map_err(|why| folder.error(at, why))?)
            }
        };
        let mut parts = parted(config?);
        if let Some(program) = program {
            parts.1.insert(HOSTED.to_owned(), program);
        }
        if body::levels_of_provider(&parts.0) > body::LEVELS {
            return Err(folder.error(entry.key, "its configuration is nested too deep"));
        }
        Ok(Configured {
            parameters: std::mem::take(&mut folder.uses.parameters),
            ..self.configured(entry.name(), source, parts)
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
                    .unknown(node, path, "source of resource types", source, known))
            }
            None => {
                let message = format!("must be one of {}, not {}", self.known(), node.in_words());
                Err(folder.error(node, message))
            }
        }
    }

    fn known(&self) -> String {
        let known: Vec<&str> = self.sources.iter().copied().collect();
        match known.is_empty() {
            true => "addresses of Terraform's providers, such as hashicorp/aws".to_owned(),
            false => format!(
                "{}, and addresses of Terraform's providers, such as hashicorp/aws",
                known.join(", ")
            ),
        }
    }
}

fn read_config<'t>(node: NodeRef<'t>, folder: &mut Folder<'_, 't, '_>) -> Result<Value, Reported> {
    let value = folder.fold_present(node)?;
    match value.unmarked().0 {
        Value::Null => Ok(Value::Map(Entries::new())),
        Value::Map(_) => Ok(value),
        other => {
            let message = format!("must be a map, not {}", other.in_words());
            Err(folder.error(node, message))
        }
    }
}

/// What may be seen of a configuration, and what is secret in it.
fn parted(config: Value) -> (Value, Map<String, Json>) {
    let Value::Map(entries) = config else {
        // All of it comes from a hidden parameter.
        let secret = match config.to_json() {
            Json::Object(secret) => secret,
            _ => Map::new(),
        };
        return (Value::Map(Entries::new()), secret);
    };
    let mut open = Entries::new();
    let mut secret = Map::new();
    for (key, value) in entries {
        match value {
            Value::Null | Value::Bool(_) => {
                open.insert(key, value);
            }
            Value::Map(_) if !is_secret_name(&key) => {
                let (inner, hidden) = parted(value);
                if !hidden.is_empty() {
                    secret.insert(key.clone(), Json::Object(hidden));
                }
                open.insert(key, inner);
            }
            value if is_secret_name(&key) || has_secret(&value) => {
                secret.insert(key, value.to_json());
            }
            value => {
                open.insert(key, value);
            }
        }
    }
    (Value::Map(open), secret)
}

/// A list is secret as a whole if anything in it is.
fn has_secret(value: &Value) -> bool {
    match value {
        Value::Sensitive(_) => true,
        Value::List(items) => items.iter().any(has_secret),
        Value::Map(entries) => entries
            .iter()
            .any(|(key, value)| is_secret_name(key) || has_secret(value)),
        _ => false,
    }
}

fn name_of_secrets(provider: &str, open: &Value) -> String {
    let digest = Sha256::digest(body::encode_provider(open, None));
    let mut name = format!("{PREFIX}{provider}.");
    let length = name.len() + DIGEST_CHARACTERS;
    name.extend(digest.iter().map(|byte| format!("{byte:02x}")));
    name.truncate(length);
    name
}

impl Providers {
    /// Whether something is wrong with one of them, which has been told.
    pub(crate) fn has_problem(&self) -> bool {
        self.by_name.values().any(Option::is_none)
    }

    /// The provider that a resource uses: the one that it names, else the only one that has its type.
    pub(crate) fn of<'t>(
        &self,
        type_name: &str,
        schema: &TypeSchema,
        resource: Entry<'t>,
        folder: &mut Folder<'_, 't, '_>,
    ) -> Result<Option<&Configured>, Reported> {
        let named = resource
            .value
            .get("provider")
            .filter(|node| node.kind() != NodeKind::Null);
        let Some(node) = named else {
            return match &schema.source {
                Some(source) => self.usual(source, type_name, resource, folder),
                None => Ok(None),
            };
        };
        folder.place.enter(Step::Key("provider"));
        let found = self.named(type_name, schema, node, folder);
        folder.place.leave();
        found.map(Some)
    }

    /// The only one of a source; of several the one that is called as the types begin: `aws` for `aws_instance`.
    fn usual(
        &self,
        source: &str,
        type_name: &str,
        resource: Entry<'_>,
        folder: &mut Folder<'_, '_, '_>,
    ) -> Result<Option<&Configured>, Reported> {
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
                    "say `provider: NAME`: there are several with the source {source}: {name}, {}",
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
    ) -> Result<&Configured, Reported> {
        let Some(source) = &schema.source else {
            let message = format!("{type_name} is built in and uses no provider of `providers`");
            return Err(folder.error(node, message));
        };
        let outer = folder.constant.replace("what stands beside the properties");
        let name = folder.fold_present(node);
        folder.constant = outer;
        let Value::Text(name) = name? else {
            let message = "must be the name of a provider, and not from a hidden parameter";
            return Err(folder.error(node, message));
        };
        match self.by_name.get(&name) {
            Some(Some(found)) if found.source == *source => Ok(found),
            Some(Some(found)) => {
                let message = format!(
                    "the provider {name:?} has the source {}; {type_name} needs {source}",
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

    /// The same in another region of their clouds. If no cloud is declared, that of the engine is.
    pub(crate) fn in_region(&self, region: &str) -> Self {
        let mut by_name = self.by_name.clone();
        let clouds = |it: &&mut Configured| it.source == CLOUD;
        if !by_name.values_mut().flatten().any(|it| clouds(&it)) {
            let own = Configured {
                source: CLOUD.to_owned(),
                open: Value::Map(Entries::new()),
                body: String::new(),
                secrets: None,
                parameters: BTreeSet::new(),
            };
            by_name.insert(String::new(), Some(own));
        }
        for cloud in by_name.values_mut().flatten().filter(clouds) {
            if let Value::Map(open) = &mut cloud.open {
                open.insert(REGION.to_owned(), Value::Text(region.to_owned()));
            }
            // What is secret is the same, and is kept once.
            let secrets = cloud.secrets.as_ref().map(|(name, _)| name.as_str());
            cloud.body = body::encode_provider(&cloud.open, secrets);
        }
        Self {
            by_name,
            delegated: self.delegated.clone(),
            files: self.files.clone(),
        }
    }

    /// Puts what is secret among the parameter values.
    pub(crate) fn put_secrets(&self, values: &mut ParameterValues) {
        let secrets = self.by_name.values().flatten();
        let delegated = self.delegated.as_ref().map(|delegated| {
            let value = serde_json::to_value(delegated).unwrap_or_default();
            (delegated::NAME.to_owned(), value)
        });
        let secrets = secrets.filter_map(|found| found.secrets.clone());
        for (name, value) in secrets.chain(delegated) {
            let value = ParameterValue {
                value,
                hidden: true,
                given: false,
            };
            values.insert(name, value);
        }
    }

    /// Adds the files that the configurations include.
    pub(crate) fn add_files(&self, uses: &mut Uses) {
        let files = self.files.iter();
        uses.files
            .extend(files.map(|(path, content)| (path.clone(), content.clone())));
    }
}

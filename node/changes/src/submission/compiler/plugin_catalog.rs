//! Extends the built-in catalog with the types of the provider plugins listed under a template's
//! `providers`. Each type is loaded when the compiler first needs it. Contains no plugin-specific
//! logic.
//!
//! Calls block, and must run on a thread with access to the Tokio runtime.

use std::{
    collections::BTreeMap,
    rc::Rc,
    sync::{Arc, Mutex, OnceLock, PoisonError},
    time::Duration,
};

use anneal_definition::{
    self as template, Catalog, MapCatalog, ParameterValues, source_stack::SourceStack,
};
use anneal_provider_core::activity;
use anneal_provider_core::{Hosts, Provider, Registry, is_hosted};
use serde_json::Value;
use tokio::runtime::Handle;

use super::{catalog::type_schema, prepare::Compiler, sources::Sources};

/// Timeout for selecting a plugin, which may require a download of up to 200 MB.
const SELECT_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// Timeout for loading a plugin's schemas. The largest plugins take several seconds, and longer
/// under load.
pub const SCHEMA_TIMEOUT: Duration = Duration::from_secs(90);

/// Blocks on a plugin call until it ends, `limit` has passed or the plan is cancelled.
pub fn block_with_timeout<T>(
    limit: Duration,
    source: &str,
    response: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let response = async { tokio::time::timeout(limit, response).await };
    let _operation = activity::begin(format_args!("waiting for provider {source}"));
    let response = Handle::current().block_on(activity::unless_cancelled(response))?;
    let timed_out = |_| format!("{source} did not respond within {} s", limit.as_secs());
    response.map_err(timed_out)?
}

/// The built-in and plugin types available to one submission.
pub(super) struct PluginCatalog<'a> {
    built_in: &'a MapCatalog,
    hosts: Option<&'a Arc<dyn Hosts>>,
    /// Parameter values of the previous revision, which record the plugin versions that it used.
    before: Option<&'a ParameterValues>,
    /// Whether the submitter is a Keystone user, who may not run plugins on the members' machines.
    is_delegated: bool,
    admission: Option<&'a super::admission::Admission>,
    /// Selected plugins, by source address.
    selected: Mutex<BTreeMap<String, SelectedPlugin>>,
    types: LoadedTypes,
    pub(super) sources: Sources<'a>,
}

#[derive(Clone)]
struct SelectedPlugin {
    versions: String,
    plugin: Value,
    names: Arc<Vec<String>>,
}

impl<'a> PluginCatalog<'a> {
    pub(super) fn new(
        compiler: &'a Compiler,
        before: Option<&'a ParameterValues>,
        is_delegated: bool,
    ) -> Self {
        Self {
            built_in: &compiler.catalog,
            hosts: compiler.registry.hosts(),
            before,
            is_delegated,
            admission: compiler.admission.as_deref(),
            selected: Mutex::default(),
            types: LoadedTypes::default(),
            sources: Sources::default(),
        }
    }

    fn selected(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, SelectedPlugin>> {
        self.selected.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `registry` extended with every plugin type loaded so far.
    pub(super) fn registry(&self, registry: &Arc<Registry>) -> Arc<Registry> {
        let mut loaded = self.types.all().peekable();
        if loaded.peek().is_none() {
            return Arc::clone(registry);
        }
        let mut registry = Registry::clone(registry);
        for known in loaded {
            if let Err(error) = registry.add(Arc::clone(&known.provider)) {
                anneal_telemetry::error!(double = %error, "plugin type was loaded twice");
            }
        }
        Arc::new(registry)
    }

    fn load(&self, name: &str) -> Option<&LoadedType> {
        let plugins = self.selected().clone();
        let (source, plugin) = plugins
            .iter()
            .find(|(_, plugin)| plugin.names.iter().any(|known| known == name))?;
        let names = [name];
        let types = self.hosts?.types(&plugin.plugin, &names);
        let provider = block_with_timeout(SCHEMA_TIMEOUT, source, types)
            .inspect_err(|error| {
                anneal_telemetry::warn!(
                    type_name = name,
                    why = error,
                    "failed to load the schema of a plugin type"
                )
            })
            .ok()?;
        let mut schema = type_schema(provider.schemas().first()?);
        schema.source = Some(source.clone());
        Some(self.types.add(LoadedType {
            name: name.to_owned(),
            schema,
            provider,
            next: OnceLock::new(),
        }))
    }
}

impl Catalog for PluginCatalog<'_> {
    fn resource_type(&self, name: &str) -> Option<&template::TypeSchema> {
        if !is_hosted(name) {
            return self.built_in.resource_type(name);
        }
        let known = self.types.find(name).or_else(|| self.load(name));
        known.map(|known| &known.schema)
    }

    fn type_names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        let loaded = self.types.all().map(|known| &*known.name);
        Box::new(self.built_in.type_names().chain(loaded))
    }

    fn secret_parameter(&self, name: &str) -> Option<String> {
        super::secret_parameters::secret(name)
    }

    fn load_plugin(&self, source: &str, versions: &str) -> Result<Value, String> {
        if let Some(admission) = self.admission {
            admission.check_plugin(source)?;
        }
        if self.is_delegated {
            return Err(format!(
                "{source} runs on the cluster members, so Keystone users cannot use it: it \
                 requires a token issued by this cluster"
            ));
        }
        let Some(hosts) = self.hosts else {
            return Err(format!(
                "cannot use {source}: this cluster was built without support for Terraform \
                 providers"
            ));
        };
        if let Some(known) = self.selected().get(source) {
            return if versions.is_empty() || versions == known.versions {
                Ok(known.plugin.clone())
            } else {
                Err(format!(
                    "a stack can use only one version of {source}, but {:?} is already \
                     required elsewhere",
                    known.versions
                ))
            };
        }
        let before = self
            .before
            .and_then(|values| template::provider::selected_plugin(values, source));
        let plugin = block_with_timeout(
            SELECT_TIMEOUT,
            source,
            hosts.choose(source, versions, before),
        )?;
        let names = block_with_timeout(SCHEMA_TIMEOUT, source, hosts.names(&plugin))?;
        let selected = SelectedPlugin {
            versions: versions.to_owned(),
            plugin: plugin.clone(),
            names: Arc::new(names),
        };
        self.selected().insert(source.to_owned(), selected);
        Ok(plugin)
    }

    fn plugin_type_names(&self) -> Vec<String> {
        let selected = self.selected();
        let names = selected.values().flat_map(|plugin| plugin.names.iter());
        names.cloned().collect()
    }

    fn source_stack(&self, reference: &str) -> Result<Option<Rc<SourceStack>>, String> {
        self.sources.get(reference, self.before)
    }
}

/// Append-only list of loaded types. Entries never move, so they can be borrowed while more are
/// added.
#[derive(Default)]
struct LoadedTypes {
    first: OnceLock<Box<LoadedType>>,
}

struct LoadedType {
    name: String,
    schema: template::TypeSchema,
    provider: Arc<dyn Provider>,
    next: OnceLock<Box<LoadedType>>,
}

impl LoadedTypes {
    fn all(&self) -> impl Iterator<Item = &LoadedType> {
        std::iter::successors(self.first.get(), |known| known.next.get()).map(|known| &**known)
    }

    fn find(&self, name: &str) -> Option<&LoadedType> {
        self.all().find(|known| known.name == name)
    }

    fn add(&self, known: LoadedType) -> &LoadedType {
        let mut known = Box::new(known);
        let mut slot = &self.first;
        loop {
            match slot.set(known) {
                Ok(()) => return slot.get().expect("the slot was just set"),
                Err(rejected) => known = rejected,
            }
            slot = &slot
                .get()
                .expect("the slot is occupied because `set` failed")
                .next;
        }
    }
}

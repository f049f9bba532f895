//! Writes the `provider_config` section of a JSON plan, and finds each resource's entry in that
//! section (`provider_config_key`).
//!
//! Entries have keys such as `aws.west` or `module.a:aws`. If a module inherits a provider from its
//! parent, its resources use the parent's entry.

use std::collections::BTreeMap;

use anneal_tf_modules::address::{LocalProvider, ModulePath};
use anneal_tf_modules::{Config, ModuleNode, VersionConstraints};
use anneal_tf_plan::Providers;

use super::expressions;
use super::writer::Json;

#[derive(Default)]
pub(super) struct ProviderConfigs<'a> {
    entries: BTreeMap<String, (&'a ModuleNode, LocalProvider)>,
    /// Records which entry of the JSON plan's `provider_config` each module uses. For example,
    /// `module.a:aws` maps to `aws` if the module inherits the root module's provider, and to
    /// itself if the provider is not inherited.
    sources: BTreeMap<String, String>,
}

impl<'a> ProviderConfigs<'a> {
    pub(super) fn new(config: &'a Config) -> Self {
        let mut configs = Self::default();
        for node in config.modules() {
            for local in mentioned(config, node) {
                let key = key(&node.path, &local);
                let source = configs.inherited(config, node, &local).unwrap_or_else(|| {
                    configs.entries.insert(key.clone(), (node, local));
                    key.clone()
                });
                configs.sources.insert(key, source);
            }
        }
        configs
    }

    fn inherited(
        &self,
        config: &Config,
        node: &ModuleNode,
        local: &LocalProvider,
    ) -> Option<String> {
        if node.module.providers.contains_key(local) {
            return None;
        }
        let (parent, call) = config.caller(&node.path)?;
        let passed = call.providers.iter().find(|it| it.in_child.local == *local);
        let in_parent = passed.map_or(local, |passed| &passed.in_parent.local);
        let is_same_provider = parent.module.provider_address(&in_parent.name)
            == node.module.provider_address(&local.name);
        let source = self.sources.get(&key(&parent.path, in_parent));
        source.filter(|_| is_same_provider).cloned()
    }

    pub(super) fn key_of(&self, path: &ModulePath, local: &LocalProvider) -> Option<&String> {
        self.sources.get(&key(path, local))
    }

    pub(super) fn write(&self, json: &mut Json<'_>, providers: &dyn Providers) {
        json.map(&self.entries, |json, (node, local)| {
            json.object(|json| entry(json, node, local, providers));
        });
    }
}

fn key(path: &ModulePath, local: &LocalProvider) -> String {
    let separator = if path.is_root() { "" } else { ":" };
    format!("{path}{separator}{local}")
}

fn mentioned(config: &Config, node: &ModuleNode) -> Vec<LocalProvider> {
    let module = &node.module;
    let mut locals: Vec<_> = module.providers.keys().cloned().collect();
    for (name, required) in &module.required_providers {
        locals.push(LocalProvider::default_for(name.clone()));
        locals.extend(required.configuration_aliases.iter().cloned());
    }
    locals.extend(
        module
            .providers
            .keys()
            .map(|it| LocalProvider::default_for(it.name.clone())),
    );
    locals.extend(module.resources.values().map(|it| it.local_provider()));
    if let Some((_, call)) = config.caller(&node.path) {
        locals.extend(call.providers.iter().map(|it| it.in_child.local.clone()));
    }
    locals.sort();
    locals.dedup();
    locals
}

fn entry(json: &mut Json<'_>, node: &ModuleNode, local: &LocalProvider, providers: &dyn Providers) {
    let module = &node.module;
    let address = module.provider_address(&local.name);
    let mut version = VersionConstraints::default();
    let required = module
        .required_providers
        .get(&local.name)
        .map(|it| &it.version);
    let blocks = module
        .providers
        .values()
        .filter(|it| it.local.name == local.name);
    for constraints in required.into_iter().chain(blocks.map(|it| &it.version)) {
        version.extend(constraints);
    }
    json.key("name").string(&local.name);
    json.key("full_name").display(&address);
    json.optional("alias", local.alias.as_ref());
    json.optional("version_constraint", Some(version));
    json.optional("module_address", Some(&node.path));
    if let Some(block) = module.providers.get(local).filter(|it| !it.body.is_empty()) {
        match providers.provider_schema(&address) {
            Ok(schema) => json.unless_empty("expressions", |json| {
                expressions::body(json, &block.body, Some(&schema.block));
            }),
            Err(reason) => json.fail(reason),
        }
    }
}

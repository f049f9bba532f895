//! Keeps the calls of a stack's Terraform provider on one engine, and limits their number.
//!
//! Providers serialize conflicting calls with locks inside their process, so the calls must not be
//! spread over the plugins of several engines. The engine changes only while no call is assigned,
//! which includes the time after its lease has expired.
//!
//! The dispatcher does not read definitions, so it recognizes a provider by the prefix of its type
//! names. Aliases of a provider therefore share an engine and a limit.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use anneal_definition::provider::DATA_SOURCE_PREFIX;
use anneal_provider_core::is_hosted;
use anneal_statemachine::id::{EngineRef, StackId, Text};

/// Maximum number of concurrent calls to a provider of a stack that sets no `parallelism`. Providers
/// and the rate limits of their APIs are tuned to this default of Terraform.
pub(crate) const DEFAULT_PLUGIN_CALLS: usize = 10;

/// The prefix of Terraform's built-in types, which need no plugin.
const BUILTIN_PREFIX: &str = "terraform";

/// Returns the provider whose plugin serves the type, such as `aws`, or `None` for other types.
pub(crate) fn plugin_of(type_name: &str) -> Option<&str> {
    let name = Some(type_name).filter(|name| is_hosted(name))?;
    let name = name.strip_prefix(DATA_SOURCE_PREFIX).unwrap_or(name);
    let prefix = name.split('_').next();
    prefix.filter(|prefix| *prefix != BUILTIN_PREFIX)
}

/// Returns the engine that should run the plugins of `stack`. The choice survives leader changes and
/// restarts, and a lost engine moves only its own stacks, so few plugins have to be started.
pub(crate) fn home(stack: StackId, engines: impl Iterator<Item = EngineRef>) -> Option<EngineRef> {
    engines.max_by_key(|engine| {
        let mut hasher = DefaultHasher::new();
        (stack.0, engine.member).hash(&mut hasher);
        hasher.finish()
    })
}

/// The engine of each assigned call, by stack and provider.
#[derive(Default)]
pub(crate) struct PluginCalls(BTreeMap<(StackId, Text), Vec<EngineRef>>);

impl PluginCalls {
    pub(crate) fn started(&mut self, stack: StackId, type_name: &str, engine: EngineRef) {
        if let Some(plugin) = plugin_of(type_name) {
            self.0
                .entry((stack, plugin.into()))
                .or_default()
                .push(engine);
        }
    }

    pub(crate) fn ended(&mut self, stack: StackId, type_name: &str, engine: EngineRef) {
        let Some(key) = plugin_of(type_name).map(|plugin| (stack, plugin.into())) else {
            return;
        };
        let engines = self.0.entry(key.clone()).or_default();
        if let Some(position) = engines.iter().position(|other| *other == engine) {
            engines.swap_remove(position);
        }
        if engines.is_empty() {
            self.0.remove(&key);
        }
    }

    /// Returns the engine of each call that is assigned to the provider of `type_name`.
    pub(crate) fn engines(&self, stack: StackId, type_name: &str) -> &[EngineRef] {
        let engines = plugin_of(type_name).and_then(|plugin| self.0.get(&(stack, plugin.into())));
        engines.map_or(&[], Vec::as_slice)
    }
}

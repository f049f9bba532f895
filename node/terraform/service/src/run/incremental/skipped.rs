//! Presents the resources that the planner has not loaded in Terraform's terms.

use std::collections::BTreeSet;
use std::sync::Arc;

use anneal_changes::configuration::{OmittedModules, StoredModule, StoredStack};
use anneal_definition::provider::{PLUGIN_KEY, ProviderConfig};
use anneal_definition::{KnownValue, Lookup};
use anneal_terraform::PortableState;
use anneal_tf_compile::{InstanceRecord, condition_provider, stored_attribute};
use anneal_tf_modules::address::{
    ConfigResource, InstanceAddress, InstanceKey, ModuleInstance, ResourceAddress,
};
use anneal_tf_plan::{Omitted, OmittedState, ProviderInstance};
use anneal_tf_plan_io::providers::StoredPluginBuilds;
use anneal_tf_syntax::Diagnostic;
use anneal_tf_value::{Marks, Path, Type, Value, json};

use crate::run::PluginBuilds;
use crate::stored::managed_address;

/// The module instances that an attempt at a plan skips. Empty for a full plan.
#[derive(Default)]
pub(in crate::run) struct Skipped<'a> {
    pub(in crate::run) omitted: Arc<Omitted>,
    pub(in crate::run) providers: BTreeSet<ProviderInstance>,
    pub(super) modules: Vec<(ModuleInstance, &'a StoredModule)>,
    /// The block of each kind of resource. `None` for a resource that checks conditions.
    blocks: Vec<Option<ConfigResource>>,
    programs: PluginBuilds,
}

impl<'a> Skipped<'a> {
    pub(in crate::run) fn new(stack: &'a StoredStack) -> Result<Self, Diagnostic> {
        let Some(modules) = &stack.omitted else {
            return Ok(Self::default());
        };
        Self::read(stack, modules).ok_or_else(|| Diagnostic::error("cannot read a skipped module"))
    }

    fn read(stack: &StoredStack, modules: &'a OmittedModules) -> Option<Self> {
        let kinds = modules.kinds().iter();
        let records = Vec::from_iter(kinds.map(|kind| InstanceRecord::parse(&kind.fragment)));
        let (mut skipped, mut omitted) = (Self::default(), Omitted::default());
        let (mut is_used, mut counts) = (vec![false; records.len()], Vec::new());
        for module in modules.modules() {
            let mut count = 0;
            for resource in &module.resources {
                is_used[resource.kind] = true;
                count += usize::from(records[resource.kind].is_some());
            }
            let mut resources = module.resources.iter();
            let address = resources.find_map(|resource| managed_address(&resource.name))?;
            omitted.instances += count;
            counts.push((address.module.clone(), count));
            skipped.modules.push((address.module, module));
        }
        omitted.modules = counts.into_iter().collect();
        if !modules.barriers().is_empty() {
            skipped.providers.insert(condition_provider().clone());
        }
        for ((kind, record), is_used) in modules.kinds().iter().zip(&records).zip(is_used) {
            let block = managed_address(&kind.block)?.config_resource();
            (skipped.blocks).push(record.is_some().then(|| block.clone()));
            let provider = match record {
                _ if !is_used => continue,
                Some(record) => record.provider_instance()?,
                None => condition_provider().clone(),
            };
            if record.is_some() {
                omitted.blocks.insert(block);
                let config = ProviderConfig::of(&kind.body).ok()??;
                let program = config.secrets(&stack.parameters)?.get(PLUGIN_KEY)?;
                (skipped.programs).insert(provider.config.provider.clone(), program.clone());
            }
            skipped.providers.insert(provider);
        }
        let marks = records.iter().map(|record| {
            let paths = record.as_ref()?.sensitive_paths().into_iter();
            Some(paths.map(|path| (path, Marks::SENSITIVE)).collect())
        });
        omitted.state = Some(Arc::new(SkippedObjects {
            modules: modules.clone(),
            marks: marks.collect(),
        }));
        skipped.omitted = Arc::new(omitted);
        Some(skipped)
    }

    pub(in crate::run) fn add_programs(&self, programs: &mut StoredPluginBuilds) {
        for (provider, program) in &self.programs {
            (programs.entry(provider.clone())).or_insert_with(|| Some(program.clone()));
        }
    }

    /// Returns whether `module` has an instance of one of `blocks`.
    pub(super) fn has_any(&self, module: &StoredModule, blocks: &BTreeSet<ConfigResource>) -> bool {
        let resources = module.resources.iter();
        let mut own = resources.filter_map(|resource| self.blocks[resource.kind].as_ref());
        !blocks.is_empty() && own.any(|block| blocks.contains(block))
    }
}

struct SkippedObjects {
    modules: OmittedModules,
    /// The marks of each kind of resource. `None` for a resource that checks conditions.
    marks: Vec<Option<Vec<(Path, Marks)>>>,
}

impl OmittedState for SkippedObjects {
    fn instances(
        &self,
        module: &ModuleInstance,
        resource: &ResourceAddress,
    ) -> Vec<InstanceAddress> {
        let stem = (resource.instance(module, InstanceKey::None)).to_resource_name();
        let all = (self.modules.module_of(&stem)).map_or(&[][..], |module| &module.resources);
        let start = all.partition_point(|stored| *stored.name < *stem);
        let similar = (all[start..].iter()).take_while(|stored| stored.name.starts_with(&stem));
        let addresses = similar.filter_map(|stored| {
            let key = stored.name[stem.len()..].strip_prefix('[');
            match key.and_then(|key| key.strip_suffix(']')?.parse().ok()) {
                Some(index) => Some(resource.instance(module, InstanceKey::Int(index))),
                None => managed_address(&stored.name).filter(|other| other.resource == *resource),
            }
        });
        let mut addresses = Vec::from_iter(addresses);
        addresses.sort_by(|a, b| a.key.cmp(&b.key));
        addresses
    }

    fn marks(&self, name: &str) -> Option<&[(Path, Marks)]> {
        self.marks[self.modules.resource(name)?.kind].as_deref()
    }

    fn attribute(&self, name: &str, attribute: &str, ty: &Type) -> Option<Value> {
        stored_attribute(self, (name, attribute), ty)
    }

    fn is_secret(&self, name: &str, attribute: &str) -> bool {
        (self.modules.attribute(name, attribute)).is_none_or(|known| known.sensitive)
            || self.modules.quotes_secrets(name)
    }

    fn object(&self, name: &str, ty: &Type, schema_version: i64) -> Option<Value> {
        let portable = PortableState::from_private(&self.modules.private(name)?)?;
        (portable.schema_version == schema_version)
            .then(|| json::decode_typed(&portable.attributes, ty).ok())?
    }
}

impl Lookup for SkippedObjects {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, _resource: &str) -> Option<KnownValue> {
        None
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        self.modules.attribute(resource, attribute)
    }
}

//! Derives the ordering that the references of a body do not express.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::{Reference, budget};
use anneal_hcl_config::address::{ConfigResource, InstanceAddress, ModulePath};
use anneal_hcl_config::{Config, Resource};
use anneal_hcl_plan::Plan;
use anneal_hcl_syntax::{Diagnostic, Traversal};

use super::instances::Instance;

pub(super) struct Dependencies<'a> {
    config: &'a Config,
    plan: &'a Plan,
    /// The instances of each block that have a definition, sorted by their module instance.
    instances: BTreeMap<ConfigResource, Vec<&'a InstanceAddress>>,
    blocks_by_name: BTreeMap<String, ConfigResource>,
}

impl<'a> Dependencies<'a> {
    pub(super) fn new(config: &'a Config, plan: &'a Plan, all: &[Instance<'a>]) -> Self {
        let mut instances = BTreeMap::<_, Vec<_>>::new();
        let mut blocks_by_name = BTreeMap::new();
        for instance in all {
            let block = instance.address.config_resource();
            blocks_by_name.insert(instance.name.to_string(), block.clone());
            instances.entry(block).or_default().push(instance.address);
        }
        for addresses in instances.values_mut() {
            addresses.sort_by(|a, b| a.module.steps().cmp(b.module.steps()));
        }
        Self {
            config,
            plan,
            instances,
            blocks_by_name,
        }
    }

    /// Returns the block of the instance with this resource name.
    pub(super) fn block_of(&self, name: &str) -> Option<&ConfigResource> {
        self.blocks_by_name.get(name)
    }

    /// Returns the names of the instances to wait for besides `references`.
    ///
    /// A dependency that the body references is narrowed to the referenced instances, unless
    /// `depends_on` names the dependency. Any other dependency counts with all its instances in the
    /// module instances that both blocks share.
    pub(super) fn unreferenced(
        &self,
        address: &InstanceAddress,
        block: &Resource,
        references: &BTreeSet<Reference>,
    ) -> Result<Vec<String>, Diagnostic> {
        let own = address.config_resource();
        let referenced: BTreeSet<&str> = references.iter().map(|it| &*it.resource).collect();
        let narrowed = referenced
            .iter()
            .filter_map(|name| self.blocks_by_name.get(*name));
        let narrowed: BTreeSet<_> = narrowed.collect();
        let mut names = BTreeSet::new();
        let mut visited = BTreeSet::new();
        let direct = |block| {
            self.plan
                .dependencies
                .get(block)
                .into_iter()
                .flat_map(|it| it.iter())
        };
        let mut open: Vec<_> = direct(&own).collect();
        while let Some(needed) = open.pop() {
            if !visited.insert(needed)
                || (narrowed.contains(needed) && !self.is_explicit(&own.module, block, needed))
            {
                continue;
            }
            let instances = self.nearby(address, needed);
            let charge = budget::spend(1 + instances.len());
            charge.map_err(|exhausted| Diagnostic::error(exhausted.to_string()))?;
            names.extend(instances.iter().map(|instance| instance.to_resource_name()));
            // A block without instances still passes on its own dependencies.
            if instances.is_empty() {
                open.extend(direct(needed));
            }
        }
        names.retain(|name| !referenced.contains(name.as_str()));
        Ok(names.into_iter().collect())
    }

    /// Returns the instances of `needed` below the innermost module instance that contains both
    /// `address` and the block `needed`.
    fn nearby(&self, address: &InstanceAddress, needed: &ConfigResource) -> &[&'a InstanceAddress] {
        let steps = address.module.steps();
        let pairs = steps.iter().zip(needed.module.names());
        let shared = pairs.take_while(|(step, name)| step.name == **name).count();
        let all = self.instances.get(needed).map_or(&[][..], Vec::as_slice);
        let order = |other: &&InstanceAddress| other.module.steps()[..shared].cmp(&steps[..shared]);
        let start = all.partition_point(|other| order(other).is_lt());
        &all[start..all.partition_point(|other| order(other).is_le())]
    }

    /// Returns whether the `depends_on` of the block or of an enclosing module call names `needed`.
    fn is_explicit(&self, module: &ModulePath, block: &Resource, needed: &ConfigResource) -> bool {
        let (mut module, mut entries) = (module, &block.depends_on);
        loop {
            if entries.iter().any(|entry| names(module, entry, needed)) {
                return true;
            }
            let Some((parent, call)) = self.config.caller(module) else {
                return false;
            };
            (module, entries) = (&parent.path, &call.depends_on);
        }
    }
}

/// Returns whether an entry of `depends_on` in `module` may stand for the block `needed`.
fn names(module: &ModulePath, entry: &Traversal, needed: &ConfigResource) -> bool {
    let is = |kind: Option<&str>, name: Option<&str>| {
        needed.module == *module
            && kind == Some(&needed.resource.type_name)
            && name == Some(&needed.resource.name)
    };
    match (entry.root.as_str(), entry.attr(0)) {
        ("module", Some(call)) => needed.module.starts_with(&module.child(call.into())),
        ("var" | "local", _) => true,
        ("data" | "resource", kind) => is(kind, entry.attr(1)),
        (kind, name) => is(Some(kind), name),
    }
}

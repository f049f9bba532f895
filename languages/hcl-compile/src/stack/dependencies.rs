//! Computes the `depends_on` list of each compiled resource. A reference to another resource
//! already implies a dependency, so the list holds only the remaining dependencies.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::{Reference, budget};
use anneal_hcl_config::address::{
    ConfigResource, InstanceAddress, InstanceKey, ModuleInstance, ModulePath,
};
use anneal_hcl_config::{Config, Resource};
use anneal_hcl_plan::Plan;
use anneal_hcl_syntax::{Diagnostic, Traversal};
use sha2::{Digest, Sha256};

use super::instances::Instance;

/// Name suffix of a barrier, which is a generated resource that waits for all instances of a block.
pub(super) const BARRIER: &str = ":barrier";

/// Maximum number of edges between the instances of two blocks. Above the limit, the dependents
/// wait for a single barrier resource instead, which turns N × M edges into N + M.
const MAX_DIRECT_EDGES: usize = 10_000;

pub(super) struct Dependencies<'a> {
    config: &'a Config,
    plan: &'a Plan,
    /// For each block, the instances that are compiled into stack resources, sorted by module
    /// instance.
    instances: BTreeMap<ConfigResource, Vec<&'a InstanceAddress>>,
    blocks_by_name: BTreeMap<String, ConfigResource>,
    /// The names of the barriers created so far, by `(block, module instance)`. A barrier is a
    /// generated resource that waits for all instances of the block within that module instance.
    barrier_names: BTreeMap<(&'a ConfigResource, ModuleInstance), String>,
    /// Maps each barrier's name to the names of the instances that it waits for. A barrier is a
    /// generated resource that lets dependents wait for many instances through a single edge.
    pub(super) barriers: BTreeMap<String, Vec<String>>,
    /// The blocks whose `depends_on` cannot be computed for one module instance in isolation.
    ///
    /// Above `MAX_DIRECT_EDGES`, a block depends on a barrier resource instead of on individual
    /// instances. The edges are counted across module instances, so a change in `module.a[0]` can
    /// affect `depends_on` in `module.a[1]`. This set holds the blocks that use a barrier, or could
    /// need a barrier after such a change.
    pub(super) coupled: BTreeSet<ConfigResource>,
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
            barrier_names: BTreeMap::new(),
            barriers: BTreeMap::new(),
            coupled: BTreeSet::new(),
        }
    }

    /// Returns the block of the instance with this resource name.
    pub(super) fn block_of(&self, name: &str) -> Option<&ConfigResource> {
        self.blocks_by_name.get(name)
    }

    /// Computes the `depends_on` list of the instance at `address`. Omits the instances in
    /// `references`, because a reference already implies a dependency.
    ///
    /// Depending on a block normally means waiting for all of its instances (see `awaited`). As an
    /// optimization, a resource that references only `aws_subnet.a[0]` does not wait for
    /// `aws_subnet.a[1]`.
    ///
    /// The optimization is disabled if the user's `depends_on` names the block, or if `is_late` is
    /// set. `is_late` means that `references` is incomplete, because some inputs, such as
    /// write-only arguments, are not stored.
    pub(super) fn unreferenced(
        &mut self,
        address: &InstanceAddress,
        block: &Resource,
        references: &BTreeSet<Reference>,
        is_late: bool,
    ) -> Result<Vec<String>, Diagnostic> {
        let own = address.config_resource();
        let referenced: BTreeSet<&str> = references.iter().map(|it| &*it.resource).collect();
        let narrowed = referenced
            .iter()
            .filter_map(|name| self.blocks_by_name.get(*name));
        let narrowed: BTreeSet<_> = narrowed.filter(|_| !is_late).cloned().collect();
        let mut names = BTreeSet::new();
        let mut visited = BTreeSet::new();
        let plan = self.plan;
        let direct = |block| {
            plan.dependencies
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
            let awaited = self.awaited(address, &own, needed);
            let charge = budget::spend(1 + awaited.len());
            charge.map_err(|exhausted| Diagnostic::error(exhausted.to_string()))?;
            // `needed` has no instances to wait for, as with `count = 0`. Preserve the transitive
            // ordering by waiting for the dependencies of `needed`.
            if awaited.is_empty() {
                open.extend(direct(needed));
            }
            names.extend(awaited);
        }
        names.retain(|name| !referenced.contains(name.as_str()));
        Ok(names.into_iter().collect())
    }

    /// Returns the names of the instances of the block `needed` that `address` must wait for. `own`
    /// is the block that declares `address`.
    ///
    /// Only the innermost module instance that contains both blocks counts: a resource in
    /// `module.a[0]` does not wait for resources in `module.a[1]`.
    ///
    /// If direct dependencies would add too many edges, returns a single barrier resource that
    /// waits for those instances.
    fn awaited(
        &mut self,
        address: &InstanceAddress,
        own: &ConfigResource,
        needed: &'a ConfigResource,
    ) -> Vec<String> {
        let module = shared_module(&address.module, needed);
        let mut unshared = address.module.steps()[module.steps().len()..].iter();
        if unshared.any(|it| it.key != InstanceKey::None) && self.below(needed, &module).len() > 1 {
            self.coupled.insert(own.clone());
        }
        let (dependents, instances) = (self.below(own, &module).len(), self.below(needed, &module));
        let names = || Vec::from_iter(instances.iter().map(|it| it.to_resource_name()));
        if dependents.min(instances.len()) < 2 || dependents * instances.len() <= MAX_DIRECT_EDGES {
            return names();
        }
        let key = (needed, module);
        if let Some(name) = self.barrier_names.get(&key) {
            self.coupled.insert(own.clone());
            return vec![name.clone()];
        }
        // Create a barrier: a generated resource that waits for all the instances. Its name
        // includes a hash of the instance names, so removing an instance creates a new barrier.
        //
        // A removed instance must be deleted after its dependents. The chain `dependent -> old
        // barrier -> instance` enforces that order. Updating the barrier in place would break the
        // chain.
        let mut members = names();
        members.sort_unstable();
        let digest = Sha256::digest(members.join("\n"));
        let digest = u64::from_be_bytes(std::array::from_fn(|at| digest[at]));
        let name = format!("{}:{digest:016x}{BARRIER}", needed.resource);
        self.barriers.insert(name.clone(), members);
        self.coupled.insert(own.clone());
        self.barrier_names.insert(key, name.clone());
        vec![name]
    }

    pub(super) fn below(
        &self,
        block: &ConfigResource,
        module: &ModuleInstance,
    ) -> &[&'a InstanceAddress] {
        let steps = module.steps();
        let all = self.instances.get(block).map_or(&[][..], Vec::as_slice);
        let order = |other: &&InstanceAddress| other.module.steps()[..steps.len()].cmp(steps);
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

/// Returns the innermost module instance that contains both `module` and the block `needed`. For
/// `module.a[0].module.b` and a block in `module.a`, the result is `module.a[0]`.
pub(super) fn shared_module(module: &ModuleInstance, needed: &ConfigResource) -> ModuleInstance {
    let pairs = module.steps().iter().zip(needed.module.names());
    let shared = pairs.take_while(|(step, name)| step.name == **name);
    shared.map(|(step, _)| step.clone()).collect()
}

/// Returns whether `entry`, an item of a `depends_on` list in `module`, may refer to the block
/// `needed`. A variable or a local is assumed to refer to every block.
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

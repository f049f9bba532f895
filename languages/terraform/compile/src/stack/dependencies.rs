//! Computes the `depends_on` list of each compiled resource. A reference to another resource
//! already implies a dependency, so the list holds only the remaining dependencies.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::{Reference, budget};
use anneal_tf_modules::address::{ConfigResource, InstanceAddress, ModuleInstance, ModulePath};
use anneal_tf_modules::{Config, Resource};
use anneal_tf_plan::PlannedChanges;
use anneal_tf_syntax::{Diagnostic, Traversal};
use sha2::{Digest, Sha256};

use super::instances::Instance;

/// Name suffix of a barrier, which is a generated resource that waits for all instances of a block.
pub(super) const BARRIER: &str = ":barrier";

/// Maximum number of edges between the instances of two blocks. Above the limit, the dependents
/// wait for a single barrier resource instead, which turns N × M edges into N + M.
const MAX_DIRECT_EDGES: usize = 10_000;

/// Identifies a generated resource that waits for all instances of a block within a module
/// instance.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Barrier {
    block: ConfigResource,
    module: ModuleInstance,
}

pub(super) struct Dependencies<'a> {
    config: &'a Config,
    plan: &'a PlannedChanges,
    /// For each block, the instances that are compiled into stack resources, sorted by module
    /// instance.
    instances: BTreeMap<ConfigResource, Vec<InstanceAddress>>,
    blocks_by_name: BTreeMap<String, ConfigResource>,
    /// The blocks whose skipped instances have been added to `instances`.
    completed: BTreeSet<ConfigResource>,
    /// The names of the barriers created so far.
    barrier_names: BTreeMap<Barrier, String>,
    /// Maps each barrier's name to the names of the instances that it waits for. A barrier is a
    /// generated resource that lets dependents wait for many instances through a single edge.
    pub(super) barriers: BTreeMap<String, Vec<String>>,
}

impl<'a> Dependencies<'a> {
    pub(super) fn new(config: &'a Config, plan: &'a PlannedChanges, all: &[Instance<'a>]) -> Self {
        let mut instances = BTreeMap::<_, Vec<_>>::new();
        let mut blocks_by_name = BTreeMap::new();
        for instance in all {
            let block = instance.address.config_resource();
            blocks_by_name.insert(instance.name.to_string(), block.clone());
            instances
                .entry(block)
                .or_default()
                .push(instance.address.clone());
        }
        for addresses in instances.values_mut() {
            addresses.sort_by(|a, b| a.module.steps().cmp(b.module.steps()));
        }
        Self {
            config,
            plan,
            instances,
            blocks_by_name,
            completed: BTreeSet::new(),
            barrier_names: BTreeMap::new(),
            barriers: BTreeMap::new(),
        }
    }

    /// Returns the block of the instance with this resource name.
    pub(super) fn block_of(&self, name: &str) -> Option<&ConfigResource> {
        self.blocks_by_name.get(name).or_else(|| {
            let omitted = &self.plan.omitted;
            omitted.marks(name)?;
            let address = InstanceAddress::from_resource_name(name)?;
            omitted.blocks.get(&address.config_resource())
        })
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
        let narrowed = referenced.iter().filter_map(|name| self.block_of(name));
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
        needed: &ConfigResource,
    ) -> Vec<String> {
        let module = shared_module(&address.module, needed);
        if !self.needs_barrier(own, needed, &module) {
            let instances = self.below(needed, &module).iter();
            return instances.map(InstanceAddress::to_resource_name).collect();
        }
        let block = needed.clone();
        vec![self.barrier(&Barrier { block, module })]
    }

    /// Returns whether direct dependencies of `own` on `needed` would add too many edges within
    /// `module`.
    pub(super) fn needs_barrier(
        &mut self,
        own: &ConfigResource,
        needed: &ConfigResource,
        module: &ModuleInstance,
    ) -> bool {
        let instances = self.below(needed, module).len();
        if instances < 2 {
            return false;
        }
        let dependents = self.below(own, module).len();
        dependents >= 2 && dependents * instances > MAX_DIRECT_EDGES
    }

    /// Creates `barrier` if necessary, and returns its name. The name includes a hash of the
    /// instance names, so removing an instance creates a new barrier.
    ///
    /// A removed instance must be deleted after its dependents. The chain `dependent -> old barrier
    /// -> instance` enforces that order. Updating the barrier in place would break the chain.
    fn barrier(&mut self, barrier: &Barrier) -> String {
        if let Some(name) = self.barrier_names.get(barrier) {
            return name.clone();
        }
        let instances = self.below(&barrier.block, &barrier.module).iter();
        let mut members = Vec::from_iter(instances.map(InstanceAddress::to_resource_name));
        members.sort_unstable();
        let digest = Sha256::digest(members.join("\n"));
        let digest = u64::from_be_bytes(std::array::from_fn(|at| digest[at]));
        let name = format!("{}:{digest:016x}{BARRIER}", barrier.block.resource);
        self.barriers.insert(name.clone(), members);
        self.barrier_names.insert(barrier.clone(), name.clone());
        name
    }

    /// Returns the instances of `block` within `module`, including those that the plan skipped.
    pub(super) fn below(
        &mut self,
        block: &ConfigResource,
        module: &ModuleInstance,
    ) -> &[InstanceAddress] {
        self.add_omitted(block, module);
        let steps = module.steps();
        let all = self.instances.get(block).map_or(&[][..], Vec::as_slice);
        let order = |other: &InstanceAddress| other.module.steps()[..steps.len()].cmp(steps);
        let start = all.partition_point(|other| order(other).is_lt());
        &all[start..all.partition_point(|other| order(other).is_le())]
    }

    /// Adds the skipped instances of `block` to `instances`, if any can be within `module`. Adding
    /// them all in advance would make every incremental plan cost as much as the stack is large.
    fn add_omitted(&mut self, block: &ConfigResource, module: &ModuleInstance) {
        let plan = self.plan;
        let is_innermost = block.module.names().len() == module.steps().len();
        if !plan.omitted.blocks.contains(block)
            || (is_innermost && !plan.omitted.has_part_of(module, &block.resource))
            || !self.completed.insert(block.clone())
        {
            return;
        }
        let interior = plan.interiors.of(block);
        let modules = interior.into_iter().flat_map(|interior| &interior.inputs);
        let omitted =
            modules.flat_map(|(module, _)| plan.omitted.instances_of(module, &block.resource));
        let addresses = self.instances.entry(block.clone()).or_default();
        addresses.extend(omitted);
        addresses.sort_by(|a, b| a.module.steps().cmp(b.module.steps()));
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

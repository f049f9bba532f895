//! `moved` and `removed` blocks, and the moves that adding or removing `count` implies.

use std::collections::{BTreeMap, BTreeSet};

use anneal_budget as budget;
use anneal_tf_modules::address::{
    ConfigResource, InstanceAddress, InstanceKey, ModuleInstance, ModulePath, ModuleStep,
    ResourceAddress, ResourceMode, Target,
};
use anneal_tf_modules::{Config, Moved, Removed, Repetition};
use anneal_tf_syntax::Diagnostic;

use crate::changes::PlannedChanges;
use crate::report::Report;
use crate::state::{State, StateObject};

/// Identifies a resource block by its module path and address. If the address is `None`, identifies
/// the `module` block at that path.
type Declaration = (ModulePath, Option<ResourceAddress>);

/// The `moved` and `removed` blocks of all modules, with the module that contains each block.
pub struct Refactorings<'a> {
    config: &'a Config,
    /// Each `moved` block with the path of its module. The blocks of child modules come before
    /// those of their parents.
    moved: Vec<(&'a ModulePath, &'a Moved)>,
    /// The blocks named in the `from` or `to` of any `moved` block. Implicit moves are disabled for
    /// them: adding or removing `count` does not move an object between `a.b` and `a.b[0]`.
    mentioned: BTreeSet<Declaration>,
    removed: BTreeMap<Declaration, &'a Removed>,
}

/// A managed object from the state, with its previous address if the object was moved.
pub(crate) struct MovedObject {
    pub(crate) object: StateObject,
    pub(crate) previous_address: Option<InstanceAddress>,
}

impl<'a> Refactorings<'a> {
    /// Collects the `moved` and `removed` blocks of all modules. Reports blocks that conflict with
    /// each other or with the rest of the configuration.
    pub(crate) fn new(config: &'a Config, report: &Report) -> Self {
        let mut all = Self {
            config,
            moved: Vec::new(),
            mentioned: BTreeSet::new(),
            removed: BTreeMap::new(),
        };
        for node in config.modules() {
            let path = &node.path;
            let errors = check_moves(&node.module.moved).into_iter();
            report.extend(errors.map(|error| error.in_module(path)));
            for moved in &node.module.moved {
                all.moved.push((path, moved));
                (all.mentioned).extend([&moved.from, &moved.to].map(|it| declaration(path, it)));
            }
            for removed in &node.module.removed {
                let declaration = declaration(path, &removed.from);
                if all.is_declared(&declaration) {
                    let summary = format!(
                        "`{}` is listed in a `removed` block, but \
                         is still declared",
                        removed.from
                    );
                    let error = Diagnostic::error(summary)
                        .with_detail("Delete either the declaration or the `removed` block.");
                    report.push(error.at(&removed.span).in_module(path));
                }
                all.removed.insert(declaration, removed);
            }
        }
        all.moved.reverse();
        all
    }

    /// Collects the blocks of a configuration that has been planned without errors.
    pub fn of(config: &'a Config) -> Self {
        Self::new(config, &Report::default())
    }

    fn is_declared(&self, (path, resource): &Declaration) -> bool {
        self.config.module(path).is_some_and(|node| {
            (resource.as_ref()).is_none_or(|it| node.module.resources.contains_key(it))
        })
    }

    /// Returns the `removed` block for `block`, or for the closest enclosing module that has one.
    pub fn removed(&self, block: &ConfigResource) -> Option<&'a Removed> {
        let own = (block.module.clone(), Some(block.resource.clone()));
        let modules = std::iter::successors(Some(block.module.clone()), ModulePath::parent);
        let mut declarations = [own].into_iter().chain(modules.map(|path| (path, None)));
        declarations.find_map(|declaration| self.removed.get(&declaration).copied())
    }

    /// Applies all moves to the managed objects of `state`, and returns the objects keyed by their
    /// resulting addresses.
    pub(crate) fn apply(
        &self,
        state: &State,
        report: &Report,
    ) -> BTreeMap<InstanceAddress, MovedObject> {
        let managed = (state.resources.iter())
            .filter(|(address, _)| address.resource.mode == ResourceMode::Managed);
        let mut routes: Vec<_> = managed.map(|it| (self.destination(it.0), it)).collect();
        // `moved` blocks can lead several objects to the same address. Process the shortest chains
        // of moves first, so that the object with the fewest moves gets the address.
        routes.sort_by_key(|((_, hops), _)| *hops);
        let mut objects = BTreeMap::new();
        for ((destination, _), (address, object)) in routes {
            let mut previous_address = (destination != *address).then(|| address.clone());
            let mut destination = destination;
            if objects.contains_key(&destination) {
                let summary = format!("cannot move `{address}` to `{destination}`");
                report.push(Diagnostic::warning(summary).with_detail(
                    "The destination address is already in use, so the resource keeps its old \
                     address.",
                ));
                (destination, previous_address) = (address.clone(), None);
            }
            let moved = MovedObject {
                object: object.clone(),
                previous_address,
            };
            if objects.insert(destination, moved).is_some() {
                let summary = format!("two objects would have the address `{address}`");
                report.push(Diagnostic::error(summary).with_detail("Check the `moved` blocks."));
            }
        }
        objects
    }

    /// Returns the address after all moves, and the number of moves.
    pub fn destination(&self, address: &InstanceAddress) -> (InstanceAddress, usize) {
        budget::credit_resource();
        let mut current = address.clone();
        let mut used = BTreeSet::new();
        while budget::spend(self.moved.len() / budget::KEYS_PER_STEP).is_ok() {
            let unused = (self.moved.iter().enumerate()).filter(|(id, _)| !used.contains(id));
            let mut moves = unused
                .filter_map(|(id, (base, moved))| Some((id, apply_move(base, moved, &current)?)));
            let Some((id, next)) = moves.next() else {
                break;
            };
            used.insert(id);
            current = next;
        }
        let implied = self.implied_move(&current);
        let hops = used.len() + usize::from(implied != current);
        (implied, hops)
    }

    fn implied_move(&self, address: &InstanceAddress) -> InstanceAddress {
        let adjust = |key: &InstanceKey, repetition: Option<&Repetition>, declaration| {
            let implied = match (key, repetition) {
                (InstanceKey::None, Some(Repetition::Count(_))) => InstanceKey::Int(0),
                (InstanceKey::Int(0), Some(Repetition::Single | Repetition::Enabled(_))) => {
                    InstanceKey::None
                }
                _ => return key.clone(),
            };
            if self.mentioned.contains(&declaration) {
                key.clone()
            } else {
                implied
            }
        };
        let mut path = ModulePath::root();
        let steps = address.module.steps().iter().map(|step| {
            path = path.child(step.name.clone());
            let repetition = self.config.caller(&path).map(|(_, call)| &call.repetition);
            ModuleStep {
                name: step.name.clone(),
                key: adjust(&step.key, repetition, (path.clone(), None)),
            }
        });
        let module = steps.collect();
        let block = self.config.resource(&address.config_resource());
        let declaration = (path, Some(address.resource.clone()));
        let key = adjust(&address.key, block.map(|it| &it.repetition), declaration);
        address.resource.instance(&module, key)
    }

    /// Reports each `moved` block whose `from` address is still declared, after `count` and
    /// `for_each` are expanded.
    pub(crate) fn check_sources<'m>(
        &self,
        plan: &PlannedChanges,
        instances: impl Fn(&ModulePath) -> Vec<&'m ModuleInstance>,
        report: &Report,
    ) {
        for (path, moved) in &self.moved {
            let mut bases = instances(path).into_iter();
            if let Some(base) = bases.find(|base| source_exists(moved, base, plan)) {
                let summary = format!(
                    "`{}` is the `from` address of a `moved` block, \
                     but is still declared",
                    moved.from
                );
                let error = Diagnostic::error(summary).with_detail(format!(
                    "Rename the resource or module to `{}`, or \
                         delete the `moved` block.",
                    moved.to
                ));
                report.push(error.at(&moved.span).in_module(base));
            }
        }
    }
}

fn declaration(base: &ModulePath, target: &Target) -> Declaration {
    let module = base.unkeyed_instance().join(target.module());
    (module.path(), target.resource().cloned())
}

/// Returns the instance key at the end of the `from` or `to` address of a `moved` block, such as
/// `0` in `aws_vpc.a[0]`.
fn last_key(target: &Target) -> &InstanceKey {
    match target {
        Target::Module(module) => module
            .steps()
            .last()
            .map_or(&InstanceKey::None, |it| &it.key),
        Target::Resource(_) => &InstanceKey::None,
        Target::Instance(address) => &address.key,
    }
}

/// Returns whether a `moved` block moves all instances, keeping their keys. This is the case if
/// neither `from` nor `to` ends in an instance key.
fn moves_all_instances(moved: &Moved) -> bool {
    last_key(&moved.from).is_none() && last_key(&moved.to).is_none()
}

fn apply_move(
    base: &ModulePath,
    moved: &Moved,
    address: &InstanceAddress,
) -> Option<InstanceAddress> {
    let (outer, inner) = (address.module.steps()).split_at_checked(base.names().len())?;
    if !outer.iter().map(|step| &step.name).eq(base.names()) {
        return None;
    }
    let new_key = |key: &InstanceKey| {
        if moves_all_instances(moved) {
            Some(key.clone())
        } else {
            (key == last_key(&moved.from)).then(|| last_key(&moved.to).clone())
        }
    };
    let (from, to) = (moved.from.module().steps(), moved.to.module().steps());
    if let Some(resource) = moved.from.resource() {
        let key =
            (*resource == address.resource && inner == from).then(|| new_key(&address.key))??;
        let module = outer.iter().chain(to).cloned().collect();
        return Some(moved.to.resource()?.instance(&module, key));
    }
    let (call, parents) = from.split_last()?;
    let (step, rest) = inner.strip_prefix(parents)?.split_first()?;
    let key = (step.name == call.name).then(|| new_key(&step.key))??;
    let mut steps = [outer, to].concat();
    steps.last_mut()?.key = key;
    let module = steps.into_iter().chain(rest.iter().cloned()).collect();
    Some(address.resource.instance(&module, address.key.clone()))
}

fn source_exists(moved: &Moved, base: &ModuleInstance, plan: &PlannedChanges) -> bool {
    let module = base.join(moved.from.module());
    let keys = match (
        moved.from.resource(),
        module.parent(),
        module.steps().last(),
    ) {
        (Some(resource), ..) => {
            let address = resource.instance(&module, InstanceKey::None);
            plan.resource_keys.get(&address.abs_resource())
        }
        (None, Some(parent), Some(call)) => plan.module_keys.get(&(parent, call.name.clone())),
        _ => None,
    };
    let key = last_key(&moved.from);
    keys.is_some_and(|keys| moves_all_instances(moved) || keys.binary_search(key).is_ok())
}

/// Checks the `moved` blocks of a module. Reports an address that moves to two destinations, two
/// addresses that move to the same destination, and cycles.
fn check_moves(blocks: &[Moved]) -> Vec<Diagnostic> {
    let mut errors = Vec::new();
    let mut successors = BTreeMap::new();
    let mut predecessors = BTreeMap::new();
    for moved @ Moved { from, to, span } in blocks {
        let is_whole = moves_all_instances(moved);
        let successor: &Moved = successors.entry((from, is_whole)).or_insert(moved);
        let predecessor: &Moved = predecessors.entry((to, is_whole)).or_insert(moved);
        let summary = if successor.to != *to {
            format!("`{from}` is moved to both `{}` and `{to}`", successor.to)
        } else if predecessor.from != *from {
            format!(
                "both `{}` and `{from}` are moved to `{to}`",
                predecessor.from
            )
        } else {
            continue;
        };
        errors.push(Diagnostic::error(summary).at(span));
    }
    while let Some(((start, is_whole), mut moved)) = successors.pop_first() {
        while let Some(next) = successors.remove(&(&moved.to, is_whole)) {
            moved = next;
        }
        if moved.to == *start {
            let summary = format!("`moved` blocks form a cycle that starts and ends at `{start}`");
            errors.push(Diagnostic::error(summary).at(&moved.span));
        }
    }
    errors
}

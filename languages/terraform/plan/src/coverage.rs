//! The parts of a configuration that a plan leaves out.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anneal_tf_modules::address::{AbsResource, ConfigResource, InstanceAddress, Target};

use crate::state::StateObject;

/// The reason why a block cannot be planned yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeferralReason {
    /// The block's instances cannot be determined, because its `count`, `for_each` or `enabled` is
    /// not known yet. Holds the name of that argument.
    UnknownInstances(&'static str),
    /// The block is in a module whose `count`, `for_each` or `enabled` is not known yet. Holds the
    /// address of that module.
    UnknownModule(String),
    /// The block's provider cannot work without settings that are not known yet. Holds the address
    /// of the provider configuration.
    UnknownProvider(String),
    /// The provider has asked to plan the block after the other changes. Holds the provider's error.
    Requested(String),
    /// An argument is not known yet, and its expression can only be evaluated during planning. An
    /// example is a call of `file` with an unknown path.
    UnknownValue,
    /// A dependency of the block is itself deferred. Holds the dependency's address.
    Dependency(ConfigResource),
    /// The block's deletion, or another change, must be in the same plan as a deferred resource that
    /// depends on the block. Holds that resource's address.
    Dependent(ConfigResource),
}

impl fmt::Display for DeferralReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownInstances(argument) => write!(f, "`{argument}` is not known yet"),
            Self::UnknownModule(module) => write!(f, "the instances of {module} are not known yet"),
            Self::UnknownProvider(provider) => {
                write!(f, "the configuration of {provider} is not known yet")
            }
            Self::Requested(error) => write!(f, "its provider cannot plan it yet: {error}"),
            Self::UnknownValue => f.write_str("an argument needs a value that is not known yet"),
            Self::Dependency(block) => {
                write!(f, "depends on {block}, which is deferred to a later plan")
            }
            Self::Dependent(block) => write!(
                f,
                "still used by {block}, which is deferred to a later plan"
            ),
        }
    }
}

/// Describes which resource instances a plan includes when `-target` or `-exclude` is used. The
/// default includes all instances.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    pub(crate) targets: Vec<Target>,
    /// The blocks that `-target` includes indirectly, with all their instances. These are the
    /// dependencies of the targets or, in a destroy plan, their dependents.
    pub(crate) related: BTreeSet<ConfigResource>,
    pub(crate) excludes: Vec<Target>,
    /// The blocks that `-exclude` leaves out with all their instances, directly or indirectly.
    pub(crate) excluded: BTreeSet<ConfigResource>,
    /// In a destroy plan, the dependencies that stay only in the module instance of an excluded
    /// object.
    pub(crate) spared: BTreeSet<AbsResource>,
    /// The current addresses of objects whose move is postponed because the destination block is
    /// deferred or excluded. These objects are left out of this plan.
    pub(crate) unmoved: BTreeSet<InstanceAddress>,
}

impl Coverage {
    /// Returns whether `-target` or `-exclude` limits the plan.
    pub fn is_limited(&self) -> bool {
        !(self.targets.is_empty() && self.excludes.is_empty())
    }

    pub(crate) fn includes(&self, block: &ConfigResource) -> bool {
        !self.excluded.contains(block)
            && (self.includes_whole(block) || self.targets.iter().any(|it| it.may_contain(block)))
    }

    pub(crate) fn includes_instance(&self, address: &InstanceAddress) -> bool {
        !self.unmoved.contains(address)
            && !self.excludes_instance(address)
            && (self.includes_whole(&address.config_resource())
                || self.targets.iter().any(|it| it.contains(address)))
    }

    pub(crate) fn excludes_instance(&self, address: &InstanceAddress) -> bool {
        !self.excludes.is_empty()
            && (self.excluded.contains(&address.config_resource())
                || self.spared.contains(&address.abs_resource())
                || self
                    .excludes
                    .iter()
                    .any(|exclude| exclude.contains(address)))
    }

    fn includes_whole(&self, block: &ConfigResource) -> bool {
        self.targets.is_empty() || self.related.contains(block)
    }
}

/// Postpones deletions that would happen too early.
///
/// `deferred` holds the blocks that are left for a later plan. Their existing objects may depend on
/// a block that was removed from the configuration. An object must not be deleted before its
/// dependents, so the removed block is added to `deferred` too.
pub(crate) fn keep_dependencies<'a>(
    deferred: &mut BTreeMap<ConfigResource, DeferralReason>,
    objects: impl Iterator<Item = (&'a InstanceAddress, &'a StateObject)>,
    is_declared: impl Fn(&ConfigResource) -> bool,
) {
    if deferred.is_empty() {
        return;
    }
    let mut stored = BTreeMap::<_, BTreeSet<_>>::new();
    for (address, object) in objects {
        let dependencies = stored.entry(address.config_resource()).or_default();
        dependencies.extend(object.dependencies.iter());
    }
    let mut pending: Vec<_> = deferred.keys().cloned().collect();
    while let Some(block) = pending.pop() {
        for &dependency in stored.get(&block).into_iter().flatten() {
            if stored.contains_key(dependency)
                && !is_declared(dependency)
                && !deferred.contains_key(dependency)
            {
                deferred.insert(dependency.clone(), DeferralReason::Dependent(block.clone()));
                pending.push(dependency.clone());
            }
        }
    }
}

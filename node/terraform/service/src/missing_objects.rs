//! Finds the provider configurations that have found none of their objects, as happens with the
//! credentials of another account.

use std::collections::{BTreeMap, BTreeSet};

use anneal_tf_modules::address::{InstanceAddress, ProviderAddress, ResourceMode};
use anneal_tf_plan::{
    Action, PlannedChanges, ProviderInstance, ProviderObject, Providers, RefreshRequest,
    StateObject,
};

use crate::pin::uses_disk;

/// Number of unread objects that must be missing too. Enough to tell another account from a few
/// objects that were deleted by hand, at the cost of one round of reads.
pub(crate) const SAMPLED_OBJECTS: usize = 3;

type Objects<'a> = Vec<(&'a InstanceAddress, &'a StateObject)>;

/// The provider configurations whose reads have all found nothing, with their unread objects.
#[derive(Default)]
pub(crate) struct Suspects<'a>(BTreeMap<&'a ProviderInstance, Objects<'a>>);

impl<'a> Suspects<'a> {
    /// `skips_reads` is set if the plan has not read the objects that need no action.
    pub(crate) fn of(plan: &'a PlannedChanges, skips_reads: bool) -> Self {
        let missing = plan.drift.iter().filter(|it| it.action == Action::Delete);
        let providers = missing.clone().map(|change| &*change.provider);
        let providers = providers.filter(|it| has_remote_objects(&it.config.provider));
        let mut suspects = BTreeMap::from_iter(providers.map(|it| (it, Objects::new())));
        // Reading outside the targets would defeat a reason to use them.
        if suspects.is_empty() || plan.coverage.is_limited() {
            return Self::default();
        }
        let missing = BTreeSet::from_iter(missing.map(|change| &change.address));
        let changes = plan.resources.iter().chain(&plan.drift);
        let read = changes.filter(|it| {
            it.import_id.is_some() || !matches!(it.action, Action::NoOp | Action::Delete)
        });
        let read = BTreeSet::from_iter(read.map(|change| &change.address));
        for (address, object) in &plan.prior_state.resources {
            if address.resource.mode != ResourceMode::Managed || missing.contains(address) {
                continue;
            }
            if !skips_reads || read.contains(address) {
                suspects.remove(&*object.provider);
            } else if let Some(unread) = suspects.get_mut(&*object.provider) {
                unread.push((address, object));
            }
        }
        Self(suspects)
    }

    /// Returns the suspects for which the plan has loaded too few objects to fill a sample.
    pub(crate) fn lacking_samples(&self) -> impl Iterator<Item = &ProviderInstance> {
        let lacking = self.0.iter();
        let lacking = lacking.filter(|(_, unread)| unread.len() < SAMPLED_OBJECTS);
        lacking.map(|(provider, _)| *provider)
    }

    /// Reads a sample of each suspect's objects, and returns the suspects that find none of them. A
    /// read that fails does not show that the object is missing.
    pub(crate) fn confirm(self, providers: &dyn Providers) -> Vec<String> {
        let mut confirmed = Vec::new();
        for (provider, unread) in self.0 {
            // Neighbours are often deleted together, so the sample spreads over the addresses.
            let step = (unread.len() / SAMPLED_OBJECTS).max(1);
            let sample = unread.into_iter().step_by(step).take(SAMPLED_OBJECTS);
            let requests = Vec::from_iter(sample.map(|(address, object)| request(address, object)));
            let mut responses = providers.refresh(&requests).into_iter();
            if responses.all(|response| response.value.is_some_and(|it| it.value.is_null())) {
                confirmed.push(provider.to_string());
            }
        }
        confirmed
    }
}

/// Local files are missing on any new host, and a `time_rotating` vanishes when it is due.
fn has_remote_objects(provider: &ProviderAddress) -> bool {
    !(provider.is_builtin() || uses_disk(provider) || &*provider.type_name == "time")
}

fn request(address: &InstanceAddress, object: &StateObject) -> RefreshRequest {
    RefreshRequest {
        provider: object.provider.clone(),
        address: address.clone(),
        object: ProviderObject {
            value: object.value.unmark_deep().0,
            private: object.private.clone(),
            identity: object.identity.clone(),
        },
        provider_meta: None,
    }
}

//! Remembers what the processes of a plugin build have answered, because each plan starts a new
//! process. For AWS, the calls that this saves take 40% as long as the start.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::sync::Mutex;

use anneal_terraform::wire::{Diagnostic, IdentitySchema};
use tokio::sync::OnceCell;

use super::lock;

/// Maximum number of remembered provider configurations. A plan validates each provider block up to
/// twice: first with unknown variables, then with their values.
const MAX_ACCEPTED_CONFIGS: usize = 1024;

#[derive(Default)]
pub(super) struct KnownBuild {
    /// The schemas of Terraform's resource identities, by resource type. Fetched on first use.
    pub(super) identities: OnceCell<BTreeMap<String, IdentitySchema>>,
    hasher: RandomState,
    /// The configurations that passed validation, with their warnings, oldest first. Validation is
    /// slow for AWS, because the plugin SDK also checks the schemas of all resource types each time.
    accepted_configs: Mutex<VecDeque<(ValidationKey, Vec<Diagnostic>)>>,
}

/// A keyed hash of all inputs of a validation, which may include a run's credentials.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ValidationKey(u64);

impl KnownBuild {
    pub(super) fn key(&self, inputs: impl Hash) -> ValidationKey {
        ValidationKey(self.hasher.hash_one(inputs))
    }

    /// Returns the warnings of an earlier successful validation.
    pub(super) fn accepted_config(&self, key: ValidationKey) -> Option<Vec<Diagnostic>> {
        let accepted = lock(&self.accepted_configs);
        let (_, warnings) = accepted.iter().find(|(other, _)| *other == key)?;
        Some(warnings.clone())
    }

    pub(super) fn remember_accepted_config(&self, key: ValidationKey, warnings: Vec<Diagnostic>) {
        let mut accepted = lock(&self.accepted_configs);
        if accepted.len() == MAX_ACCEPTED_CONFIGS {
            accepted.pop_front();
        }
        accepted.push_back((key, warnings));
    }
}

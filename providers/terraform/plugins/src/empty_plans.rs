//! Spares most background drift checks the plan of an unchanged object.
//!
//! A plan depends on the plugin build, the provider configuration, the arguments and the state that
//! the read returned. While these stay the same, an empty plan stays empty, unless the provider also
//! consults a file, the time (a certificate that is due for renewal) or a service (the latest
//! version of a chart). An object whose arguments name a file is therefore always planned, and
//! every other object at the limits below.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anneal_provider_core::{BootTime, Values};

use crate::credential_files::collect_strings;
use crate::reserved::METADATA;

/// Maximum number of consecutive checks without a plan, so that every twelfth check plans. At the
/// default interval, that is once an hour.
const MAX_SKIPS: u8 = 11;
/// Maximum time for which an empty plan is trusted, for stacks that are checked less often.
const MAX_AGE: Duration = Duration::from_secs(60 * 60);
/// Maximum number of instances (roughly 20 MiB). Evicted instances are simply planned again.
const MAX_INSTANCES: usize = 100_000;

/// The instances whose last plan by a plugin build was empty, by instance id.
#[derive(Default)]
pub(crate) struct EmptyPlans(Mutex<HashMap<String, EmptyPlan>>);

struct EmptyPlan {
    /// A digest of everything that was sent to the provider.
    inputs: String,
    skips: u8,
    expiry: BootTime,
}

impl EmptyPlans {
    /// Returns whether this check of `instance` may omit the plan. Otherwise forgets the last plan,
    /// so that a plan that fails or finds drift is repeated by every check.
    pub(crate) fn skip(&self, instance: &str, inputs: &str, is_background: bool) -> bool {
        let mut plans = self.lock();
        if let Some(plan) = plans.get_mut(instance).filter(|_| is_background)
            && plan.inputs == inputs
            && plan.skips < MAX_SKIPS
            && !plan.expiry.has_passed()
        {
            plan.skips += 1;
            return true;
        }
        plans.remove(instance);
        false
    }

    pub(crate) fn record(&self, instance: &str, inputs: String) {
        let mut plans = self.lock();
        if plans.len() >= MAX_INSTANCES {
            plans.clear();
        }
        let plan = EmptyPlan {
            inputs,
            skips: 0,
            expiry: BootTime::now().after(MAX_AGE),
        };
        plans.insert(instance.to_owned(), plan);
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, EmptyPlan>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns whether an argument names a file or a directory, which a provider may hash in its plan.
/// Relative paths start at `directory`.
pub(crate) fn names_file(properties: &Values, directory: &Path) -> bool {
    let mut texts = Vec::new();
    for (_, argument) in properties.iter().filter(|(name, _)| *name != METADATA) {
        collect_strings(argument, &mut texts);
    }
    // `/` is a common path within a service, and no provider hashes the whole file system.
    texts.retain(|text| !text.is_empty() && text != "/");
    texts.iter().any(|text| directory.join(text).exists())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn plan_is_skipped_only_in_the_background_for_the_same_inputs_and_within_the_limits() {
        let plans = EmptyPlans::default();
        plans.record("a", "1".into());
        assert!(!plans.skip("b", "1", true));
        let skips = (0..100).filter(|_| plans.skip("a", "1", true));
        assert_eq!(skips.count(), 11);

        for (inputs, is_background) in [("2", true), ("1", false)] {
            plans.record("a", "1".into());
            assert!(!plans.skip("a", inputs, is_background));
            assert!(!plans.skip("a", "1", true), "the plan may have found drift");
        }

        plans.record("a", "1".into());
        plans.lock().get_mut("a").unwrap().expiry = BootTime::now();
        assert!(!plans.skip("a", "1", true));
    }

    #[test]
    fn files_are_recognized_at_any_depth() {
        let directory = tempfile::tempdir().unwrap();
        let (directory, file) = (directory.path(), directory.path().join("site.zip"));
        std::fs::write(&file, "").unwrap();
        for (properties, expected) in [
            (json!({"source": "site.zip"}), true),
            (json!({"source": file}), true),
            (json!({"build": [{"context": "."}]}), true),
            (json!({"name": "site", "path": "/", "note": ""}), false),
        ] {
            let found = names_file(properties.as_object().unwrap(), directory);
            assert_eq!(found, expected, "{properties}");
        }
    }
}

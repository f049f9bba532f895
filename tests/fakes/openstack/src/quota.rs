//! Per-project quotas, stored as overrides of a service's defaults.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::table::merge;

/// Quota overrides, keyed by project ID.
#[derive(Debug, Default)]
pub(crate) struct Quotas(BTreeMap<String, Value>);

impl Quotas {
    /// Returns `defaults` with the project's overrides applied.
    pub(crate) fn effective(&self, mut defaults: Value, project: &str) -> Value {
        if let Some(overrides) = self.0.get(project) {
            merge(&mut defaults, overrides);
        }
        defaults
    }

    /// Merges `overrides` into the project's quota. As in Octavia, null removes an override.
    pub(crate) fn put(&mut self, project: &str, overrides: &Value) {
        let quota = self.0.entry(project.to_owned()).or_default();
        merge(quota, overrides);
        if let Some(limits) = quota.as_object_mut() {
            limits.retain(|_, limit| !limit.is_null());
        }
    }

    /// Resets the project's quota to the defaults. Returns `false` if the project had no overrides.
    pub(crate) fn reset(&mut self, project: &str) -> bool {
        self.0.remove(project).is_some()
    }
}

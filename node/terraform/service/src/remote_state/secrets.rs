//! Masks the sensitive outputs that `terraform_remote_state` reads from a state file.
//!
//! OpenTofu drops the `sensitive` mark of such an output, so a configuration may use the output in
//! `for_each` or in a plain root output. The mark therefore must not reach expressions. Instead,
//! the output's strings are masked where they are displayed. The same holds for the other secrets that a
//! data source returns without a mark.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::ParameterValues;
use anneal_definition::source_stack::{STATE_FILE_SECRETS, hidden};
use anneal_provider_core::Sandbox;
use anneal_tf_plan::{PlannedChanges, sensitive_strings};
use anneal_tf_value::Value;

/// Ends the key under which the results of a plan hold the secrets of a read.
const KEY_SUFFIX: &str = " secrets";

pub(crate) struct FileSecrets {
    /// The secrets that this plan has read.
    read: BTreeSet<String>,
    /// The secrets that the stack's objects were applied with.
    stored: BTreeSet<String>,
}

impl FileSecrets {
    pub(crate) fn new(results: &BTreeMap<String, String>, parameters: &ParameterValues) -> Self {
        let lists = results.iter().filter(|(key, _)| key.ends_with(KEY_SUFFIX));
        let lists = lists.filter_map(|(_, list)| serde_json::from_str::<Vec<String>>(list).ok());
        let stored = parameters.get(STATE_FILE_SECRETS);
        let stored = stored.and_then(|list| serde_json::from_value(list.value.clone()).ok());
        Self {
            read: lists.flatten().collect(),
            stored: stored.unwrap_or_default(),
        }
    }

    /// Adds the namespace's secrets that `external` programs have inherited and returned.
    pub(crate) fn add_program_results(&mut self, plan: &PlannedChanges, sandbox: &Sandbox) {
        let objects = plan.prior_state.resources.iter();
        let programs = objects.filter(|(address, _)| &*address.resource.type_name == "external");
        let results = programs.filter_map(|(_, object)| object.value.get("result"));
        let secrets = LazyCell::new(|| sandbox.secret_set());
        for text in results.flat_map(Value::children).filter_map(Value::as_str) {
            self.read.extend(secrets.matches(text).map(str::to_owned));
        }
    }

    /// Returns the key of the secrets that belong to the result with `key`. The secrets are part of
    /// the results, because an apply does not read the file again.
    pub(crate) fn key(key: &str) -> String {
        format!("{key}{KEY_SUFFIX}")
    }

    /// Encodes the strings in the sensitive `outputs`. Returns `None` if there are none.
    pub(super) fn encode<'a>(outputs: impl Iterator<Item = &'a Value>) -> Option<String> {
        let secrets = sensitive_strings(outputs);
        (!secrets.is_empty()).then(|| serde_json::json!(secrets).to_string())
    }

    /// Adds the secrets to the new revision's parameters, from which engines learn what to mask. Set
    /// `retains` if some objects keep their old definitions.
    pub(crate) fn store(&self, values: &mut ParameterValues, retains: bool) {
        let kept = self.stored.iter().filter(|_| retains);
        let secrets = BTreeSet::from_iter(self.read.iter().chain(kept));
        if !secrets.is_empty() {
            let list = hidden(serde_json::json!(secrets));
            values.insert(STATE_FILE_SECRETS.to_owned(), list);
        }
    }

    /// Returns the secrets that the old or the new values of a plan may quote.
    pub(crate) fn all(&self) -> impl Iterator<Item = &String> {
        self.read.union(&self.stored)
    }
}

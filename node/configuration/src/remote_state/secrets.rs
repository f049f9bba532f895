//! Masks the sensitive outputs that `terraform_remote_state` reads from a state file.
//!
//! OpenTofu drops the `sensitive` mark of such an output, so a configuration may use the output in
//! `for_each` or in a plain root output. The mark therefore must not reach expressions. Instead,
//! the output's strings are masked wherever they occur. The same holds for the other secrets that a
//! data source returns without a mark.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::ParameterValues;
use anneal_definition::source_stack::{STATE_FILE_SECRETS, hidden};
use anneal_hcl_plan::{Plan, SecretCopies, sensitive_strings};
use anneal_hcl_value::Value;
use anneal_provider_core::Sandbox;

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

    /// Adds the strings in the sensitive parts of `values`.
    pub(crate) fn add(&mut self, values: &[Value]) {
        self.read.extend(
            sensitive_strings(values.iter())
                .into_iter()
                .map(str::to_owned),
        );
    }

    /// Adds the namespace's secrets that `external` programs have inherited and returned.
    pub(crate) fn add_program_results(&mut self, plan: &Plan, sandbox: &Sandbox) {
        let objects = plan.prior_state.resources.iter();
        let programs = objects.filter(|(address, _)| &*address.resource.type_name == "external");
        let results = programs.filter_map(|(_, object)| object.value.get("result"));
        self.add_copies(
            results.flat_map(Value::children).filter_map(Value::as_str),
            sandbox,
        );
    }

    fn add_copies<'a>(&mut self, texts: impl Iterator<Item = &'a str>, sandbox: &Sandbox) {
        let secrets = sandbox.secret_set();
        for text in texts.filter(|text| secrets.occurs_in(text)) {
            // An expression may extract the secret from the text.
            let quoted = sandbox
                .secrets()
                .values()
                .filter(|secret| anneal_mask::can_mask(secret) && text.contains(secret.as_str()));
            self.read.extend(quoted.cloned().chain([text.to_owned()]));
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

    /// Marks each string in `plan` that contains a secret. Call this only to display the plan.
    pub(crate) fn mask(&self, plan: &mut Plan) {
        SecretCopies(self.read.union(&self.stored).collect()).mask(plan);
    }
}

#[cfg(test)]
mod tests {
    use anneal_provider_core::SandboxSettings;

    use super::*;

    #[test]
    fn result_with_a_namespace_secret_is_secret() {
        let mut settings = SandboxSettings::default();
        settings.namespace = "default".to_owned();
        settings.secrets = [("API_KEY".to_owned(), "swordfish".to_owned())].into();
        let mut secrets = FileSecrets::new(&BTreeMap::new(), &ParameterValues::new());
        secrets.add_copies(
            ["key=swordfish", "public"].into_iter(),
            &Sandbox::new(settings),
        );
        assert_eq!(Vec::from_iter(secrets.read), ["key=swordfish", "swordfish"]);
    }
}

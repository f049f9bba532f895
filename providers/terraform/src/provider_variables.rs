//! Finds the environment variables that decide which account a provider reaches.

use std::collections::BTreeMap;

use anneal_provider_core::Sandbox;

use crate::digest::digest;

/// The [`subject`]s of the variables that name an account or a location.
const SELECTORS: [&str; 8] = [
    "ACCOUNT",
    "CLOUD",
    "ENDPOINT",
    "PROFILE",
    "PROJECT",
    "REGION",
    "SUBSCRIPTION",
    "TENANT",
];
/// The [`subject`]s of the variables that change with every rotation, usually within one account.
const CREDENTIALS: [&str; 5] = ["CREDENTIALS", "KEY", "PASSWORD", "SECRET", "TOKEN"];

/// The selectors and credentials of one provider, by name.
pub(crate) struct ProviderVariables(BTreeMap<String, String>);

impl ProviderVariables {
    /// `type_name` is the name of the provider, or of one of its types.
    pub(crate) fn of(sandbox: &Sandbox, type_name: &str) -> Self {
        let prefix = prefix(type_name);
        let inherited = std::env::vars_os()
            .filter(|_| sandbox.inherits_environment())
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let variables = inherited
            .chain(sandbox.secrets().clone())
            .filter(|(name, _)| {
                name.split_once('_')
                    .is_some_and(|(first, _)| first.eq_ignore_ascii_case(prefix))
                    && (SELECTORS.contains(&subject(name)) || CREDENTIALS.contains(&subject(name)))
            });
        Self(variables.collect())
    }

    pub(crate) fn selectors(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0
            .iter()
            .filter(|(name, _)| SELECTORS.contains(&subject(name)))
    }

    pub(crate) fn selectors_digest(&self) -> String {
        digest_pairs(self.selectors())
    }

    pub(crate) fn digest(&self) -> String {
        digest_pairs(self.0.iter())
    }
}

fn digest_pairs<'a>(variables: impl Iterator<Item = (&'a String, &'a String)>) -> String {
    digest(variables.flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]))
}

/// Returns the first word of the variables for a provider or its type, in lower case.
pub(crate) fn prefix(type_name: &str) -> &str {
    let name = type_name.trim_start_matches("data.");
    match name.split(['_', '-']).next().unwrap_or_default() {
        "azapi" | "azuread" | "azurerm" => "arm",
        "openstack" => "os",
        provider => provider,
    }
}

/// Returns the word that says what `variable` holds, such as `TENANT` for `ARM_TENANT_ID`.
pub(crate) fn subject(variable: &str) -> &str {
    let mut words = variable.rsplit('_');
    words
        .find(|word| !matches!(*word, "ID" | "NAME" | "URL"))
        .unwrap_or_default()
}

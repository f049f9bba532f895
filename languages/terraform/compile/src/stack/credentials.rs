//! Finds the parts of a provider configuration that need special handling: credentials, and values
//! that must be evaluated just before each provider call.

use anneal_tf_value::schema::Block;
use anneal_tf_value::{Type, Value};

use crate::late::{LateProvider, step_name};

/// A provider argument is assumed to hold credentials if its name contains any of these strings.
/// Many provider schemas do not mark their credentials as sensitive.
const CREDENTIAL_WORDS: [&str; 13] = [
    "_key",
    "apikey",
    "assume_role",
    "auth_login",
    "cert",
    "client_id",
    "credential",
    "pass",
    "profile",
    "secret",
    "token",
    "user_name",
    "username",
];

/// Words that identify the provider arguments that select a cloud account.
///
/// Credentials from data sources are normally read again before a provider call. An argument whose
/// name contains one of these words keeps its planned value instead, so that the apply uses the
/// same account as the reviewed plan.
const ACCOUNT_WORDS: [&str; 2] = ["assume_role", "profile"];

/// Name suffixes of provider arguments that hold user-defined metadata, such as `default_tags`.
///
/// Credentials that may expire are recognized by name, and are read again before provider calls.
/// Metadata is excluded, because a tag that happens to be named `token` is not a credential.
const METADATA_SUFFIXES: [&str; 2] = ["labels", "tags"];

pub(super) fn is_secret(schema: &Block, name: &str, value: &Value) -> bool {
    value.contains_marks()
        || schema
            .attributes
            .get(name)
            .is_some_and(|it| it.has_secrets())
        || schema
            .blocks
            .get(name)
            .is_some_and(|it| it.block.has_secrets())
        || holds_credentials(name, value)
}

/// Guesses whether a value holds credentials, from `name` and the names of nested attributes.
fn holds_credentials(name: &str, value: &Value) -> bool {
    if value.is_null() || value.as_bool().is_some() {
        return false;
    }
    let name = name.to_lowercase();
    CREDENTIAL_WORDS.iter().any(|word| name.contains(word))
        || value.items().iter().any(|item| holds_credentials("", item))
        || value
            .entries()
            .iter()
            .any(|(name, part)| holds_credentials(name, part))
}

/// Collects the parts of a provider argument that must be evaluated just before a provider call.
pub(super) struct LateParts<'a> {
    pub(super) found: &'a mut LateProvider,
    /// The path of the nested value that is being visited. The first element is the provider
    /// argument's name.
    pub(super) path: Vec<String>,
    /// Whether the argument's value comes from a data source. Credentials from a data source may
    /// expire, so they are evaluated again before provider calls.
    pub(super) reads_data: bool,
}

impl LateParts<'_> {
    /// Returns `value` with its unknown and ephemeral parts replaced by null, because those parts
    /// cannot be stored. Records their paths in `self.found`, along with the paths of credentials
    /// that come from data sources.
    pub(super) fn remove(&mut self, value: &Value, is_sensitive: bool) -> Value {
        let is_storable = value.is_wholly_known() && !value.deep_marks().ephemeral;
        // Treat a set as a single value, because a path cannot reliably identify its elements.
        let is_set = matches!(value.ty(), Type::Set(_));
        if !is_storable && (is_set || value.is_unknown() || value.marks().ephemeral) {
            self.found.required.push(self.path.clone());
            return Value::null(value.ty().clone());
        }
        let name = self
            .path
            .last()
            .map_or_else(String::new, |it| it.to_lowercase());
        let is_credential = match value.children().next() {
            _ if self.is_metadata() => false,
            Some(_) if !is_set => is_sensitive,
            _ if ACCOUNT_WORDS.iter().any(|word| name.contains(word)) => false,
            _ => (is_sensitive && !value.is_null()) || holds_credentials(&name, value),
        };
        if is_storable && is_credential && self.reads_data {
            self.found.renewable.push(self.path.clone());
        }
        if is_storable && (is_credential || is_set) {
            return value.clone();
        }
        value.map_children(|step, part| {
            self.path.push(step_name(&step));
            let stored = self.remove(part, false);
            self.path.pop();
            stored
        })
    }

    fn is_metadata(&self) -> bool {
        let mut steps = self.path.iter();
        steps.any(|step| METADATA_SUFFIXES.iter().any(|it| step.ends_with(it)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn renewable(argument: &str, value: &Value) -> Vec<String> {
        let mut found = LateProvider::default();
        let mut parts = LateParts {
            found: &mut found,
            path: vec![argument.to_owned()],
            reads_data: true,
        };
        assert_eq!(parts.remove(value, false), *value);
        found.renewable.iter().map(|path| path.join(".")).collect()
    }

    #[test]
    fn tag_with_the_name_of_a_credential_keeps_its_reviewed_value() {
        let entries = Value::map(Type::String, [("api_key", Value::string("a"))]);
        assert_eq!(renewable("headers", &entries), ["headers.api_key"]);
        assert_eq!(renewable("default_labels", &entries), [""; 0]);
        let block = Value::object([("tags", entries)]);
        assert_eq!(renewable("default_tags", &block), [""; 0]);
    }
}

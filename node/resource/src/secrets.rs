//! Detects and redacts secrets in the values and messages that providers return.
//!
//! Detection is based on string matching, so it works regardless of how a secret passed through the
//! provider.

pub use anneal_mask::SecretSet;
use anneal_provider_core::Values;
use serde_json::Value as Json;

/// Known schemes of the `Authorization` header. For `Bearer abc`, the token `abc` is also masked by
/// itself, because servers may echo a token without its scheme.
const AUTHORIZATION_SCHEMES: [&str; 5] = ["ApiKey", "Basic", "Bearer", "OAuth", "Token"];

/// Well-known passwords that are also common in field names.
const DEFAULT_PASSWORDS: [&str; 10] = [
    "admin", "default", "mysql", "password", "postgres", "redis", "root", "secret", "test", "user",
];

/// The secrets among a resource's properties.
#[derive(Clone, Debug, Default)]
pub struct Secrets {
    /// Strings that must be redacted.
    pub texts: Vec<String>,
    /// JSON pointers to the secret properties.
    pub at: Vec<String>,
}

impl Secrets {
    /// Collects the secret values from `properties`. `pointers` holds the JSON pointer of each
    /// secret.
    pub fn at(properties: &Values, pointers: &[String]) -> Self {
        let texts = if pointers.is_empty() {
            Vec::new()
        } else {
            texts_at(&properties.clone().into(), pointers)
        };
        Self {
            texts,
            at: pointers.to_vec(),
        }
    }

    /// Returns the secrets in a form that can search values.
    pub fn set(&self) -> SecretSet {
        self.texts.iter().collect()
    }

    /// Returns whether `property` is secret or contains a secret.
    pub fn covers_property(&self, property: &str) -> bool {
        self.at.iter().any(|pointer| {
            let rest = pointer
                .strip_prefix('/')
                .and_then(|rest| rest.strip_prefix(property));
            pointer.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })
    }
}

/// Returns the strings found at the given JSON pointers into `properties`.
pub fn texts_at(properties: &Json, pointers: &[String]) -> Vec<String> {
    let pointed = pointers
        .iter()
        .filter_map(|pointer| properties.pointer(pointer));
    pointed.flat_map(texts_of).collect()
}

/// Returns the strings to redact for a value that is entirely secret.
pub fn texts_of(secret: &Json) -> Vec<String> {
    let mut texts = Vec::new();
    visit_scalars(secret, &mut |text| {
        texts.push(text.to_owned());
        texts.extend(credentials_in(text).map(str::to_owned));
    });
    texts
}

/// Returns the credentials in an `Authorization` header value, without the scheme.
fn credentials_in(header: &str) -> Option<&str> {
    let (scheme, credentials) = header.split_once(' ')?;
    let mut schemes = AUTHORIZATION_SCHEMES.iter();
    let is_header = schemes.any(|known| known.eq_ignore_ascii_case(scheme));
    Some(credentials.trim()).filter(|it| is_header && !it.is_empty())
}

/// Returns whether a string, number or key in `value` contains any of `secrets`.
pub fn contains_secret(value: &Json, secrets: &SecretSet) -> bool {
    match value {
        _ if secrets.is_empty() => false,
        Json::Null | Json::Bool(_) => false,
        Json::Number(number) => secrets.occurs_in(&number.to_string()),
        Json::String(text) => !text.is_empty() && secrets.occurs_in(text),
        Json::Array(items) => items.iter().any(|item| contains_secret(item, secrets)),
        Json::Object(entries) => entries
            .iter()
            .any(|(key, item)| is_secret_key(key, secrets) || contains_secret(item, secrets)),
    }
}

/// A field name such as `postgres_port` does not reveal the password `postgres`.
fn is_secret_key(key: &str, secrets: &SecretSet) -> bool {
    let is_only_match =
        |word: &&str| key != *word && secrets.mask(key) == key.replace(word, anneal_mask::MASK);
    let is_field_name = || {
        key.bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte == b'_')
    };
    secrets.occurs_in(key) && !(is_field_name() && DEFAULT_PASSWORDS.iter().any(is_only_match))
}

/// Masks `secrets` in a message.
pub fn masked(text: String, secrets: &[String]) -> String {
    if secrets.is_empty() {
        return text;
    }
    SecretSet::from_iter(secrets).mask(&text)
}

/// Calls `visit` for every string and number in `value`. Nulls, booleans and empty strings cannot
/// be secret and are skipped.
fn visit_scalars(value: &Json, visit: &mut impl FnMut(&str)) {
    match value {
        Json::Null | Json::Bool(_) => {}
        Json::Number(number) => visit(&number.to_string()),
        Json::String(text) if text.is_empty() => {}
        Json::String(text) => visit(text),
        Json::Array(items) => items.iter().for_each(|item| visit_scalars(item, visit)),
        Json::Object(entries) => entries.values().for_each(|item| visit_scalars(item, visit)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn detects_secret_in_nested_value() {
        let properties = json!({"user": "admin", "login": {"password": "swordfish", "pin": 12}});
        let secrets = SecretSet::from_iter(texts_at(&properties, &["/login".to_owned()]));
        assert!(contains_secret(
            &json!({"url": ["http://admin:swordfish@x"]}),
            &secrets
        ));
        assert!(contains_secret(&json!("12"), &secrets));
        assert!(contains_secret(&json!([{"swordfish": true}]), &secrets));
        assert!(contains_secret(&json!({"db://swordfish@x": 1}), &secrets));
        assert!(contains_secret(&json!({"user_swordfish": 1}), &secrets));
        let word = SecretSet::from_iter(["postgres".to_owned()]);
        assert!(contains_secret(&json!({"postgres": 1}), &word));
        assert!(!contains_secret(&json!({"postgres_port": 1}), &word));
        assert!(!contains_secret(&json!("admin, 1234, swordfis"), &secrets));
        assert!(!contains_secret(&json!(null), &secrets));
    }

    #[test]
    fn property_is_secret_if_pointer_is_within_it() {
        let secrets = Secrets {
            texts: Vec::new(),
            at: vec!["/content".to_owned(), "/login/password".to_owned()],
        };
        assert!(secrets.covers_property("content") && secrets.covers_property("login"));
        assert!(!secrets.covers_property("path") && !secrets.covers_property("cont"));
    }
}

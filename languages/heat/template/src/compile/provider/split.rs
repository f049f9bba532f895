//! Separates the secrets in a provider configuration from the public values.

use anneal_definition::value::{Entries, Value};
use serde_json::{Map, Value as Json};

/// Substrings that mark a configuration key as secret, for every provider.
const SECRET_WORDS: &[&str] = &[
    "password",
    "passwd",
    "passcode",
    "passphrase",
    "secret",
    "token",
    "api_key",
    "apikey",
    "private_key",
];

/// Returns whether a configuration key holds a secret, judging by its name.
pub(crate) fn is_secret_name(name: &str) -> bool {
    let name = name.to_lowercase().replace('-', "_");
    SECRET_WORDS.iter().any(|word| name.contains(word))
}

/// Splits a configuration into its public and secret parts.
pub(super) fn split_secrets(config: Value) -> (Value, Map<String, Json>) {
    let Value::Map(entries) = config else {
        // The configuration is not a plain map, which means that it comes entirely from a hidden
        // parameter. Treat every setting as secret.
        let secret = match config.to_json() {
            Json::Object(secret) => secret,
            _ => Map::new(),
        };
        return (Value::Map(Entries::new()), secret);
    };
    let mut open = Entries::new();
    let mut secret = Map::new();
    for (key, value) in entries {
        match value {
            Value::Null | Value::Bool(_) => {
                open.insert(key, value);
            }
            Value::Map(_) if !is_secret_name(&key) => {
                let (inner, hidden) = split_secrets(value);
                if !hidden.is_empty() {
                    secret.insert(key.clone(), Json::Object(hidden));
                }
                open.insert(key, inner);
            }
            value if is_secret_name(&key) || has_secret(&value) => {
                secret.insert(key, value.to_json());
            }
            value => {
                open.insert(key, value);
            }
        }
    }
    (Value::Map(open), secret)
}

/// Returns whether `value` contains a secret. A list that contains a secret is treated as secret in
/// its entirety.
pub(super) fn has_secret(value: &Value) -> bool {
    match value {
        Value::Sensitive(_) => true,
        Value::Call(call) => has_secret(&call.arguments),
        Value::List(items) => items.iter().any(has_secret),
        Value::Map(entries) => entries
            .iter()
            .any(|(key, value)| is_secret_name(key) || has_secret(value)),
        _ => false,
    }
}

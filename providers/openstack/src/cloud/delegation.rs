//! The credentials that a Keystone user gives to a stack. A provider configuration holds them under
//! the key `delegated`.

use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::cloud::token_cipher::TokenCipher;

/// The key of a [`Delegation`] in a provider configuration.
pub(crate) const KEY: &str = "delegated";

/// A trust, a token, or both. The token is used for as long as it is valid. Does not implement
/// `Debug`, because a token is secret.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Delegation {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) trust: Option<String>,
    /// The user's own token, encrypted. Set if Keystone does not let the login create a trust.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<String>,
    /// The expiry time of `token`, in seconds since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires: Option<u64>,
    /// Set if `token` is an administrator's, who deletes or checks the objects of this project.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) for_project: Option<String>,
}

impl Delegation {
    pub(crate) fn from_json(value: &Value) -> Self {
        Self::deserialize(value).unwrap_or_default()
    }

    pub(crate) fn of_config(config: &Value) -> Self {
        Self::from_json(&config[KEY])
    }

    pub(crate) fn of_trust(trust: String) -> Self {
        Self {
            trust: Some(trust),
            ..Self::default()
        }
    }

    pub(crate) fn of_token(cipher: &TokenCipher, token: &str, expires: SystemTime) -> Self {
        Self {
            token: Some(cipher.encrypt(token)),
            expires: Some(unix_seconds(expires)),
            ..Self::default()
        }
    }

    /// Returns whether there is a token that has not expired.
    pub(crate) fn has_current_token(&self) -> bool {
        self.token.is_some() && self.expires > Some(unix_seconds(SystemTime::now()))
    }

    /// Returns the token, unless it has expired or was encrypted with another key.
    pub(crate) fn current_token(&self, cipher: &TokenCipher) -> Option<String> {
        let stored = self.token.as_deref().filter(|_| self.has_current_token());
        cipher.decrypt(stored?)
    }

    /// Returns `config` with these credentials in place of its own.
    pub(crate) fn replace_in(&self, config: &Value) -> Value {
        let mut config = config.clone();
        config[KEY] = json!(self);
        config
    }
}

fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}

//! Credentials that a user delegates to a stack, independent of the service that issues them.

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::definition::ParameterValues;

/// Name of the hidden stack parameter that holds the credentials with which the stack acts on a
/// user's behalf.
///
/// Provider secrets use names of the form `$provider.DIGEST`, which cannot collide with this name.
pub const NAME: &str = "$provider.delegated";
/// Key of the credentials in a provider's configuration.
pub const KEY: &str = "delegated";
/// Key in [`Delegated::config`] of the caller's own token, which expires.
pub const TOKEN_KEY: &str = "token";

/// Credentials delegated by the user who submitted a stack. Providers use them to manage the
/// stack's resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delegated {
    /// The provider source to which the credentials apply.
    pub source: String,
    /// The value that providers receive under `delegated` in their configuration.
    pub config: Json,
}

impl Delegated {
    /// Reads the credentials stored in a stack's parameter values.
    pub fn from_parameters(values: &ParameterValues) -> Option<Self> {
        serde_json::from_value(values.get(NAME)?.value.clone()).ok()
    }

    /// Returns whether the credentials expire with the caller's login.
    pub fn is_temporary(&self) -> bool {
        self.config.get(TOKEN_KEY).is_some()
    }

    /// Returns a provider configuration that contains only these credentials.
    pub fn as_config(&self) -> Json {
        json!({ KEY: self.config })
    }
}

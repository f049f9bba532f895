//! Persisted engine registrations.

use crate::command::RetryPolicy;
use crate::id::Text;
use crate::row::Takeover;

/// The state of an engine's lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseState {
    /// The engine accepts new work.
    Live,
    /// The engine finishes its current work but accepts no new work.
    Draining,
    /// The lease has ended, and the engine may no longer act.
    Expired,
}

impl LeaseState {
    /// Returns the state's name as shown in listings.
    pub fn as_str(self) -> &'static str {
        match self {
            LeaseState::Live => "live",
            LeaseState::Draining => "draining",
            LeaseState::Expired => "expired",
        }
    }
}

/// A wildcard in an engine's list of supported types. Matches every type that comes from a provider
/// plugin, which is any type without `::` in its name.
pub const HOSTED: &str = "hosted";

/// Returns whether a type comes from a provider plugin. The first release has no such types.
pub fn is_plugin_type(type_name: &str) -> bool {
    !type_name.contains("::")
}

/// Separates the two parts of a provider plugin's physical id: the plugin's own id for the object,
/// and a suffix that distinguishes objects with the same id.
pub const ID_SUFFIX_SEPARATOR: &str = "@anneal:";

/// Returns the name under which the workers of one namespace declare and offer a type.
pub fn scoped_type(namespace: &str, type_name: &str) -> String {
    format!("{namespace}/{type_name}")
}

/// Splits a name from [`scoped_type`] into namespace and type. Returns `None` for any other name.
pub fn split_scoped_type(name: &str) -> Option<(&str, &str)> {
    name.split_once('/').filter(|_| !is_plugin_type(name))
}

/// The persisted registration of an engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineRow {
    /// Log index of the registration.
    pub incarnation: u64,
    pub host: Text,
    /// The member's address, as `HOST:PORT`.
    pub address: Text,
    /// Maximum number of concurrent actions.
    pub capacity: u32,
    /// Supported resource types, sorted.
    pub offers: Box<[Text]>,
    /// Placement labels, as name-value pairs.
    pub labels: Box<[(Text, Text)]>,
    pub lease: LeaseState,
    /// The policies of the offered types that have one.
    pub retry_policies: Box<[(Text, RetryPolicy)]>,
    pub takeover: Takeover,
}

impl EngineRow {
    /// Returns whether the engine supports a resource type. Requires the `offers` field to be
    /// sorted.
    pub fn offers(&self, type_name: &str) -> bool {
        let has = |name: &str| {
            let found = self.offers.binary_search_by(|offer| (**offer).cmp(name));
            found.is_ok()
        };
        has(type_name) || (is_plugin_type(type_name) && has(HOSTED))
    }
}

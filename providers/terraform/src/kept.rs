//! What is kept of an object between calls: its state as the provider last gave it. It is durable, so fields are only added.

use anneal_provider::Failure;
use bytes::Bytes;
use prost::Message;

/// One object.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Kept {
    /// The version of the schema that the state has.
    #[prost(int64, tag = "1")]
    pub(crate) schema_version: i64,
    /// In the form of Terraform's state files.
    #[prost(string, tag = "2")]
    pub(crate) state: String,
    /// The provider's own bytes.
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) private: Bytes,
    /// Its create has failed half-way: it has to be replaced.
    #[prost(bool, tag = "4")]
    pub(crate) is_half_made: bool,
    /// The key of the call that made it so. Whoever reads this knows that the answer to that call is safe.
    #[prost(string, tag = "5")]
    pub(crate) key: String,
    /// Where the provider led when this was written: see [`Realm`](crate::realm::Realm). Empty: not known.
    #[prost(string, tag = "6")]
    pub(crate) realm: String,
    /// The object's state if its last update took effect despite the error. Same format as `state`;
    /// empty if the outcome of that update is known.
    #[prost(string, tag = "7")]
    pub(crate) unconfirmed: String,
    /// Set after a failure whose retries must not replace the object.
    #[prost(message, optional, tag = "8")]
    pub(crate) guard: Option<ReplaceGuard>,
}

/// Blocks the replacement of an object for as long as a failed request is merely retried.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReplaceGuard {
    /// The digest of the provider's executable and the resource's configuration.
    #[prost(string, tag = "1")]
    pub(crate) request: String,
    /// The failure, as it is reported to the operator.
    #[prost(string, tag = "2")]
    pub(crate) cause: String,
}

impl Kept {
    /// # Errors
    /// If these are no such bytes.
    pub(crate) fn of(private: &[u8]) -> Result<Option<Self>, Failure> {
        if private.is_empty() {
            return Ok(None);
        }
        let kept = Self::decode(private);
        let kept = kept.map_err(|error| {
            Failure::cannot_tell(format!("what was kept of it can't be read: {error}"))
        })?;
        Ok(Some(kept))
    }
}

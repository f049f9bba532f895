//! The record persisted for each object between calls, including the last state that the provider
//! returned. The format is durable, so fields may only be added.

use anneal_provider_core::{Failure, ObjectState};
use bytes::Bytes;
use prost::Message;

/// The persisted record of a provider-managed object.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredObject {
    /// The schema version that `state` conforms to.
    #[prost(int64, tag = "1")]
    pub(crate) schema_version: i64,
    /// The object's state, in the JSON format of Terraform state files.
    #[prost(string, tag = "2")]
    pub(crate) state: String,
    /// Opaque data that belongs to the provider.
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) private: Bytes,
    /// Whether the object must be replaced because its create failed partway.
    #[prost(bool, tag = "4")]
    pub(crate) is_tainted: bool,
    /// The idempotency key of the call that produced this state.
    ///
    /// The plugin supervisor keeps each call's response until the result has been persisted. When
    /// an engine loads this record from the persisted state, it sends the key to let the supervisor
    /// discard the response.
    #[prost(string, tag = "5")]
    pub(crate) key: String,
    /// The [`Realm`](crate::realm::Realm) (region, project or account) that the provider targeted
    /// when this record was written. Empty if unknown.
    #[prost(string, tag = "6")]
    pub(crate) realm: String,
    /// A second candidate for the object's state, in the same format as `state`. Empty if the
    /// outcome of the last update is known.
    ///
    /// An update that returned an error may still have taken effect. This field assumes that it
    /// did, and `state` assumes that it did not.
    #[prost(string, tag = "7")]
    pub(crate) unconfirmed: String,
    /// Set after a failure, to prevent automatic retries from replacing the object.
    #[prost(message, optional, tag = "8")]
    pub(crate) guard: Option<ReplaceGuard>,
    /// The object's resource identity, in the same format as `state`. Empty if the object has none.
    #[prost(string, tag = "9")]
    pub(crate) identity: String,
    /// The version of the identity schema that `identity` conforms to.
    #[prost(int64, tag = "10")]
    pub(crate) identity_schema_version: i64,
    // Do not reuse the tags 11 and 12, in which release 0.3.0 stored digests of variables.
    /// The local files that the object was last created or updated from. Empty in records of
    /// release 0.4.0 and earlier.
    #[prost(message, repeated, tag = "13")]
    pub(crate) files: Vec<NamedFile>,
    /// Set from just before an update's call until the provider has returned of its own accord.
    #[prost(message, optional, tag = "22")]
    pub(crate) unfinished_update: Option<UnfinishedUpdate>,
    /// Whether a shutdown has stopped the object's delete, which may have had its effect.
    #[prost(bool, tag = "23")]
    pub(crate) was_delete_stopped: bool,
    /// Identifies the destroy-time provisioners that had succeeded before that delete was stopped.
    #[prost(string, tag = "24")]
    pub(crate) finished_provisioners: String,
}

/// What is needed to repeat an update.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct UnfinishedUpdate {
    /// The schema version that `prior_state` conforms to.
    #[prost(int64, tag = "1")]
    pub(crate) schema_version: i64,
    /// The state that the provider was given. After drift, it differs from the object's stored state.
    #[prost(string, tag = "2")]
    pub(crate) prior_state: String,
    /// The top-level attributes that the update changes.
    #[prost(string, repeated, tag = "3")]
    pub(crate) changed: Vec<String>,
    /// The number of earlier calls for this update, all of which were interrupted.
    #[prost(uint32, tag = "4")]
    pub(crate) repeats: u32,
}

/// A file or a directory that a resource names. See [`crate::named_files`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct NamedFile {
    /// The path as the resource gives it.
    #[prost(string, tag = "1")]
    pub(crate) path: String,
    /// The digest of the contents, or empty if they could not be read.
    #[prost(string, tag = "2")]
    pub(crate) digest: String,
    /// Whether a provisioner names the path, so that only a create reads it.
    #[prost(bool, tag = "3")]
    pub(crate) is_for_provisioner: bool,
}

/// Prevents automatic retries from replacing an object after a failed call. Applies until the
/// resource's configuration or the provider changes.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReplaceGuard {
    /// A digest of the provider executable and resource configuration that the failed call used.
    /// Automatic replacement is blocked while this digest still matches.
    ///
    /// After a failed provisioner, the value is `*`, which always matches.
    #[prost(string, tag = "1")]
    pub(crate) request: String,
    /// The failure, as it is reported to the operator.
    #[prost(string, tag = "2")]
    pub(crate) cause: String,
}

/// How a create was lost. Records of every release hold [`Self::cause`] as the cause of their
/// [`ReplaceGuard`], so these strings are a durable format.
#[derive(Clone, Copy)]
pub(crate) enum Interruption {
    InCall,
    BeforeProvisioners,
    InProvisioner,
}

impl Interruption {
    const ALL: [Self; 3] = [Self::InCall, Self::BeforeProvisioners, Self::InProvisioner];

    pub(crate) fn cause(self) -> String {
        match self {
            Self::InCall => "the create was interrupted, so the object may be incomplete",
            Self::BeforeProvisioners => "the create was interrupted before its provisioners ran",
            Self::InProvisioner => "a provisioner was interrupted",
        }
        .to_owned()
    }
}

/// Returns whether an instance's private data records a taint because the object's create was lost,
/// and not because the provider or a provisioner has reported a failure.
pub fn is_tainted_by_lost_create(private: &[u8]) -> bool {
    let stored = StoredObject::from_private(private).ok().flatten();
    let guard = stored.filter(|it| it.is_tainted).and_then(|it| it.guard);
    guard.is_some_and(|guard| Interruption::ALL.iter().any(|it| it.cause() == guard.cause))
}

/// Clears the taint in an instance's private data. Returns unreadable data unchanged, so that the
/// call that uses the data reports the error.
pub(crate) fn untaint(private: Bytes) -> Bytes {
    match StoredObject::from_private(&private) {
        Ok(Some(mut stored)) if stored.is_tainted => {
            (stored.is_tainted, stored.guard) = (false, None);
            stored.encode_to_vec().into()
        }
        _ => private,
    }
}

/// Returns whether an instance's private data records an update that is running or was interrupted.
pub fn has_unfinished_update(private: &[u8]) -> bool {
    /// The one field of a [`StoredObject`], because a plan asks about every object.
    #[derive(Message)]
    struct Mark {
        #[prost(message, optional, tag = "22")]
        unfinished_update: Option<()>,
    }
    Mark::decode(private).is_ok_and(|mark| mark.unfinished_update.is_some())
}

impl StoredObject {
    /// Changes the record in the private data of `object`, if there is a record.
    pub(crate) fn edit(
        object: &mut ObjectState,
        change: impl FnOnce(&mut Self),
    ) -> Result<(), Failure> {
        if let Some(mut stored) = Self::from_private(&object.private)? {
            change(&mut stored);
            object.private = stored.encode_to_vec().into();
        }
        Ok(())
    }

    /// Decodes an instance's private data. Returns `None` if `private` is empty.
    ///
    /// # Errors
    ///
    /// Returns an error if the bytes are not a valid record.
    pub(crate) fn from_private(private: &[u8]) -> Result<Option<Self>, Failure> {
        if private.is_empty() {
            return Ok(None);
        }
        let stored = Self::decode(private);
        let stored = stored.map_err(|error| {
            Failure::cannot_tell(format!("cannot decode the object's stored state: {error}"))
        })?;
        Ok(Some(stored))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_cause_tells_a_lost_create_from_a_failed_one() {
        for (cause, is_lost) in [
            (
                "the create was interrupted, so the object may be incomplete",
                true,
            ),
            (
                "the create was interrupted before its provisioners ran",
                true,
            ),
            ("a provisioner was interrupted", true),
            ("the provisioner exited with code 1", false),
        ] {
            let stored = StoredObject {
                is_tainted: true,
                guard: Some(ReplaceGuard {
                    request: "*".to_owned(),
                    cause: cause.to_owned(),
                }),
                ..StoredObject::default()
            };
            let private = stored.encode_to_vec();
            assert_eq!(is_tainted_by_lost_create(&private), is_lost, "{cause}");
            assert!(!is_tainted_by_lost_create(&untaint(private.into())));
        }
    }
}

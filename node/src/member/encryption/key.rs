//! Decrypts the data keys of an encrypted backup, or reports which encryption key is missing.

use std::{
    fmt, io,
    path::Path,
    time::{Duration, UNIX_EPOCH},
};

use anneal_proto::backup::v1::{Head, StackNames};
use anneal_seal::{KeyError as SealError, Master, Seals};
use anneal_store::backup::unseal_names;
use prost::Message as _;

use crate::member::{KeyError, KeySource, MemberError, read_keys};

/// Error returned when none of the supplied encryption keys can decrypt a backup.
#[derive(Debug)]
pub struct MissingKey {
    backup: String,
    /// ID of the required key. Empty if the release that wrote the backup did not record the ID.
    key_id: String,
    created_ms: u64,
    given_ids: Vec<String>,
}

impl fmt::Display for MissingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let created = UNIX_EPOCH + Duration::from_millis(self.created_ms);
        let created = humantime::format_rfc3339_seconds(created);
        let id = if self.key_id.is_empty() {
            String::new()
        } else {
            format!(" with id {}", self.key_id)
        };
        let given = if self.given_ids.is_empty() {
            "no key was given".to_owned()
        } else {
            format!("the given keys are: {}", self.given_ids.join(", "))
        };
        write!(
            f,
            "the backup {} needs the encryption key{id} that the cluster used at {created}, but \
             {given}. Rotating the key does not re-encrypt backups. Pass the backup's key with \
             --encryption-key-file, --encryption-key-command or ANNEAL_ENCRYPTION_KEY (to try \
             several keys, give one per line)",
            self.backup
        )
    }
}

impl std::error::Error for MissingKey {}

/// Decrypts the data keys of an encrypted backup with the encryption keys from `source`.
pub(crate) async fn open_keys(
    backup: &Path,
    head: &Head,
    source: Option<&KeySource>,
) -> Result<Seals, KeyError> {
    let masters = match source {
        Some(source) => read_keys(source).await?,
        None => Vec::new(),
    };
    Seals::of_copy(&head.keys, backup, &masters).map_err(|error| match error {
        SealError::NoKey(_) | SealError::WrongKey(_) => KeyError::Backup(MissingKey {
            backup: backup.display().to_string(),
            key_id: head.key_id.clone(),
            created_ms: head.made_ms,
            given_ids: masters.iter().map(Master::id).collect(),
        }),
        other => other.into(),
    })
}

/// Returns the stack names in a backup as `NAMESPACE/NAME`, or `None` if the names are encrypted
/// and no key is given.
///
/// # Errors
///
/// Returns an error if the key cannot be read or is not the key that the cluster used.
pub async fn stack_names(
    backup: &Path,
    head: &Head,
    key: Option<&KeySource>,
) -> Result<Option<Vec<String>>, MemberError> {
    if head.keys.is_empty() {
        return Ok(Some(head.stack_names.clone()));
    }
    let Some(key) = key else {
        return Ok(None);
    };
    let seals = open_keys(backup, head, Some(key)).await?;
    let names = unseal_names(head, &seals).map_err(KeyError::from)?;
    let names = StackNames::decode(names.as_slice());
    Ok(Some(names.map_err(io::Error::other)?.names))
}

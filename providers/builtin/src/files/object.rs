//! The trait for behaviour that differs between files and directories. Other file types are not
//! supported, because an object must be openable and able to carry an ownership tag.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::accounts::Accounts;
use super::inspect::{InodeIdentity, OpenedObject};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::Comparison;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::request::{ObjectState, PropertyDifference, Values};
use anneal_provider_core::schema::TypeSchema;

/// The permission bits of an object's owner.
pub(super) const OWNER: u32 = 0o700;

/// The desired path, owner and permissions of an object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Placement {
    pub(super) path_as_given: String,
    pub(super) path: PathBuf,
    pub(super) mode: u32,
    /// Whether the properties set no `mode`. The default then gives way to any more private mode.
    #[serde(skip)]
    pub(super) is_mode_default: bool,
    #[serde(flatten)]
    pub(super) accounts: Accounts,
    /// Identifies the inode that this resource created, if known. Distinguishes the file or
    /// directory from a later object at the same path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) object: Option<InodeIdentity>,
}

impl Placement {
    /// Makes a default mode grant group and others no more than `limit` does.
    pub(super) fn limit_default_mode(&mut self, limit: u32) {
        if self.is_mode_default {
            self.mode &= limit | OWNER;
        }
    }
}

/// The desired state of a file or directory. The serialized form is stored as the instance's
/// private data, so that the object can be read and deleted without the template.
pub(super) trait FsObject:
    Clone + Send + Sync + Serialize + DeserializeOwned + 'static
{
    /// The name of this kind of object, for messages.
    const NOUN: &'static str;
    /// The permissions used if `mode` is not set.
    const DEFAULT_MODE: u32;
    /// The description of `mode` for users.
    const MODE_DESCRIPTION: &'static str;
    /// A suffix for conflict messages that explains how to resolve the conflict.
    const CONFLICT_HINT: &'static str = "";
    /// Whether an object that differs is recreated (files) or modified in place (directories).
    const RECREATE_ON_CHANGE: bool;

    /// Returns the type's schema. The caller adds the [`Placement`] properties and the shared
    /// capabilities.
    fn schema() -> TypeSchema;

    /// Parses the properties that are specific to this kind of object.
    fn parse(properties: &Values, placement: Placement) -> Result<Self, Failure>;

    fn placement(&self) -> &Placement;

    fn placement_mut(&mut self) -> &mut Placement;

    /// Returns `true` if a create may overwrite or adopt an existing object.
    fn adopts_existing(&self) -> bool {
        false
    }

    /// Compares the properties that are specific to this kind of object.
    fn compare(&self, properties: &Values, comparison: &mut Comparison<'_>) -> Result<(), Failure>;

    /// Returns whether this is other content than that of `previous`, and holds a secret.
    fn has_new_secret(&self, _ctx: &CallContext, _previous: Option<&Self>) -> bool {
        false
    }

    /// Creates the object at an unused path, with permissions for the owner only.
    fn create_at(&self, at: &Path) -> io::Result<fs::File>;

    /// Returns the expected attributes, except `path`.
    fn attributes(&self) -> Values {
        Values::new()
    }

    /// Compares the content of `opened` with the desired content, and stores the observed
    /// attributes in `state`.
    fn diff_content(
        &self,
        opened: &mut OpenedObject,
        state: &mut ObjectState,
    ) -> io::Result<Option<PropertyDifference>>;

    /// Deletes the object at `path`. Returns `false` if the object did not exist.
    fn remove(ctx: &CallContext, path: &Path, known: Option<&Self>) -> Result<bool, Failure>;

    /// Returns `true` if `opened` is this kind of object.
    fn is_kind(opened: &OpenedObject) -> bool;
}

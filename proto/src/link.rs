//! The tags that link a stack to its Terraform configuration. Clients write them, and members check
//! them. Stacks store these tags, so their spelling must never change.

/// A tag that Anneal maintains, and that `--tag` neither sets nor removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkTag {
    /// The digest of the stack's key.
    Identity,
    /// The directory from which the stack was created, for messages.
    Source,
    /// The state that Terraform would use, for messages.
    Backend,
    /// A Git commit. Only release 0.3.0 writes and reads this tag.
    History,
    /// The version of the Terraform state that the stack has imported.
    Imported,
}

/// Starts the value of an identity that includes the stack's name.
pub const NAMED: &str = "named:";
/// The value of [`LinkTag::Imported`] if the backend had no objects when the stack was created.
pub const NOTHING_IMPORTED: &str = "none";
/// Ends the value of [`LinkTag::Imported`] for a file, which need not be the backend's state.
pub const FROM_FILE: &str = ":file";

impl LinkTag {
    /// Returns the text before the tag's value.
    pub const fn prefix(self) -> &'static str {
        match self {
            Self::Identity => "tf-identity=",
            Self::Source => "tf-source=",
            Self::Backend => "tf-backend=",
            Self::History => "tf-history=",
            Self::Imported => "tf-imported=",
        }
    }

    /// Returns the kind of `tag`, or `None` for a user's tag.
    pub fn of(tag: &str) -> Option<Self> {
        use LinkTag::{Backend, History, Identity, Imported, Source};
        let mut kinds = [Identity, Source, Backend, History, Imported].into_iter();
        kinds.find(|kind| tag.trim().starts_with(kind.prefix()))
    }

    /// Returns the value of this tag among `tags`.
    pub fn find(self, tags: &[impl AsRef<str>]) -> Option<&str> {
        (tags.iter()).find_map(|tag| tag.as_ref().strip_prefix(self.prefix()))
    }
}

/// Returns the version of the backend's state that a stack with `tags` has imported.
pub fn imported_backend_state(tags: &[impl AsRef<str>]) -> Option<&str> {
    let version = LinkTag::Imported.find(tags)?;
    (version != NOTHING_IMPORTED && !version.ends_with(FROM_FILE)).then_some(version)
}

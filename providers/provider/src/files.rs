//! `Anneal::File` and `Anneal::Directory`: named objects on a host's disk.

mod accounts;
mod directory;
mod excerpt;
mod file;
mod mark;
mod mount;
mod named;
mod object;
mod occupant;
mod place;
mod put;
mod read;
mod seen;

use std::sync::Arc;

use directory::Directory;
use file::File;
use named::NamedProvider;

use crate::provider::Provider;

/// The provider of `Anneal::File`.
pub type FileProvider = NamedProvider<File>;
/// The provider of `Anneal::Directory`.
pub type DirectoryProvider = NamedProvider<Directory>;

/// All that are here.
pub(crate) fn providers() -> Vec<Arc<dyn Provider>> {
    vec![
        Arc::new(FileProvider::default()),
        Arc::new(DirectoryProvider::default()),
    ]
}

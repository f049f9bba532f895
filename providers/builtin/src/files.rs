//! `Anneal::File` and `Anneal::Directory`: files and directories on the engine's host.

mod accept;
mod accounts;
mod contents;
mod directory;
mod excerpt;
mod file;
mod fs_util;
mod inspect;
mod install;
mod mount;
mod named;
mod object;
mod occupant;
mod read;
mod tag;

use std::sync::Arc;

use directory::Directory;
use file::File;
use named::NamedProvider;

use anneal_provider_core::provider::Provider;

/// The provider of `Anneal::File`.
pub type FileProvider = NamedProvider<File>;
/// The provider of `Anneal::Directory`.
pub type DirectoryProvider = NamedProvider<Directory>;

/// Returns the providers of this module, for the registry.
pub(crate) fn providers() -> Vec<Arc<dyn Provider>> {
    vec![
        Arc::new(FileProvider::default()),
        Arc::new(DirectoryProvider::default()),
    ]
}

//! The file store: content-addressed files that are replicated outside the Raft log.
//!
//! A writer adds files to its own member, and lists them in a [`Bundle`]. [`FileStore::commit`]
//! copies the bundle to a quorum of voters, and only then may a log entry refer to the bundle.
//! Every member fetches the bundles that its state refers to, and collects the other files.
//!
//! This module does not interpret files, and knows the replica only through the `Cluster` trait.

mod cluster;
mod collect;
mod encoding;
mod fetch;
mod layout;
mod local;
mod peers;
mod quorum;
pub mod references;
mod service;
#[cfg(test)]
mod tests;
mod usage;

use std::{
    io::{self, Read, Write},
    sync::{Arc, Mutex},
};

use anneal_bundle::Listing;
use tokio::runtime::Handle;

pub use anneal_bundle::{Bundle, FileId, InvalidFileId};
pub(crate) use cluster::{Cluster, Peer, Voters};
pub(crate) use collect::{COLLECTION_INTERVAL, Collector};
pub use layout::{link_files, restored_directory};
pub(crate) use local::LocalFiles;
pub use service::FilesService;

use self::{fetch::Source, peers::Peers};
use crate::network::{Addressee, Channels};

/// Handle to a member's file store. Clones refer to the same store.
///
/// Every public method blocks. An error's kind is `NotFound` if no reachable member has a file,
/// `StorageFull` if a disk is full, and `HostUnreachable` if too few members respond.
#[derive(Clone)]
pub struct FileStore {
    inner: Arc<Inner>,
}

struct Inner {
    local: Arc<LocalFiles>,
    cluster: Arc<dyn Cluster>,
    peers: Peers,
    downloads: fetch::Downloads,
    fetched: Mutex<fetch::Fetched>,
    usage: usage::UsageCache,
}

impl FileStore {
    /// Creates the store of the member `own`. Calls to other members run on `runtime`.
    pub(crate) fn new(
        local: Arc<LocalFiles>,
        cluster: Arc<dyn Cluster>,
        (own, channels): (Addressee, Channels),
        runtime: Handle,
    ) -> Self {
        let inner = Inner {
            local,
            cluster,
            peers: Peers::new(own, channels, runtime),
            downloads: fetch::Downloads::default(),
            fetched: Mutex::default(),
            usage: usage::UsageCache::default(),
        };
        Self {
            inner: Arc::new(inner),
        }
    }

    /// Adds a file to this member only, and returns its id and size. The file is not durable until
    /// a bundle that lists it is committed.
    pub fn put(&self, content: &mut dyn Read) -> io::Result<(FileId, u64)> {
        self.local().put(|| encoding::read_chunk(content))
    }

    /// Returns whether this member has the file, and renews the file's grace period.
    pub fn contains(&self, id: FileId) -> bool {
        self.local().contains(id)
    }

    /// Writes a file's content to `out`, after verifying its digest. A file that is missing or
    /// damaged on this member is fetched from a peer.
    pub fn copy_to(&self, id: FileId, out: &mut dyn Write) -> io::Result<()> {
        if self.local().copy_to(id, out)? {
            return Ok(());
        }
        self.fetch(&[id])?;
        let is_copied = self.local().copy_to(id, out)?;
        is_copied.then_some(()).ok_or_else(|| not_found(&[id]))
    }

    /// Stores a bundle, and returns its id once this member and a quorum of the voters durably have
    /// the bundle and all of its files.
    ///
    /// A log entry must refer to the bundle within an hour. After that, commit the bundle again.
    pub fn commit(&self, bundle: &Bundle) -> io::Result<FileId> {
        let (id, parts) = bundle.write(|mut content| Ok(self.put(&mut content)?.0))?;
        let files = bundle.files.keys().chain(bundle.temporary.keys());
        let mut ids = Vec::from_iter(files.copied());
        self.fetch(&ids)?;
        ids.extend(parts.into_iter().chain([id]));
        let mut bundles = vec![id];
        bundles.extend(self.carrier(bundle.temporary.clone())?);
        let copies = self.copy_to_quorum(bundles, bundle.bytes());
        let copies = self.inner.peers.start(copies);
        self.local().sync(&ids)?;
        copies.wait()??;
        Ok(id)
    }

    /// Returns a bundle's listing, which is fetched from a peer if necessary. The bundle's files
    /// are not fetched.
    pub fn bundle(&self, id: FileId) -> io::Result<Bundle> {
        let mut content = Vec::new();
        self.copy_to(id, &mut content)?;
        let listing = Listing::decode(content)?;
        self.fetch(&listing.parts()?)?;
        listing.read(|part, content| self.copy_to(part, content))
    }

    /// Fetches the files that this member lacks from its peers.
    pub fn fetch(&self, ids: &[FileId]) -> io::Result<()> {
        let missing = self.obtain(ids, &Source::any())?;
        if missing.is_empty() {
            Ok(())
        } else {
            Err(not_found(&missing))
        }
    }

    pub(crate) fn local(&self) -> &LocalFiles {
        &self.inner.local
    }
}

/// Returns the error for `missing`, which must not be empty. The message omits the ids, because a
/// digest would let its reader confirm a guess of the content.
fn not_found(missing: &[FileId]) -> io::Error {
    let text = match missing.len() {
        1 => "no reachable member has a stored file".to_owned(),
        count => format!("no reachable member has {count} of the stored files"),
    };
    io::Error::new(io::ErrorKind::NotFound, text)
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex
        .lock()
        .unwrap_or_else(std::sync::PoisonError::into_inner)
}

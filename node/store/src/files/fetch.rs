//! Fetches files and whole bundles from other members.

use std::{
    collections::{BTreeSet, VecDeque},
    io,
    sync::{Condvar, Mutex, PoisonError},
};

use anneal_proto::peer::v1::FileChunk;
use tokio_util::sync::CancellationToken;

use super::{FileId, FileStore, Peer, lock, peers::unreachable};

/// Maximum number of files in a request. A response holds about as many typical source files.
pub(super) const BATCH_FILES: usize = 1024;
/// Number of bundles whose listings are held in memory, and whose files are synced together.
const BATCH_BUNDLES: usize = 64;

/// Where files are fetched from.
pub(super) struct Source {
    /// `None` to ask every member.
    pub(super) peer: Option<Peer>,
    /// Ends the transfer after the current file.
    pub(super) cancel: CancellationToken,
}

impl Source {
    pub(super) fn any() -> Self {
        Self {
            peer: None,
            cancel: CancellationToken::new(),
        }
    }
}

/// The files that are being downloaded, so that concurrent callers transfer a file once.
#[derive(Default)]
pub(super) struct Downloads {
    ids: Mutex<BTreeSet<FileId>>,
    finished: Condvar,
}

struct Claim<'a>(&'a Downloads, &'a [FileId]);

impl Downloads {
    fn claim<'a>(&'a self, ids: &'a [FileId]) -> Claim<'a> {
        let is_taken = |taken: &mut BTreeSet<FileId>| ids.iter().any(|id| taken.contains(id));
        let taken = self.finished.wait_while(lock(&self.ids), is_taken);
        taken.unwrap_or_else(PoisonError::into_inner).extend(ids);
        Claim(self, ids)
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        let mut taken = lock(&self.0.ids);
        for id in self.1 {
            taken.remove(id);
        }
        self.0.finished.notify_all();
    }
}

/// The referenced bundles that this member durably had in full, with the number of lost files at
/// that time. Any further loss invalidates the set.
pub(super) type CompleteBundles = Mutex<(u64, BTreeSet<FileId>)>;

impl FileStore {
    /// Durably stores every bundle that the state refers to. Returns the bundles with a file that
    /// no reachable member has. Reads no file if the references have not changed.
    pub(crate) fn fetch_referenced(&self) -> io::Result<BTreeSet<FileId>> {
        let losses = *self.local().losses().borrow();
        let referenced = self.inner.cluster.references(None);
        // Only a referenced bundle is safe from collection without being used.
        let is_referenced = |id: &FileId| referenced.contains(id);
        lock(&self.inner.complete).1.retain(is_referenced);
        let incomplete = self.obtain_bundles(&referenced, &Source::any())?;
        *lock(&self.inner.complete) = (losses, &referenced - &incomplete);
        Ok(incomplete)
    }

    /// Durably stores bundles with their files. Returns the bundles that the source has only in part.
    pub(super) fn obtain_bundles(
        &self,
        bundles: &BTreeSet<FileId>,
        source: &Source,
    ) -> io::Result<BTreeSet<FileId>> {
        let losses = *self.local().losses().borrow();
        let pending: Vec<FileId> = match &*lock(&self.inner.complete) {
            (known, complete) if *known == losses => {
                bundles.difference(complete).copied().collect()
            }
            _ => bundles.iter().copied().collect(),
        };
        let mut incomplete = BTreeSet::new();
        for batch in pending.chunks(BATCH_BUNDLES) {
            self.obtain(batch, source)?;
            let mut ids = self.local().parts(batch)?;
            self.obtain(&Vec::from_iter(ids.iter().copied()), source)?;
            let mut listings = Vec::new();
            for id in batch {
                match self.local().bundle(*id)? {
                    Some(mut bundle) => {
                        // Only a commit copies temporary files. Later, they may be gone.
                        if source.peer.is_some() {
                            bundle.files.append(&mut bundle.temporary);
                        }
                        listings.push((*id, bundle.files));
                    }
                    None => incomplete.extend([*id]),
                }
            }
            for (id, files) in &listings {
                ids.extend(files.keys().chain([id]));
            }
            let mut ids = Vec::from_iter(ids);
            let missing = BTreeSet::from_iter(self.obtain(&ids, source)?);
            ids.retain(|id| !missing.contains(id));
            self.local().sync(&ids)?;
            listings.retain(|(_, files)| files.keys().any(|id| missing.contains(id)));
            incomplete.extend(listings.into_iter().map(|(id, _)| id));
        }
        Ok(incomplete)
    }

    /// Fetches the files that this member lacks, and returns those that the source lacks too.
    pub(super) fn obtain(&self, ids: &[FileId], source: &Source) -> io::Result<Vec<FileId>> {
        let mut missing = Vec::new();
        for batch in self.absent(ids).chunks(BATCH_FILES) {
            missing.extend(match &source.peer {
                Some(peer) => self.download(peer, batch, &source.cancel)?,
                None => self.search(batch, &source.cancel)?,
            });
        }
        Ok(missing)
    }

    fn absent(&self, ids: &[FileId]) -> Vec<FileId> {
        let ids = ids.iter().copied();
        ids.filter(|id| !self.contains(*id)).collect()
    }

    /// Downloads files from the members that respond first. A file counts as missing only if a
    /// quorum of the voters has responded.
    fn search(&self, ids: &[FileId], cancel: &CancellationToken) -> io::Result<Vec<FileId>> {
        let mut responders = BTreeSet::from([self.inner.peers.own().member_id]);
        let mut candidates = self.inner.cluster.members();
        let (mut missing, mut failure) = (ids.to_vec(), None);
        while !missing.is_empty() {
            candidates.retain(|peer| !responders.contains(&peer.id));
            let (holder, asked) = self.inner.peers.locate(candidates.clone(), &missing)?;
            responders.extend(asked);
            let Some(holder) = holder else { break };
            failure = self.download(&holder, &missing, cancel).err().or(failure);
            missing = self.absent(&missing);
        }
        if missing.is_empty() {
            return Ok(missing);
        }
        match failure {
            Some(error) => Err(error),
            None if self.inner.cluster.voters().has_quorum(&responders) => Ok(missing),
            None => Err(io::Error::new(
                io::ErrorKind::HostUnreachable,
                "cannot fetch stored files, because no quorum of the voters is reachable",
            )),
        }
    }

    /// Downloads files from `peer`, and returns those of which the peer has no intact copy.
    fn download(
        &self,
        peer: &Peer,
        ids: &[FileId],
        cancel: &CancellationToken,
    ) -> io::Result<Vec<FileId>> {
        let _claim = self.inner.downloads.claim(ids);
        let ids = self.absent(ids);
        let (mut received, mut missing) = (VecDeque::new(), Vec::new());
        for (position, id) in ids.iter().enumerate() {
            if cancel.is_cancelled() {
                return Err(io::Error::other("the transfer was cancelled"));
            }
            if self.download_first(peer, &ids[position..], &mut received)? != Some(*id) {
                missing.push(*id);
            }
        }
        Ok(missing)
    }

    /// Stores the first file of `ids`, and returns the id of the content that arrived. `received`
    /// holds the chunks that an earlier response brought along.
    fn download_first(
        &self,
        peer: &Peer,
        ids: &[FileId],
        received: &mut VecDeque<FileChunk>,
    ) -> io::Result<Option<FileId>> {
        let (mut chunks, mut is_missing) = (0, false);
        let stored = self.local().put(|| {
            if received.is_empty() {
                received.extend(self.inner.peers.read(peer, ids, chunks)?);
            }
            let chunk = received.pop_front();
            let chunk = chunk.ok_or_else(|| unreachable(peer, "the response is empty"))?;
            (chunks, is_missing) = (chunks + 1, chunk.is_missing);
            if is_missing {
                return Err(io::ErrorKind::NotFound.into());
            }
            Ok(chunk.data)
        });
        if is_missing {
            return Ok(None);
        }
        Ok(Some(stored?.0))
    }
}

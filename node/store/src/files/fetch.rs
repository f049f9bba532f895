//! Fetches files and whole bundles from other members.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    sync::{Condvar, Mutex, MutexGuard, PoisonError},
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

/// What earlier fetches have achieved, so that a scan of the state need not repeat them.
#[derive(Default)]
pub(super) struct Fetched {
    /// The number of lost files at that time. Any further loss invalidates the other fields.
    losses: u64,
    /// The referenced bundles that this member durably has, apart from their temporary files.
    complete: BTreeSet<FileId>,
    /// The running bundles whose temporary files this member has, or has searched for in vain.
    searched: BTreeSet<FileId>,
}

/// The bundles that a source has only in part.
#[derive(Default)]
pub(super) struct Incomplete {
    /// The bundles that lack their listing, or a file that is not temporary.
    pub(super) permanent: BTreeSet<FileId>,
    /// The bundles that lack a wanted temporary file.
    pub(super) temporary: BTreeSet<FileId>,
}

impl FileStore {
    /// Durably stores every bundle that the state refers to, and the temporary files of the running
    /// bundles. Returns the bundles with a file that no reachable member has. Reads no file if the
    /// references have not changed.
    ///
    /// A missing temporary file is not reported, and is searched for only once. No backup holds such
    /// a file, and a stack that is being deleted counts as running long after its files are gone.
    pub(crate) fn fetch_referenced(&self) -> io::Result<BTreeSet<FileId>> {
        let losses = *self.local().losses().borrow();
        let referenced = self.inner.cluster.references(None);
        let running = &self.inner.cluster.running() & &referenced;
        let unsearched = {
            // Only a referenced bundle is safe from collection without being used, and only a
            // running bundle keeps its temporary files.
            let mut fetched = self.fetched();
            fetched.complete.retain(|id| referenced.contains(id));
            fetched.searched.retain(|id| running.contains(id));
            &running - &fetched.searched
        };
        let incomplete = self.obtain_bundles(&referenced, &unsearched, &Source::any())?;
        *lock(&self.inner.fetched) = Fetched {
            losses,
            complete: &referenced - &incomplete.permanent,
            searched: &running - &incomplete.permanent,
        };
        Ok(incomplete.permanent)
    }

    /// Durably stores the temporary files of the running bundles, even if an earlier search has
    /// failed. Returns the size of each file that this member then has.
    pub(super) fn fetch_temporary(&self) -> io::Result<BTreeMap<FileId, u64>> {
        let running = self.inner.cluster.running();
        self.obtain_bundles(&running, &running, &Source::any())?;
        let mut files = BTreeMap::new();
        for id in running {
            files.extend(self.local().bundle(id)?.unwrap_or_default().temporary);
        }
        files.retain(|id, _| self.contains(*id));
        Ok(files)
    }

    /// Durably stores the bundles that another member sends. Returns how many remain incomplete.
    pub(super) fn receive(&self, bundles: &BTreeSet<FileId>, source: &Source) -> io::Result<usize> {
        // A bundle that the state does not refer to yet is being committed, and is about to run.
        let cluster = &self.inner.cluster;
        let finished = &cluster.references(None) - &cluster.running();
        let incomplete = self.obtain_bundles(bundles, &(bundles - &finished), source)?;
        Ok(incomplete.permanent.union(&incomplete.temporary).count())
    }

    fn fetched(&self) -> MutexGuard<'_, Fetched> {
        let losses = *self.local().losses().borrow();
        let mut fetched = lock(&self.inner.fetched);
        if fetched.losses != losses {
            *fetched = Fetched {
                losses,
                ..Fetched::default()
            };
        }
        fetched
    }

    /// Durably stores `bundles` with their files, and with the temporary files of those that are in
    /// `with_temporary`.
    fn obtain_bundles(
        &self,
        bundles: &BTreeSet<FileId>,
        with_temporary: &BTreeSet<FileId>,
        source: &Source,
    ) -> io::Result<Incomplete> {
        let skipped = &self.fetched().complete - with_temporary;
        let pending = Vec::from_iter(bundles.difference(&skipped).copied());
        let mut incomplete = Incomplete::default();
        for batch in pending.chunks(BATCH_BUNDLES) {
            self.obtain(batch, source)?;
            let mut ids = self.local().parts(batch)?;
            self.obtain(&Vec::from_iter(ids.iter().copied()), source)?;
            let mut listings = Vec::new();
            for id in batch {
                let Some(mut bundle) = self.local().bundle(*id)? else {
                    incomplete.permanent.insert(*id);
                    continue;
                };
                if !with_temporary.contains(id) {
                    bundle.temporary.clear();
                }
                ids.extend(bundle.files.keys().chain(bundle.temporary.keys()));
                ids.insert(*id);
                listings.push((*id, bundle.files, bundle.temporary));
            }
            let mut ids = Vec::from_iter(ids);
            let missing = BTreeSet::from_iter(self.obtain(&ids, source)?);
            ids.retain(|id| !missing.contains(id));
            self.local().sync(&ids)?;
            for (id, files, temporary) in listings {
                if files.keys().any(|file| missing.contains(file)) {
                    incomplete.permanent.insert(id);
                }
                if temporary.keys().any(|file| missing.contains(file)) {
                    incomplete.temporary.insert(id);
                }
            }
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

//! Copies bundles to a quorum of voters: at a commit, and before the voters change.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    time::Duration,
};

use anneal_proto::peer::v1::ReplicateRequest;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Bundle, FileId, FileStore, Peer, Voters,
    peers::{encode, unreachable},
};

/// How long a failed call is repeated, which covers the restart of a member. Equals the time for
/// which a proposal waits for a quorum.
const RETRY_PERIOD: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 8 });
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Time that a responsive voter gets for a commit, in addition to the time for the bundle's size.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(60);
/// The slowest transfer that a commit waits for.
const MIN_BYTES_PER_SECOND: u64 = 1 << 20;
/// The data of a carrier, which keeps its id apart from the ids of referenced bundles.
const CARRIER_DATA: &[u8] = b"temporary files";

/// Bundles to be copied from this member.
struct Transfer {
    bundles: Vec<FileId>,
    /// Whether a voter may lack the files that this member lacks.
    allows_incomplete: bool,
    /// Timeout of each call.
    limit: Duration,
}

impl FileStore {
    /// Stores a bundle that lists the `temporary` files as ordinary ones, unless there are none.
    ///
    /// A member skips the temporary files of a bundle that it has fetched before if its state, which
    /// may lag, says that the run has ended. The state never refers to a carrier, so every receiver
    /// stores all of its files, and later collects its listing.
    pub(super) fn carrier(&self, temporary: BTreeMap<FileId, u64>) -> io::Result<Option<FileId>> {
        if temporary.is_empty() {
            return Ok(None);
        }
        let carrier = Bundle {
            files: temporary,
            data: CARRIER_DATA.to_vec(),
            ..Bundle::default()
        };
        let (id, _) = carrier.write(|mut content| Ok(self.put(&mut content)?.0))?;
        Ok(Some(id))
    }

    /// Returns a future that copies `bundles`, whose files have a size of `bytes`, until a quorum of
    /// the current voters has them. The future counts this member, whose caller must sync the files.
    pub(super) fn copy_to_quorum(
        &self,
        bundles: Vec<FileId>,
        bytes: u64,
    ) -> impl Future<Output = io::Result<()>> + use<> {
        let transfer = Transfer {
            bundles,
            allows_incomplete: false,
            limit: COMMIT_TIMEOUT + Duration::from_secs(bytes / MIN_BYTES_PER_SECOND),
        };
        let store = self.clone();
        async move { store.spread(&transfer, None).await }
    }

    /// Waits up to `limit` until a quorum of `voters` has every bundle that the state refers to,
    /// with the temporary files of open reviews and unfinished applies. After a timeout, the members
    /// continue to fetch the files in the background.
    ///
    /// A file that no reachable member has is skipped. The members raise an alarm for that file,
    /// and refusing the change would leave no way to replace the member that lost it.
    pub(crate) async fn prepare_voters(&self, voters: Voters, limit: Duration) -> io::Result<()> {
        let mut transfer = Transfer {
            bundles: Vec::from_iter(self.inner.cluster.references(None)),
            allows_incomplete: true,
            limit,
        };
        if transfer.bundles.is_empty() {
            return Ok(());
        }
        let store = self.clone();
        let prepared = timeout(limit, async {
            let carrier = tokio::task::spawn_blocking(move || {
                store.fetch_referenced()?;
                store.carrier(store.fetch_temporary()?)
            });
            transfer.bundles.extend(carrier.await??);
            self.spread(&transfer, Some(voters)).await
        });
        let late = || io::Error::new(io::ErrorKind::TimedOut, "the files are still being copied");
        prepared.await.unwrap_or_else(|_| Err(late()))
    }

    /// Asks all voters at once, and returns as soon as a quorum has the bundles. If `voters` is
    /// `None`, follows the membership as it changes.
    async fn spread(&self, transfer: &Transfer, voters: Option<Voters>) -> io::Result<()> {
        let cluster = &self.inner.cluster;
        let mut holders = BTreeSet::from([self.inner.peers.own().member_id]);
        let mut asked = holders.clone();
        let (mut calls, mut failures) = (FuturesUnordered::new(), Vec::new());
        loop {
            let voters = voters.clone().unwrap_or_else(|| cluster.voters());
            if voters.has_quorum(&holders) {
                return Ok(());
            }
            for peer in cluster.members() {
                if voters.contains(peer.id) && asked.insert(peer.id) {
                    calls.push(async move { (peer.id, self.copy_to_peer(&peer, transfer).await) });
                }
            }
            match calls.next().await {
                Some((member, Ok(()))) => holders.extend([member]),
                Some((_, Err(error))) => failures.push(error),
                None => return Err(no_quorum(&failures)),
            }
        }
    }

    async fn copy_to_peer(&self, peer: &Peer, transfer: &Transfer) -> io::Result<()> {
        let (peers, members) = (&self.inner.peers, self.inner.cluster.members());
        let source_id = peers.own().member_id;
        let source = members.into_iter().find(|member| member.id == source_id);
        let source = source.ok_or_else(|| unreachable(peer, "this member has been removed"))?;
        let request = ReplicateRequest {
            bundles: encode(&transfer.bundles),
            source_id,
            source_address: source.address,
        };
        let deadline = Instant::now() + RETRY_PERIOD;
        loop {
            let error = match peers.replicate(peer, request.clone(), transfer.limit).await {
                Ok(incomplete) if incomplete == 0 || transfer.allows_incomplete => return Ok(()),
                Ok(_) => unreachable(peer, "a file was damaged on the sender; try again"),
                Err(error) => error,
            };
            if error.kind() == io::ErrorKind::StorageFull || Instant::now() >= deadline {
                return Err(error);
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

fn no_quorum(failures: &[io::Error]) -> io::Error {
    let mut kinds = failures.iter().map(io::Error::kind);
    let kind = kinds.find(|kind| *kind == io::ErrorKind::StorageFull);
    let causes: Vec<String> = failures.iter().map(ToString::to_string).collect();
    let text = format!(
        "cannot store the files on a quorum of the voters ({})",
        causes.join("; ")
    );
    io::Error::new(kind.unwrap_or(io::ErrorKind::HostUnreachable), text)
}

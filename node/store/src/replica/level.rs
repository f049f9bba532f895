//! Tracks the cluster's feature level and lets the leader raise it.
//!
//! Replicas only apply entries identically if they all implement the rules of the current level.
//! The level is therefore raised only to a level that every member supports. Members that are down
//! count too, since they may come back with any release.
//!
//! The raise to [`OLDEST_LIVE`] is the exception. It needs only a quorum, because the cluster serves
//! nothing until then, and refuses every release that lacks that level.

use std::{
    fmt, io,
    time::{Duration, Instant},
};

use anneal_proto::peer::v1::MemberAlarm;
use anneal_statemachine::{
    command::{CommandKind, Settings},
    id::RequestId,
    level::{NEWEST, OLDEST_LIVE},
    outcome::Outcome,
};

use super::{Leadership, LeadershipView, ProposeError, Replica, StartError, leadership};
use crate::{codec, network::ClusterLevel, types::Entry};

/// The `[maximum, minimum]` polling interval for automatic upgrades.
///
/// While an upgrade is possible, the leader regularly asks each member which feature level it
/// supports. The interval is a tenth of the upgrade delay, clamped to these limits.
const POLL_INTERVAL_LIMITS: [Duration; 2] = [Duration::from_secs(10), Duration::from_millis(200)];

/// The release and alarms reported by a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRelease {
    pub id: u64,
    /// The member's address, as `HOST:PORT`.
    pub address: String,
    /// The reported release, or `None` if the member is unreachable.
    pub release: Option<Release>,
    /// Alarms currently raised on the member.
    pub alarms: Vec<MemberAlarm>,
}

/// Version and highest supported feature level of a release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    pub version: String,
    /// Highest feature level that the release supports.
    pub newest_level: u32,
}

impl MemberRelease {
    fn newest_level(&self) -> Option<u32> {
        self.release.as_ref().map(|release| release.newest_level)
    }
}

impl fmt::Display for MemberRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {}", self.id)?;
        if !self.address.is_empty() {
            write!(f, " at {}", self.address)?;
        }
        match &self.release {
            None => write!(f, " is unreachable"),
            Some(release) => {
                let level = release.newest_level;
                write!(
                    f,
                    " runs a release that only supports feature level {level}"
                )
            }
        }
    }
}

/// Returns the members that block an upgrade from the feature level `present`. The target of the
/// upgrade is the highest level supported by any member.
pub fn blocking_members(members: &[MemberRelease], present: u32) -> Vec<&MemberRelease> {
    let known = members.iter().filter_map(MemberRelease::newest_level);
    let newest = known.max().unwrap_or(0);
    let behind = |member: &&MemberRelease| member.newest_level().is_none_or(|level| level < newest);
    if newest > present {
        members.iter().filter(behind).collect()
    } else {
        Vec::new()
    }
}

/// Returns the level that the cluster can move to from `present`, which is the highest level that
/// all members support.
///
/// Returns `present` if no member supports a higher level. If some members do but others block the
/// upgrade, returns an error that lists the blocking members.
fn next_level(members: &[MemberRelease], present: u32) -> Result<u32, RaiseError> {
    let known: Option<Vec<u32>> = members.iter().map(MemberRelease::newest_level).collect();
    let lowest = known.into_iter().flatten().min();
    if let Some(level) = lowest.filter(|level| *level > present) {
        return Ok(level);
    }
    let holding_back = blocking_members(members, present);
    if holding_back.is_empty() {
        return Ok(present);
    }
    Err(RaiseError::HeldBack {
        present,
        holding_back: holding_back.into_iter().cloned().collect(),
    })
}

/// Error returned when the feature level cannot be raised.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RaiseError {
    /// Some members run an older release or are unreachable.
    #[error("the cluster stays at feature level {present}: {}", join_members(.holding_back))]
    HeldBack {
        /// Current feature level of the cluster.
        present: u32,
        /// The members that block the upgrade.
        holding_back: Vec<MemberRelease>,
    },
    /// The proposal failed, or its outcome is unknown.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The new level could not be recorded in the data directory.
    #[error("failed to record the feature level in the data directory: {0}")]
    Storage(String),
}

fn join_members(members: &[MemberRelease]) -> String {
    let members: Vec<String> = members.iter().map(ToString::to_string).collect();
    members.join("; ")
}

/// Pause after a failed raise to [`OLDEST_LIVE`].
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl Replica {
    /// Returns the cluster's feature level as of the last applied entry.
    pub fn level(&self) -> &ClusterLevel {
        self.inner.shared.level()
    }

    /// Queries every member for its release and alarms.
    pub async fn releases(&self) -> Vec<MemberRelease> {
        let membership = self.membership();
        let requests = membership.nodes().map(async |(id, node)| {
            let address = self.roster().address_of(*id, node);
            let mut progress = self.progress_of(*id, &address).await;
            let alarms = progress.as_mut().map(|it| std::mem::take(&mut it.alarms));
            MemberRelease {
                alarms: alarms.unwrap_or_default(),
                id: *id,
                address: node.address.clone(),
                release: progress.map(|progress| Release {
                    version: progress.release,
                    newest_level: progress.newest_level,
                }),
            }
        });
        futures_util::future::join_all(requests).await
    }

    /// Returns the highest feature level that all members currently support.
    pub async fn next_level(&self) -> Result<u32, RaiseError> {
        next_level(&self.releases().await, self.level().get())
    }

    /// Raises the cluster to the highest feature level that all members support, and returns the
    /// resulting level. Must be called on the leader.
    pub async fn raise_level(&self) -> Result<u32, RaiseError> {
        // Hold the membership lock so that no member joins between the check and the proposal.
        let _guard = self.inner.membership.lock().await;
        let level = self.next_level().await?;
        if level > self.level().get() {
            self.propose_level(&self.leading().await?, level).await?;
        }
        Ok(level)
    }

    /// Raises the data directory's format version if any of `entries` raises the cluster's feature
    /// level. This locks out older releases, which would apply the later entries with outdated
    /// rules.
    ///
    /// Must be called before the entries are appended to the log.
    pub(crate) fn prepare_for_levels(&self, entries: &[Entry]) -> io::Result<()> {
        let levels = entries.iter().filter_map(codec::level_raised_by);
        // Ignore feature levels that are too new for this release. The member stops with a clear
        // error later, when it applies the entry that sets such a level.
        match levels.filter(|level| *level <= NEWEST).max() {
            Some(level) => self.inner.shared.format_marker().raise(level),
            None => Ok(()),
        }
    }

    async fn propose_level(&self, leadership: &Leadership, level: u32) -> Result<(), RaiseError> {
        // An older release must not open a log that uses the new feature level. Lock such releases
        // out by raising the data directory's format version before proposing the level. Followers
        // do the same in `prepare_for_levels`.
        let marked = self.inner.shared.format_marker().raise(level);
        marked.map_err(|error| RaiseError::Storage(error.to_string()))?;
        let raise = CommandKind::FeatureLevel { level };
        self.unless_quorum_lost(self.propose_as(leadership, raise))
            .await?;
        anneal_telemetry::info!(level, "raised the cluster's feature level");
        Ok(())
    }

    /// Stores the settings of a new cluster in its log, so that replaying the log needs no other
    /// input.
    pub(super) async fn propose_initial_settings(
        &self,
        settings: Settings,
    ) -> Result<(), StartError> {
        let failed = |error: String| StartError::Raft(error);
        let mut view = self.leadership();
        let leading = view.wait_for(|view| matches!(view, LeadershipView::Leading(_)));
        if leading.await.is_err() {
            let reason = self.stopped().await;
            return Err(failed(
                reason.unwrap_or_else(|| "the replica was shut down".into()),
            ));
        }
        let request = RequestId(uuid::Uuid::now_v7().into_bytes());
        let settings = CommandKind::ClusterSettings { request, settings };
        let outcome = self.propose(settings).await;
        let outcome = outcome.map_err(|error| failed(error.to_string()))?;
        if outcome != Outcome::Accepted {
            anneal_telemetry::warn!(
                said = ?outcome,
                "failed to store the new cluster's settings; using the built-in defaults"
            );
        }
        Ok(())
    }

    /// Waits until the cluster reaches the highest feature level that this release supports, or
    /// until the timeout expires.
    pub async fn wait_for_newest_level(&self, max_wait: Duration) {
        let raised = self.level().until_at_least(NEWEST);
        let _ = tokio::time::timeout(max_wait, raised).await;
    }

    /// Returns the delay before the feature level is raised automatically. The delay starts once
    /// all members support a higher level. `None` disables automatic upgrades.
    fn upgrade_delay(&self, after: Option<Duration>) -> Option<Duration> {
        let membership = self.membership();
        let mut nodes = membership.nodes();
        let is_embedded = nodes
            .next()
            .is_some_and(|(_, node)| node.address.is_empty());
        // The delay gives the operator time to downgrade to an older release. Skip the delay if the
        // data directory's format version is already too new for older releases, or if the only
        // member is embedded (has no listen address).
        let format_raised = self.inner.shared.format_marker().level() > self.level().get();
        if format_raised || (is_embedded && nodes.next().is_none()) {
            Some(Duration::ZERO)
        } else {
            after
        }
    }
}

/// Raises a cluster that is below [`OLDEST_LIVE`] as soon as this member leads it. Returns once this
/// member has applied that level, whichever leader has proposed it.
pub(super) async fn raise_until_live(replica: &Replica) {
    let shared = &replica.inner.shared;
    let raise = async {
        while let Some(leadership) =
            leadership::until_elected(replica.raft(), shared, replica.roster()).await
            && !replica.level().is_live()
        {
            // The directory of a new cluster has the newest format from the start, so that cluster
            // skips the levels in between.
            let level = shared.format_marker().level().max(OLDEST_LIVE);
            if let Err(error) = replica.propose_level(&leadership, level).await {
                anneal_telemetry::warn!(%error, "failed to raise the feature level");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    };
    tokio::select! {
        () = raise => {}
        () = replica.level().until_live() => {}
    }
}

/// Raises the feature level while this member is the leader, once every member has supported a
/// higher level for the duration `after`.
pub(super) async fn run(replica: Replica, after: Option<Duration>) {
    let mut view = replica.leadership();
    loop {
        let leading = view.wait_for(|view| matches!(view, LeadershipView::Leading(_)));
        let Ok(leadership) = leading.await.map(|view| view.clone()) else {
            return;
        };
        // Restart the timer whenever this member becomes leader, since other members may have
        // changed their release in the meantime.
        let mut supported_since = None;
        while *view.borrow() == leadership {
            let delay = replica.upgrade_delay(after);
            if let Some(delay) = delay {
                raise_if_due(&replica, delay, &mut supported_since).await;
            }
            let [max_interval, min_interval] = POLL_INTERVAL_LIMITS;
            let pause = delay.map_or(max_interval, |delay| {
                (delay / 10).clamp(min_interval, max_interval)
            });
            tokio::time::sleep(pause).await;
        }
    }
}

async fn raise_if_due(replica: &Replica, delay: Duration, supported_since: &mut Option<Instant>) {
    let present = replica.level().get();
    let can_be_raised =
        present < NEWEST && replica.next_level().await.is_ok_and(|next| next > present);
    if !can_be_raised {
        *supported_since = None;
        return;
    }
    let supported_since = supported_since.get_or_insert_with(Instant::now);
    if supported_since.elapsed() >= delay
        && let Err(error) = replica.raise_level().await
    {
        anneal_telemetry::warn!(%error, "failed to raise the feature level");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a member for each item of `levels`, with IDs starting at 1. An item is the highest
    /// feature level that the member supports, or `None` if the member is unreachable.
    fn members(levels: &[Option<u32>]) -> Vec<MemberRelease> {
        let members = (1..).zip(levels).map(|(id, level)| MemberRelease {
            alarms: Vec::new(),
            id,
            address: format!("host-{id}:7400"),
            release: level.map(|newest_level| Release {
                version: String::new(),
                newest_level,
            }),
        });
        members.collect()
    }

    #[test]
    fn next_level_is_highest_supported_by_all_members() {
        let next = |levels: &[Option<u32>], present| next_level(&members(levels), present);
        assert_eq!(next(&[Some(1), Some(1)], 0), Ok(1));
        assert_eq!(next(&[Some(1), Some(3), Some(2)], 0), Ok(1));
        assert_eq!(next(&[Some(1), Some(1)], 1), Ok(1));
        // The cluster is at level 1, and the reachable member supports nothing higher. The
        // unreachable member (`None`) is not an error, because it blocks no upgrade.
        assert_eq!(next(&[Some(1), None], 1), Ok(1));
        assert!(next(&[Some(1), None], 0).is_err());
    }

    #[test]
    fn error_lists_blocking_members_with_reasons() {
        let members = members(&[Some(1), Some(0), None]);
        assert_eq!(
            next_level(&members, 0).unwrap_err().to_string(),
            "the cluster stays at feature level 0: member 2 at host-2:7400 runs a release \
             that only supports feature level 0; member 3 at host-3:7400 is unreachable"
        );
    }
}

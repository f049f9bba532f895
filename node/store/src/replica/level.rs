//! The cluster's feature level: who knows which, and how the leader raises it.
//!
//! Everybody does the same with an entry only if everybody knows the rules of the level that the cluster has. So it is
//! raised to what all members know, those that are down included: nobody can tell as what they will come back. What a
//! level changes is told by `statemachine/src/level.rs`.

use std::{
    fmt, io,
    time::{Duration, Instant},
};

use anneal_proto::peer::v1::MemberAlarm;
use anneal_statemachine::{
    command::{CommandKind, Settings},
    id::RequestId,
    level::NEWEST,
    outcome::Outcome,
};

use super::{LeadershipView, ProposeError, Replica, StartError};
use crate::{codec, network::ClusterLevel, types::Entry};

/// All members are asked this often while there may be a level to be raised to, or ten times within the time for which
/// they have to have known it, if that is more often; but not more often than this.
const ASK_EVERY: [Duration; 2] = [Duration::from_secs(10), Duration::from_millis(200)];

/// What a member runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRelease {
    /// The member.
    pub id: u64,
    /// HOST:PORT.
    pub address: String,
    /// What it says of itself; `None`: it does not answer.
    pub release: Option<Release>,
    /// What it has noticed, and somebody should see to.
    pub alarms: Vec<MemberAlarm>,
}

/// A release, as far as the cluster's level goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    /// Its version; empty: the first one, which does not say.
    pub version: String,
    /// The newest level that it knows.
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
            None => write!(f, " does not answer"),
            Some(release) => {
                let level = release.newest_level;
                write!(f, " runs a release that knows only level {level}")
            }
        }
    }
}

/// The members because of which a cluster does not have the newest level that one of them knows.
pub fn holding_back(members: &[MemberRelease], present: u32) -> Vec<&MemberRelease> {
    let known = members.iter().filter_map(MemberRelease::newest_level);
    let newest = known.max().unwrap_or(0);
    let behind = |member: &&MemberRelease| member.newest_level().is_none_or(|level| level < newest);
    match newest > present {
        true => members.iter().filter(behind).collect(),
        false => Vec::new(),
    }
}

/// The newest level that all members know, if it is newer than the present one; else the present one, if no member knows a
/// newer one.
fn next_level(members: &[MemberRelease], present: u32) -> Result<u32, RaiseError> {
    let known: Option<Vec<u32>> = members.iter().map(MemberRelease::newest_level).collect();
    let lowest = known.into_iter().flatten().min();
    if let Some(level) = lowest.filter(|level| *level > present) {
        return Ok(level);
    }
    let holding_back = holding_back(members, present);
    if holding_back.is_empty() {
        return Ok(present);
    }
    Err(RaiseError::HeldBack {
        present,
        holding_back: holding_back.into_iter().cloned().collect(),
    })
}

/// Why the level was not raised.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RaiseError {
    /// Members are too old, or can't be asked.
    #[error("the cluster stays at feature level {present}: {}", listed(.holding_back))]
    HeldBack {
        /// The level that it has.
        present: u32,
        /// Who they are.
        holding_back: Vec<MemberRelease>,
    },
    /// It was not proposed, or nobody knows what became of it.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The data directory could not be marked.
    #[error("the data directory can't be marked: {0}")]
    Storage(String),
}

fn listed(members: &[MemberRelease]) -> String {
    let members: Vec<String> = members.iter().map(ToString::to_string).collect();
    members.join("; ")
}

/// Between two looks at whether the level is raised.
const LOOK_EVERY: Duration = Duration::from_millis(5);

impl Replica {
    /// The cluster's feature level.
    pub fn level(&self) -> &ClusterLevel {
        self.inner.shared.level()
    }

    /// What each member runs, asked now.
    pub async fn releases(&self) -> Vec<MemberRelease> {
        let membership = self.membership();
        let asked = membership.nodes().map(async |(id, node)| {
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
        futures_util::future::join_all(asked).await
    }

    /// The level that the cluster can have now: the newest that all members know.
    pub async fn next_level(&self) -> Result<u32, RaiseError> {
        next_level(&self.releases().await, self.level().get())
    }

    /// Raises the cluster to the newest level that all members know, and tells which it has then. Only the leader can.
    pub async fn raise_level(&self) -> Result<u32, RaiseError> {
        // Nobody is let in between the question and the entry.
        let _one = self.inner.membership.lock().await;
        let level = self.next_level().await?;
        if level > self.level().get() {
            self.propose_level(level).await?;
        }
        Ok(level)
    }

    /// Makes sure that no older release finds these entries in the log of this directory, to which they are about to be
    /// added: it would apply what follows them by its own rules.
    pub(crate) fn expect_levels(&self, entries: &[Entry]) -> io::Result<()> {
        let levels = entries.iter().filter_map(codec::level_raised_by);
        // One that is unknown ends this member when it applies it, and says why.
        match levels.filter(|level| *level <= NEWEST).max() {
            Some(level) => self.inner.shared.mark().raise(level),
            None => Ok(()),
        }
    }

    async fn propose_level(&self, level: u32) -> Result<(), RaiseError> {
        // As for those that come from another leader.
        let marked = self.inner.shared.mark().raise(level);
        marked.map_err(|error| RaiseError::Storage(error.to_string()))?;
        self.propose(CommandKind::FeatureLevel { level }).await?;
        anneal_telemetry::info!(level, "the cluster has a new feature level");
        Ok(())
    }

    /// The first entries of a cluster that this member has just founded: what its log means follows from itself alone, and
    /// there is no older release to go back to.
    pub(super) async fn begin_log(&self, settings: Settings) -> Result<(), StartError> {
        let failed = |error: String| StartError::Raft(error);
        let mut view = self.leadership();
        let leading = view.wait_for(|view| matches!(view, LeadershipView::Leading(_)));
        if leading.await.is_err() {
            let why = self.stopped().await;
            return Err(failed(why.unwrap_or_else(|| "it was stopped".into())));
        }
        let request = RequestId(uuid::Uuid::now_v7().into_bytes());
        let settings = CommandKind::ClusterSettings { request, settings };
        let said = self.propose(settings).await;
        let said = said.map_err(|error| failed(error.to_string()))?;
        if said != Outcome::Taken {
            anneal_telemetry::warn!(?said, "the cluster has the settings of the first release");
        }
        let raised = self.propose_level(NEWEST).await;
        raised.map_err(|error| failed(error.to_string()))
    }

    /// Waits until the cluster has the newest level that this release knows, or so long.
    pub async fn until_newest_level(&self, patience: Duration) {
        let raised = async {
            while self.level().get() < NEWEST {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        };
        let _ = tokio::time::timeout(patience, raised).await;
    }

    /// How long all members have to have known a newer level before the cluster gets it; `None`: for ever.
    fn patience(&self, after: Option<Duration>) -> Option<Duration> {
        let membership = self.membership();
        let mut nodes = membership.nodes();
        let is_embedded = nodes
            .next()
            .is_some_and(|(_, node)| node.address.is_empty());
        // No older release would open the directory, or nobody else is there to go back with. Encryption keeps older releases
        // out of this directory alone.
        let is_encrypted = self.checkpoints().seals().is_on();
        let has_begun = !is_encrypted && self.inner.shared.mark().level() > self.level().get();
        match has_begun || (is_embedded && nodes.next().is_none()) {
            true => Some(Duration::ZERO),
            false => after,
        }
    }
}

/// While this member leads: raises the level once every member has known a newer one for this long.
pub(super) async fn run(replica: Replica, after: Option<Duration>) {
    let mut view = replica.leadership();
    loop {
        let leading = view.wait_for(|view| matches!(view, LeadershipView::Leading(_)));
        let Ok(leadership) = leading.await.map(|view| view.clone()) else {
            return;
        };
        // Another leadership counts anew: it has not seen who came and went before.
        let mut known_since = None;
        while *view.borrow() == leadership {
            let patience = replica.patience(after);
            if let Some(patience) = patience {
                raise_in_time(&replica, patience, &mut known_since).await;
            }
            let [seldom, often] = ASK_EVERY;
            let pause = patience.map_or(seldom, |patience| (patience / 10).clamp(often, seldom));
            tokio::time::sleep(pause).await;
        }
    }
}

async fn raise_in_time(replica: &Replica, patience: Duration, known_since: &mut Option<Instant>) {
    let present = replica.level().get();
    let can_be_raised =
        present < NEWEST && replica.next_level().await.is_ok_and(|next| next > present);
    if !can_be_raised {
        *known_since = None;
        return;
    }
    let known_since = known_since.get_or_insert_with(Instant::now);
    if known_since.elapsed() >= patience
        && let Err(error) = replica.raise_level().await
    {
        anneal_telemetry::warn!(%error, "the feature level is not raised yet");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members from 1 on that know these levels; `None`: one does not answer.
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
    fn a_cluster_gets_what_all_members_know() {
        let next = |levels: &[Option<u32>], present| next_level(&members(levels), present);
        assert_eq!(next(&[Some(1), Some(1)], 0), Ok(1));
        assert_eq!(next(&[Some(1), Some(3), Some(2)], 0), Ok(1));
        assert_eq!(next(&[Some(1), Some(1)], 1), Ok(1));
        // One that is down holds nothing back that nobody else knows.
        assert_eq!(next(&[Some(1), None], 1), Ok(1));
        assert!(next(&[Some(1), None], 0).is_err());
    }

    #[test]
    fn who_holds_a_cluster_back_is_told_with_the_reason() {
        let members = members(&[Some(1), Some(0), None]);
        assert_eq!(
            next_level(&members, 0).unwrap_err().to_string(),
            "the cluster stays at feature level 0: member 2 at host-2:7400 runs a release that knows only level 0; \
             member 3 at host-3:7400 does not answer"
        );
    }
}

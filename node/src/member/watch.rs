//! Looks now and then at what gives alarm: the disk, the clock, certificates, and whether members agree.

use std::{
    collections::BTreeMap,
    io,
    path::Path,
    time::{Duration, Instant, SystemTime},
};

use anneal_provider::BootTime;
use anneal_runtime::lease::clock::Moment;
use anneal_statemachine::event::EventKind;
use anneal_store::{
    network::Tls,
    replica::{LeadershipView, MemberView},
};
use anneal_telemetry::{clock::now_ms, measures::MEASURES};
use futures_util::future::join_all;
use rustix::fs::statvfs;

use super::{Context, meet::is_of_another_cluster};

const LOOK_EVERY: Duration = Duration::from_secs(10);
/// Less than this is too little on any disk, and less than a tenth on a small one.
const LEAST_FREE: u64 = 10 << 30;
/// Time servers correct less than this without anybody noticing.
const CLOCK_JUMP: Duration = Duration::from_secs(5);
/// Enough to make another certificate, also over holidays.
const CERTIFICATE_ENDS: Duration = Duration::from_secs(14 * 24 * 60 * 60);
/// A member that is started anew is back before.
const SILENT_FOR: Duration = Duration::from_secs(60);
const DAY_SECONDS: u64 = 24 * 60 * 60;

/// Room on a disk, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Room {
    pub(crate) free: u64,
    pub(crate) total: u64,
}

impl Room {
    /// On the disk that has this directory.
    pub(crate) fn at(directory: &Path) -> io::Result<Self> {
        let disk = statvfs(directory)?;
        Ok(Self {
            free: disk.f_bavail * disk.f_frsize,
            total: disk.f_blocks * disk.f_frsize,
        })
    }

    fn is_low(self) -> bool {
        self.free < LEAST_FREE.min(self.total / 10)
    }
}

/// Looks for as long as the member runs.
pub(crate) async fn run(context: Context, tls: Option<Tls>) {
    let counted = tokio::spawn(count_events(context.clone()));
    let mut clocks = Clocks::now();
    let mut silent = BTreeMap::new();
    loop {
        tokio::select! {
            () = context.stop.cancelled() => break,
            () = tokio::time::sleep(LOOK_EVERY) => {}
        }
        look(&context, tls.as_ref(), &mut clocks);
        look_for_members(&context, &mut silent).await;
        compare_keys(&context).await;
    }
    counted.abort();
}

fn look(context: &Context, tls: Option<&Tls>, clocks: &mut Clocks) {
    let alarms = context.replica.alarms();
    let directory = &context.config.data_dir;
    if let Ok(room) = Room::at(directory) {
        let text = || {
            format!(
                "{} of {} are free for {}: on a full disk this member ends",
                gib(room.free),
                gib(room.total),
                directory.display()
            )
        };
        alarms.set("disk_low", room.is_low().then(text));
    }
    if let Some(jump) = clocks.jumped() {
        alarms.raise("clock_jumped", jump);
    }
    if let Some(tls) = tls {
        alarms.set("certificate_ends", ending(tls, SystemTime::now()));
    }
    let differing = context.replica.differing();
    let differing: Vec<String> = differing.keys().map(u64::to_string).collect();
    let text = || {
        format!(
            "the state of member {} was found to differ from the others': it has to be replaced",
            differing.join(", ")
        )
    };
    alarms.set("members_differ", (!differing.is_empty()).then(text));
}

/// The leader tells of members that have not answered for some time.
async fn look_for_members(context: &Context, silent: &mut BTreeMap<u64, Instant>) {
    let replica = &context.replica;
    if !matches!(*replica.leadership().borrow(), LeadershipView::Leading(_)) {
        silent.clear();
        replica.alarms().clear("member_silent");
        return;
    }
    let members = replica.members().await;
    let now = Instant::now();
    silent.retain(|id, _| members.iter().any(|it| it.id == *id && !it.reachable));
    for member in members.iter().filter(|member| !member.reachable) {
        silent.entry(member.id).or_insert(now);
    }
    let long = members.iter().filter(|member| {
        let since = silent.get(&member.id);
        since.is_some_and(|since| since.elapsed() >= SILENT_FOR)
    });
    let cluster_id = &replica.addressee().cluster_id;
    let told = long.map(async |MemberView { id, address, .. }| {
        match is_of_another_cluster(replica.channels(), address, cluster_id).await {
            true => format!(
                "member {id} is gone, and a member of another cluster answers at {address}: if it was started with an empty data directory by \
                 mistake, end it, and start it with --join"
            ),
            false => format!(
                "member {id} does not answer: start it again, or replace it if it is gone for good"
            ),
        }
    });
    let found = join_all(told).await;
    let found = (!found.is_empty()).then(|| found.join("; "));
    replica.alarms().set("member_silent", found);
}

/// Whoever follows tells if it encrypts otherwise than the leader. Nothing keeps it from that: while a key is changed they differ for a
/// time.
async fn compare_keys(context: &Context) {
    let replica = &context.replica;
    let leadership = replica.leadership().borrow().clone();
    if matches!(leadership, LeadershipView::Leading(_)) {
        replica.alarms().clear("encryption_differs");
        return;
    }
    // While nobody leads, or the leader does not answer, what was found last is all that is known.
    let Some(leader) = leadership.leader().cloned() else {
        return;
    };
    let Some(theirs) = replica.progress_of(leader.member_id, &leader.address).await else {
        return;
    };
    let own = context
        .encryption
        .data()
        .mark(&replica.addressee().cluster_id);
    // An earlier release says nothing of its key.
    let theirs = theirs.encryption.unwrap_or(own);
    let found = difference((replica.member_id(), own), (leader.member_id, theirs));
    replica.alarms().set("encryption_differs", found);
}

/// What is wrong with the keys of two members, by their ids, and what to do. 0: there is none. Which of them has the right one can't be
/// told here.
fn difference(one: (u64, u64), other: (u64, u64)) -> Option<String> {
    let told = match (one, other) {
        ((_, own), (_, theirs)) if own == theirs => return None,
        ((open, 0), (sealed, _)) | ((sealed, _), (open, 0)) => format!(
            "member {open} writes secrets to its disk in the open, and member {sealed} encrypts them"
        ),
        ((one, _), (other, _)) => format!(
            "members {one} and {other} encrypt what they write with different keys: whoever has one of these keys can't read the files and \
             backups of both"
        ),
    };
    Some(format!(
        "{told}. Give all members the same --encryption-key-file, and start them again if they had none. If the key is being changed now, \
         this passes once all have the new one"
    ))
}

fn ending(tls: &Tls, now: SystemTime) -> Option<String> {
    let soon = tls.ends().into_iter().filter_map(|(path, name, ends)| {
        let left = ends.duration_since(now).unwrap_or_default();
        let days = left.as_secs() / DAY_SECONDS;
        (left < CERTIFICATE_ENDS)
            .then(|| format!("{} ({name}) ends in {days} days", path.display()))
    });
    let soon: Vec<String> = soon.collect();
    (!soon.is_empty()).then(|| soon.join("; "))
}

fn gib(bytes: u64) -> String {
    format!("{:.1} GiB", bytes as f64 / (1_u64 << 30) as f64)
}

/// Two clocks that go alike, unless somebody sets the one that people read.
struct Clocks {
    wall: SystemTime,
    running: BootTime,
}

impl Clocks {
    fn now() -> Self {
        Self {
            wall: SystemTime::now(),
            running: BootTime::now(),
        }
    }

    /// By how much the wall clock was set since the last look, if it was.
    fn jumped(&mut self) -> Option<String> {
        let before = std::mem::replace(self, Self::now());
        let passed = Duration::from_millis(self.running.since_ms(before.running));
        jump(before.wall + passed, self.wall)
    }
}

fn jump(expected: SystemTime, found: SystemTime) -> Option<String> {
    let (by, way) = match found.duration_since(expected) {
        Ok(ahead) => (ahead, "forward"),
        Err(behind) => (behind.duration(), "back"),
    };
    (by >= CLOCK_JUMP).then(|| {
        let seconds = by.as_secs();
        format!(
            "the wall clock was set {way} by {seconds} s. Leases and timeouts don't go by it; tokens, certificates and times in \
             events do"
        )
    })
}

/// Counts events: all for the last hour's activity, and for metrics only while this member leads, so that each counts once in the
/// cluster. Whoever falls behind has missed some, and goes on.
async fn count_events(context: Context) {
    use tokio::sync::broadcast::error::RecvError;
    EventKind::ALL
        .iter()
        .for_each(|kind| MEASURES.begin(kind.word()));
    let mut changes = context.replica.changes();
    let leadership = context.replica.leadership();
    loop {
        match changes.recv().await {
            Ok(changes) => {
                let events = changes.events.iter().map(|it| (it.wall_ms, it.kind));
                context.replica.activity().count(events.clone(), now_ms());
                if matches!(*leadership.borrow(), LeadershipView::Leading(_)) {
                    events.for_each(|(_, kind)| MEASURES.told(kind.word()));
                }
            }
            Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_disk_is_low_sooner_than_a_large_one() {
        let room = |free: u64, total: u64| Room {
            free: free << 30,
            total: total << 30,
        };
        assert!(!room(3, 20).is_low());
        assert!(room(1, 20).is_low());
        assert!(!room(11, 4000).is_low());
        assert!(room(9, 4000).is_low());
    }

    #[test]
    fn a_clock_that_was_set_is_noticed_and_a_busy_machine_is_not() {
        let now = SystemTime::now();
        assert_eq!(jump(now, now + Duration::from_secs(2)), None);
        let back = jump(now, now - Duration::from_secs(3600)).unwrap();
        assert!(back.contains("back by 3600 s"), "{back}");
    }
}

//! Periodic health checks that raise alarms: disk space, clock jumps, certificate expiry,
//! unreachable members, disagreement between members, queued plans, and actions that need approval.

use std::{
    collections::BTreeMap,
    path::Path,
    time::{Duration, Instant, SystemTime},
};

use anneal_api::access::oidc::grants_unrestricted_operator;
use anneal_changes::queue::Statistics;
use anneal_memory::DiskSpace;
use anneal_provider::{BootTime, default_host_dir};
use anneal_runtime::lease::clock::BootTimeExt;
use anneal_statemachine::event::EventKind;
use anneal_store::{
    network::Tls,
    replica::{LeadershipView, MemberView},
};
use anneal_telemetry::{
    alarms::{APPROVAL_REQUIRED, LATE_DUPLICATE},
    clock::now_ms,
    metrics::METRICS,
};
use futures_util::future::join_all;

use super::{
    Context, evidence::raise_on_missing_evidence, held::describe_held, level_gate,
    roster_exchange::belongs_to_other_cluster,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Smallest clock jump that raises an alarm. Smaller corrections by a time server are routine.
const CLOCK_JUMP_THRESHOLD: Duration = Duration::from_secs(5);
/// Warning period before a certificate expires. Long enough to renew the certificate even over
/// holidays.
const CERTIFICATE_EXPIRY_WARNING: Duration = Duration::from_secs(14 * 24 * 60 * 60);
/// How long a member must be unreachable before an alarm is raised. Longer than a normal restart.
const UNREACHABLE_THRESHOLD: Duration = Duration::from_secs(60);
/// How long a plan must be queued before an alarm is raised. A burst of plans clears sooner.
const LONG_QUEUE_THRESHOLD: Duration = Duration::from_secs(120);
const DAY_SECONDS: u64 = 24 * 60 * 60;

const FULL_DATA_DISK: &str = "a leader whose disk is nearly full accepts only deletions, and a \
     member shuts down if its disk fills up";
const FULL_HOST_DISK: &str = "commands, processes and plugins cannot start if that disk fills up, so \
     free space or drain the member";
const KEY_RELOAD_FAILED: &str = "the encryption key could not be reloaded (see the member's log), so \
     the previous key stays in use and a restart may fail: correct the key file or the key command, \
     and send SIGHUP";

/// Runs the health checks until the member shuts down.
pub(crate) async fn run(context: Context, tls: Option<Tls>) {
    let event_counter = tokio::spawn(count_events(context.clone()));
    let mut has_warned_about_sign_on = false;
    let mut clocks = Clocks::now();
    let mut unreachable_since = BTreeMap::new();
    loop {
        tokio::select! {
            () = context.stop.cancelled() => break,
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
        }
        check_local_health(&context, tls.as_ref(), &mut clocks);
        check_members(&context, &mut unreachable_since).await;
        compare_keys(&context).await;
        check_held_actions(&context);
        check_late_duplicates(&context);
        let queued = describe_long_queue(context.plans.statistics());
        context.replica.alarms().set("plans_queued", queued);
        check_sign_on_rules(&context, &mut has_warned_about_sign_on);
    }
    event_counter.abort();
}

fn check_local_health(context: &Context, tls: Option<&Tls>, clocks: &mut Clocks) {
    let alarms = context.replica.alarms();
    let mut disks = vec![(context.config.data_dir.clone(), FULL_DATA_DISK)];
    if context.config.capacity > 0 {
        disks.push((default_host_dir(), FULL_HOST_DISK));
    }
    let low: Vec<String> = disks
        .iter()
        .filter_map(|(directory, effect)| describe_low_disk(directory, effect))
        .collect();
    alarms.set("disk_low", (!low.is_empty()).then(|| low.join("; ")));
    let problem = level_gate::problem(context.replica.level());
    alarms.set("level_too_low", problem);
    let has_failed = context.encryption.has_reload_failed();
    alarms.set(
        "key_reload_failed",
        has_failed.then(|| KEY_RELOAD_FAILED.to_owned()),
    );
    if let Some(jump) = clocks.detect_jump() {
        alarms.raise("clock_jumped", jump);
    }
    if let Some(tls) = tls {
        alarms.set(
            "certificate_ends",
            describe_expiring_certificates(tls, SystemTime::now()),
        );
    }
    let differing = context.replica.diverged_members();
    let differing: Vec<String> = differing.keys().map(u64::to_string).collect();
    let text = || {
        format!(
            "the state of member {} has diverged from the rest of the cluster: replace that \
             member",
            differing.join(", ")
        )
    };
    alarms.set("members_differ", (!differing.is_empty()).then(text));
}

fn describe_low_disk(directory: &Path, effect: &str) -> Option<String> {
    let space = DiskSpace::at(directory).ok()?;
    space.is_low().then(|| {
        let (free, total) = (size(space.free), size(space.total));
        format!(
            "only {free} of {total} is free for {}: {effect}",
            directory.display()
        )
    })
}

/// On the leader, raises an alarm for members that have been unreachable for some time.
async fn check_members(context: &Context, unreachable_since: &mut BTreeMap<u64, Instant>) {
    let replica = &context.replica;
    if !matches!(*replica.leadership().borrow(), LeadershipView::Leading(_)) {
        unreachable_since.clear();
        replica.alarms().clear("member_silent");
        return;
    }
    let members = replica.members().await;
    let now = Instant::now();
    unreachable_since.retain(|id, _| members.iter().any(|it| it.id == *id && !it.reachable));
    for member in members.iter().filter(|member| !member.reachable) {
        unreachable_since.entry(member.id).or_insert(now);
    }
    let overdue = members.iter().filter(|member| {
        let since = unreachable_since.get(&member.id);
        since.is_some_and(|since| since.elapsed() >= UNREACHABLE_THRESHOLD)
    });
    let cluster_id = &replica.addressee().cluster_id;
    let messages = overdue.map(async |MemberView { id, address, .. }| {
        if belongs_to_other_cluster(replica.channels(), address, cluster_id).await {
            format!(
                "member {id} is unreachable, and a member of another cluster is listening at \
                 {address}: if that server was started with an empty data directory by mistake, \
                 stop it and restart it with --join"
            )
        } else {
            format!(
                "member {id} is unreachable: restart it, or replace it if it is permanently lost"
            )
        }
    });
    let found = join_all(messages).await;
    let found = (!found.is_empty()).then(|| found.join("; "));
    replica.alarms().set("member_silent", found);
}

/// On the leader, raises an alarm while any action is held for approval.
fn check_held_actions(context: &Context) {
    let replica = &context.replica;
    let is_leader = matches!(*replica.leadership().borrow(), LeadershipView::Leading(_));
    let text = is_leader.then(|| replica.read(describe_held)).flatten();
    replica.alarms().set(APPROVAL_REQUIRED, text);
}

/// On the leader, raises an alarm while a late duplicate is not acknowledged.
fn check_late_duplicates(context: &Context) {
    let replica = &context.replica;
    let is_leader = matches!(*replica.leadership().borrow(), LeadershipView::Leading(_));
    let text = is_leader.then(|| replica.read(super::late_duplicates::describe_late_duplicates));
    replica.alarms().set(LATE_DUPLICATE, text.flatten());
}

fn describe_long_queue(plans: Statistics) -> Option<String> {
    (plans.longest_wait >= LONG_QUEUE_THRESHOLD).then(|| {
        format!(
            "a plan has been queued for {} s ({} queued, {} running): run `anneal cluster plans` \
             to see what the plans wait for, and cancel those that hang",
            plans.longest_wait.as_secs(),
            plans.queued,
            plans.running
        )
    })
}

/// Warns if a sign-on rule lets its users run commands in every namespace without a policy.
fn check_sign_on_rules(context: &Context, has_warned: &mut bool) {
    let Some(config) = context
        .config
        .oidc
        .as_ref()
        .filter(|_| context.replica.has_caught_up())
    else {
        return;
    };
    let is_unrestricted = context
        .replica
        .read(|state| grants_unrestricted_operator(config, state));
    if is_unrestricted && !*has_warned {
        tracing::warn!(
            "a sign-on rule grants the operator role in the whole cluster, so its users can run \
             commands as the OS user of the members, which is often root; grant \
             `operator/NAMESPACE`, or run `anneal namespace set --default --preset restricted`"
        );
    }
    *has_warned = is_unrestricted;
}

/// On a follower, raises an alarm if its encryption key differs from the leader's. A mismatch is
/// not an error, because keys differ temporarily during a rotation.
async fn compare_keys(context: &Context) {
    let replica = &context.replica;
    let leadership = replica.leadership().borrow().clone();
    if matches!(leadership, LeadershipView::Leading(_)) {
        replica.alarms().clear("encryption_differs");
        return;
    }
    // Leave the alarm unchanged while the leader is unknown or unreachable.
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
    let Some(theirs) = theirs.encryption else {
        return;
    };
    let found = describe_key_mismatch((replica.member_id(), own), (leader.member_id, theirs));
    replica.alarms().set("encryption_differs", found);
}

/// Returns a message that explains how two members' encryption keys differ and how to fix that, or
/// `None` if the keys match. Which key is correct is unknown.
///
/// Each argument is `(member id, key fingerprint)`. A fingerprint of 0 means that the member has no
/// key.
fn describe_key_mismatch(one: (u64, u64), other: (u64, u64)) -> Option<String> {
    let problem = match (one, other) {
        ((_, own), (_, theirs)) if own == theirs => return None,
        ((plaintext, 0), (encrypted, _)) | ((encrypted, _), (plaintext, 0)) => format!(
            "member {plaintext} stores secrets unencrypted, but member {encrypted} encrypts them"
        ),
        ((one, _), (other, _)) => format!(
            "members {one} and {other} use different encryption keys, so they cannot decrypt \
             each other's files and backups"
        ),
    };
    Some(format!(
        "{problem}. Use the same --encryption-key-file on all members, and restart any member \
         that was started without a key. During a key rotation, this alarm clears once all \
         members have the new key"
    ))
}

fn describe_expiring_certificates(tls: &Tls, now: SystemTime) -> Option<String> {
    let expiring = tls
        .expirations()
        .into_iter()
        .filter_map(|(path, name, ends)| {
            let remaining = ends.duration_since(now).unwrap_or_default();
            let days = remaining.as_secs() / DAY_SECONDS;
            (remaining < CERTIFICATE_EXPIRY_WARNING)
                .then(|| format!("{} ({name}) expires in {days} days", path.display()))
        });
    let expiring: Vec<String> = expiring.collect();
    (!expiring.is_empty()).then(|| expiring.join("; "))
}

fn size(bytes: u64) -> String {
    if bytes < 1 << 30 {
        format!("{} MiB", bytes >> 20)
    } else {
        format!("{:.1} GiB", bytes as f64 / f64::from(1_u32 << 30))
    }
}

/// Readings of the wall clock and the monotonic clock, which advance together unless the wall clock
/// is adjusted.
struct Clocks {
    wall: SystemTime,
    monotonic: BootTime,
}

impl Clocks {
    fn now() -> Self {
        Self {
            wall: SystemTime::now(),
            monotonic: BootTime::now(),
        }
    }

    /// Returns an alarm message if the wall clock has jumped since the previous call.
    fn detect_jump(&mut self) -> Option<String> {
        let before = std::mem::replace(self, Self::now());
        let passed = Duration::from_millis(self.monotonic.since_ms(before.monotonic));
        describe_jump(before.wall + passed, self.wall)
    }
}

fn describe_jump(expected: SystemTime, found: SystemTime) -> Option<String> {
    let (by, direction) = match found.duration_since(expected) {
        Ok(ahead) => (ahead, "forward"),
        Err(behind) => (behind.duration(), "back"),
    };
    (by >= CLOCK_JUMP_THRESHOLD).then(|| {
        let seconds = by.as_secs();
        format!(
            "the wall clock was set {direction} by {seconds} s. This affects tokens, \
             certificates and event timestamps, but not leases or timeouts"
        )
    })
}

/// Counts the events of applied log entries, for the last hour's activity summary and for the
/// Prometheus metrics.
///
/// Every member sees the same events, so only the leader updates the metrics, to avoid double
/// counting. If this task falls behind, the missed events are not counted.
async fn count_events(context: Context) {
    use tokio::sync::broadcast::error::RecvError;
    EventKind::ALL
        .iter()
        .for_each(|kind| METRICS.init_event_counter(kind.word()));
    let mut changes = context.replica.changes();
    let leadership = context.replica.leadership();
    loop {
        match changes.recv().await {
            Ok(changes) => {
                raise_on_missing_evidence(context.replica.alarms(), &changes.events);
                let events = changes.events.iter().map(|it| (it.wall_ms, it.kind));
                context.replica.activity().record(events.clone(), now_ms());
                if matches!(*leadership.borrow(), LeadershipView::Leading(_)) {
                    events.for_each(|(_, kind)| METRICS.record_event(kind.word()));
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
    fn long_wait_raises_the_alarm_but_a_burst_does_not() {
        let plans = |queued, longest_wait| Statistics {
            running: 2,
            queued,
            longest_wait,
        };
        assert_eq!(describe_long_queue(plans(200, CHECK_INTERVAL)), None);
        let text = describe_long_queue(plans(1, LONG_QUEUE_THRESHOLD)).unwrap();
        assert!(text.contains("120 s (1 queued, 2 running)"), "{text}");
    }

    #[test]
    fn clock_jump_is_reported_but_small_skew_is_not() {
        let now = SystemTime::now();
        assert_eq!(describe_jump(now, now + Duration::from_secs(2)), None);
        let back = describe_jump(now, now - Duration::from_secs(3600)).unwrap();
        assert!(back.contains("back by 3600 s"), "{back}");
    }
}

//! What is measured, in the text form of Prometheus (OpenMetrics): what has happened here, and how everything stands now.

use std::{collections::BTreeMap, fmt, path::Path, sync::atomic::AtomicU64};

use anneal_runtime::queue;
use anneal_statemachine::{
    StateMachine,
    row::LeaseState,
    view::{Counts, Status},
};
use anneal_store::backup;
use anneal_telemetry::measures::MEASURES;
use prometheus_client::{
    encoding::text,
    metrics::{counter::Counter, family::Family, gauge::Gauge, info::Info},
    registry::Registry,
};

use super::{Context, watch::Room};

/// How the answer is called.
pub(crate) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

const PREFIX: &str = "anneal";

const STATUSES: [Status; 5] = [
    Status::Converging,
    Status::Converged,
    Status::Failed,
    Status::Paused,
    Status::Deleting,
];
const LEASES: [LeaseState; 3] = [LeaseState::Live, LeaseState::Draining, LeaseState::Expired];

/// Stacks, resources and engines, as the state has them.
#[derive(Default)]
struct Held {
    stacks: BTreeMap<&'static str, i64>,
    resources: BTreeMap<&'static str, i64>,
    engines: BTreeMap<&'static str, i64>,
    in_flight: u64,
    capacity: u64,
    level: u64,
    paused: bool,
}

/// Everything, as text.
pub(crate) fn text(context: &Context) -> Result<String, fmt::Error> {
    let mut registry = Registry::with_prefix(PREFIX);
    MEASURES.register(&mut registry);
    standing(context, &mut registry);
    let mut common = Registry::default();
    process(&mut common);
    let mut out = String::new();
    text::encode_registry(&mut out, &registry)?;
    text::encode(&mut out, &common)?;
    Ok(out)
}

fn as_gauge(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

fn gauge(registry: &mut Registry, name: &str, help: &str, value: u64) {
    let gauge: Gauge = Gauge::default();
    gauge.set(as_gauge(value));
    registry.register(name, help, gauge);
}

fn seconds(registry: &mut Registry, name: &str, help: &str, value: f64) {
    let gauge: Gauge<f64, AtomicU64> = Gauge::default();
    gauge.set(value);
    registry.register(name, help, gauge);
}

/// One value for each word of a label.
fn by(
    registry: &mut Registry,
    (name, label): (&str, &'static str),
    help: &str,
    values: BTreeMap<&'static str, i64>,
) {
    let family = Family::<Vec<(String, String)>, Gauge>::default();
    for (word, value) in values {
        let labels = vec![(label.to_owned(), word.to_owned())];
        family.get_or_create(&labels).set(value);
    }
    registry.register(name, help, family);
}

fn standing(context: &Context, registry: &mut Registry) {
    let replica = &context.replica;
    let cluster = replica.cluster();
    let held = replica.read(held);
    registry.register(
        "build",
        "What this member runs",
        Info::new([("version", env!("CARGO_PKG_VERSION"))]),
    );
    let leads = cluster.leader == Some(replica.member_id());
    gauge(
        registry,
        "member_id",
        "The id of this member",
        replica.member_id(),
    );
    gauge(
        registry,
        "has_leader",
        "1 if this member knows a leader",
        replica.is_led().into(),
    );
    gauge(
        registry,
        "is_leader",
        "1 if this member leads",
        leads.into(),
    );
    gauge(
        registry,
        "term",
        "Raft's term, which rises with each election",
        cluster.term,
    );
    gauge(
        registry,
        "voters",
        "Members that vote",
        cluster.voters as u64,
    );
    gauge(
        registry,
        "learners",
        "Members that don't",
        cluster.learners as u64,
    );
    gauge(
        registry,
        "log_last_index",
        "The last entry in this member's log",
        cluster.last_log_index,
    );
    gauge(
        registry,
        "log_applied_index",
        "The last entry that this member has applied",
        cluster.applied_index,
    );
    gauge(
        registry,
        "apply_lag_entries",
        "Entries in this member's log that it has yet to apply",
        cluster.last_log_index.saturating_sub(cluster.applied_index),
    );
    gauge(
        registry,
        "feature_level",
        "The cluster's feature level",
        held.level,
    );
    gauge(
        registry,
        "paused",
        "1 if the whole cluster is paused",
        held.paused.into(),
    );
    by(
        registry,
        ("stacks", "status"),
        "Stacks, by status",
        held.stacks,
    );
    by(
        registry,
        ("resources", "phase"),
        "Resources, by phase",
        held.resources,
    );
    by(
        registry,
        ("engines", "lease"),
        "Engines, by lease, as the last leader that was heard of had them",
        held.engines,
    );
    gauge(
        registry,
        "actions_in_flight",
        "Actions that run, on all engines",
        held.in_flight,
    );
    gauge(
        registry,
        "actions_capacity",
        "Actions that live engines take at a time",
        held.capacity,
    );
    seconds(
        registry,
        "queue_age_seconds",
        "For how long the same action of a stack has been the next that could start; the longest of all stacks, since it was first seen here",
        queue::age(replica).as_secs_f64(),
    );
    let alarms = context.replica.alarms().all().into_iter();
    by(
        registry,
        ("alarms", "alarm"),
        "Alarms that this member has raised: see anneal cluster alarms",
        alarms.map(|alarm| (alarm.name, 1)).collect(),
    );
    disk(&context.config.data_dir, registry);
    if let Some(made) = context.config.backups.as_ref().and_then(backup::age) {
        gauge(
            registry,
            "backup_age_seconds",
            "Since the newest backup in the directory of --backup-dir was made",
            made.as_secs(),
        );
    }
}

fn disk(directory: &Path, registry: &mut Registry) {
    let Ok(room) = Room::at(directory) else {
        return;
    };
    gauge(
        registry,
        "disk_free_bytes",
        "Room on the disk of the data directory",
        room.free,
    );
    gauge(
        registry,
        "disk_total_bytes",
        "The size of that disk",
        room.total,
    );
}

fn held(state: &StateMachine) -> Held {
    let mut held = Held {
        level: state.feature_level().into(),
        paused: state.is_paused(),
        ..Held::default()
    };
    // Also those that there are none of: otherwise it would not show when the last one goes.
    held.stacks = STATUSES.map(|status| (status.word(), 0)).into();
    held.engines = LEASES.map(|lease| (lease.word(), 0)).into();
    let phases = Counts::default().by_phase();
    held.resources = phases.map(|(phase, _)| (phase.word(), 0)).into();
    for stack in state.stacks().filter(|stack| stack.row.named) {
        *held.stacks.entry(stack.status.word()).or_default() += 1;
        for (phase, count) in stack.counts.by_phase() {
            *held.resources.entry(phase.word()).or_default() += as_gauge(count);
        }
        held.in_flight += stack.running;
    }
    for engine in state.engines() {
        *held.engines.entry(engine.row.lease.word()).or_default() += 1;
        if engine.row.lease == LeaseState::Live {
            held.capacity += u64::from(engine.row.capacity);
        }
    }
    held
}

/// What Prometheus's own libraries tell of every process, under the names that dashboards know.
fn process(registry: &mut Registry) {
    let Ok(stat) = std::fs::read_to_string("/proc/self/stat") else {
        return;
    };
    // The name of the program may hold anything, and ends with the last bracket.
    let after = stat.rsplit_once(") ").map_or("", |(_, after)| after);
    let field = |at: usize| {
        after
            .split(' ')
            .nth(at)
            .and_then(|it| it.parse::<u64>().ok())
    };
    let ticks = rustix::param::clock_ticks_per_second().max(1);
    let cpu_seconds = (field(11).unwrap_or(0) + field(12).unwrap_or(0)) as f64 / ticks as f64;
    let cpu: Counter<f64, AtomicU64> = Counter::default();
    cpu.inc_by(cpu_seconds);
    registry.register("process_cpu_seconds", "CPU time of this process", cpu);
    let resident = field(21).unwrap_or(0) * rustix::param::page_size() as u64;
    gauge(
        registry,
        "process_resident_memory_bytes",
        "Memory that it holds",
        resident,
    );
    if let Ok(files) = std::fs::read_dir("/proc/self/fd") {
        gauge(
            registry,
            "process_open_fds",
            "Files that it has open",
            files.count() as u64,
        );
    }
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let began = now
        .unwrap_or_default()
        .saturating_sub(MEASURES.began.elapsed());
    seconds(
        registry,
        "process_start_time_seconds",
        "When it began, in seconds since 1970",
        began.as_secs_f64(),
    );
}

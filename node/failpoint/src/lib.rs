//! Failpoints at which tests can crash or pause a member.
//!
//! Failpoints are only compiled in with the `failpoints` feature and have no cost otherwise. They
//! are configured once at startup through `FAILPOINTS=NAME=ACTION;…`, using the syntax of the
//! `fail` crate. The last action of a failpoint must be one of:
//!
//! * `return(die)`: terminate the process immediately, like `kill -9`.
//! * `return(sleep MS)`: block the calling thread for `MS` milliseconds.
//!
//! For example, `log_before_flush=40*off->return(die)` crashes the member on the 41st log flush.
//! `wall_clock=return(MS)` adds a positive or negative offset to the wall clock that the leader
//! uses to timestamp commands. This module does not depend on the code that it instruments.

macro_rules! points {
    ($($(#[doc = $doc:literal])+ $point:ident = $name:literal,)+) => {
        /// A location in the code where a test can crash or pause the member.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Failpoint {
            $($(#[doc = $doc])+ $point,)+
        }

        impl Failpoint {
            /// All failpoints, in declaration order.
            pub const ALL: &[Self] = &[$(Self::$point),+];

            /// Returns the name used in the `FAILPOINTS` environment variable.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$point => $name,)+
                }
            }
        }
    };
}

points! {
    /// Before a batch is written to the log.
    LogBeforeWrite = "log_before_write",
    /// After a batch is written to the log, before the flush.
    LogBeforeFlush = "log_before_flush",
    /// After a batch of log entries is flushed, before its last index is recorded in the watermark
    /// file, which is used to detect a truncated log.
    LogBeforeWatermark = "log_before_watermark",
    /// After a batch is durable, before the write is acknowledged.
    LogBeforeAnswer = "log_before_answer",
    /// Before a vote is written to the log store.
    VoteBeforeSave = "vote_before_save",
    /// After a vote is durable, before Raft is notified.
    VoteSaved = "vote_saved",
    /// Before entries are purged from the log.
    PurgeBeforeWrite = "purge_before_write",
    /// After entries are purged, before Raft is notified.
    Purged = "purged",
    /// Before committed entries are applied.
    ApplyBegins = "apply_begins",
    /// Midway through applying a batch of entries in memory, before any rows are written.
    ApplyMidGroup = "apply_mid_group",
    /// After a batch is applied in memory and its rows are queued, before subscribers and proposers
    /// are notified.
    GroupApplied = "group_applied",
    /// After the rows changed by applied log entries are written to storage. The callers that
    /// proposed those entries may have received their results much earlier.
    RowsWritten = "rows_written",
    /// After the files of a checkpoint are created, before they are synced.
    CheckpointUnflushed = "checkpoint_unflushed",
    /// After a checkpoint is complete, before the rename to its final name.
    CheckpointUnnamed = "checkpoint_unnamed",
    /// After a checkpoint is renamed, before it becomes the current checkpoint.
    CheckpointNamed = "checkpoint_named",
    /// Midway through removing the files of an old checkpoint.
    CheckpointHalfRemoved = "checkpoint_half_removed",
    /// After one file of a checkpoint is received, before the transfer is complete.
    CheckpointHalfReceived = "checkpoint_half_received",
    /// After a received checkpoint is durable, before Raft is notified.
    CheckpointReceived = "checkpoint_received",
    /// After a received checkpoint is copied, before the copy becomes the on-disk state.
    InstallUnnamed = "install_unnamed",
    /// After a received checkpoint becomes the on-disk state, before it is loaded into memory.
    InstallNamed = "install_named",
    /// After a received checkpoint is installed, before Raft is notified.
    Installed = "installed",
    /// After the leader proposes assignments, before it learns the outcome.
    AssignProposed = "assign_proposed",
    /// After the leader receives an engine's results, before it proposes them.
    ReportReceived = "report_received",
    /// After results are applied, before the engine receives the confirmation.
    ReportDecided = "report_decided",
    /// After an engine's registration is applied, before the engine receives the response.
    Registered = "registered",
    /// Before an engine calls a provider.
    CallBegins = "call_begins",
    /// After a provider responds, before the result is sent to the leader.
    CallEnded = "call_ended",
}

/// No-op, because the `failpoints` feature is disabled.
#[cfg(not(feature = "failpoints"))]
#[inline(always)]
pub fn pass(_: Failpoint) {}

/// Returns the current wall-clock time.
#[cfg(not(feature = "failpoints"))]
#[inline(always)]
pub fn wall_clock() -> std::time::SystemTime {
    std::time::SystemTime::now()
}

#[cfg(feature = "failpoints")]
pub use armed::arm;
#[cfg(feature = "failpoints")]
pub use armed::{pass, wall_clock};

#[cfg(feature = "failpoints")]
mod armed {
    use std::{
        thread,
        time::{Duration, SystemTime},
    };

    use rustix::process::{Signal, getpid, kill_process};

    use super::Failpoint;

    /// The `tracing` target. Starts with `anneal_node`, like the targets of all other member
    /// events.
    const LOG_TARGET: &str = "anneal_node::failpoint::armed";

    /// Name of the `FAILPOINTS` entry that offsets the wall clock.
    const WALL_CLOCK: &str = "wall_clock";

    /// Enables the failpoints listed in `FAILPOINTS` until the returned guard is dropped.
    ///
    /// # Panics
    ///
    /// Panics if the variable is malformed or names an unknown failpoint.
    pub fn arm() -> impl Drop {
        let armed = fail::FailScenario::setup();
        for (name, _) in fail::list() {
            let known = Failpoint::ALL.iter().any(|point| point.name() == name);
            assert!(
                known || name == WALL_CLOCK,
                "FAILPOINTS contains the unknown failpoint {name}"
            );
        }
        tracing::warn!(target: LOG_TARGET, points = ?fail::list(), "built with failpoints: for tests only");
        armed
    }

    /// Runs the action configured for `point`, if any.
    pub fn pass(point: Failpoint) {
        fail::fail_point!(point.name(), |action| act(point, action.as_deref()));
    }

    /// Returns the wall-clock time, shifted by the configured offset in milliseconds.
    pub fn wall_clock() -> SystemTime {
        let configured = fail::eval(WALL_CLOCK, |ms| ms.and_then(|ms| ms.parse().ok()));
        let offset_ms: i64 = configured.flatten().unwrap_or(0);
        let offset = Duration::from_millis(offset_ms.unsigned_abs());
        if offset_ms < 0 {
            SystemTime::now() - offset
        } else {
            SystemTime::now() + offset
        }
    }

    fn act(point: Failpoint, action: Option<&str>) {
        let action = action.unwrap_or_default();
        let sleep_ms = action.strip_prefix("sleep ").and_then(|ms| ms.parse().ok());
        match sleep_ms {
            Some(ms) => {
                tracing::warn!(target: LOG_TARGET, "failpoint {}: sleeping for {ms} ms", point.name());
                thread::sleep(Duration::from_millis(ms));
            }
            None => {
                assert_eq!(action, "die", "failpoint {}", point.name());
                die();
            }
        }
    }

    fn die() -> ! {
        // SIGKILL stops all threads at once, without writing, flushing or closing any file.
        let _ = kill_process(getpid(), Signal::KILL);
        loop {
            thread::park();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::*;

    fn source(directory: &Path, text: &mut String) {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                source(&path, text);
            } else {
                text.push_str(&fs::read_to_string(path).unwrap());
            }
        }
    }

    #[test]
    fn every_failpoint_has_one_call_site_and_unique_name() {
        let mut text = String::new();
        // Scan `anneal-node` and every crate in a directory below it, except this one.
        let this_crate = Path::new(env!("CARGO_MANIFEST_DIR"));
        let node = this_crate.parent().unwrap();
        source(&node.join("src"), &mut text);
        for entry in fs::read_dir(node).unwrap() {
            let directory = entry.unwrap().path();
            if directory != this_crate && directory.join("Cargo.toml").exists() {
                source(&directory.join("src"), &mut text);
            }
        }
        let mut names = std::collections::BTreeSet::new();
        for point in Failpoint::ALL {
            let site = format!("failpoint::pass(Failpoint::{point:?})");
            assert_eq!(text.matches(&site).count(), 1, "{site}");
            assert!(names.insert(point.name()), "{}", point.name());
        }
    }
}

//! Checkers for chaos runs. They examine the cloud's journal and inventory (duplicate creates,
//! ordering, fencing, consent, lost and orphaned objects), client histories, watch streams and
//! member status samples.
//!
//! Each checker is a pure function that depends on neither Anneal nor the harness, and has a test
//! that feeds it a violation.

mod archive;
mod calls;
mod consent;
mod duplicates;
mod inventory;
pub mod linear;
mod local;
mod order;
mod phantom_effects;
mod rebootstrap;
mod revisions;
mod terms;
mod tokens;
mod watches;

pub use archive::{Archive, ArchivedStack, missing_history};
pub use calls::{Call, calls, is_by_provider};
pub use consent::{Consent, ConsentScope, DeletionAudit, audit_deletions};
pub use duplicates::duplicate_creates;
pub use inventory::{ObjectSpec, StackObjects, diff_against_declared, group_inventory};
pub use local::{
    AcknowledgedRevision, LocalRead, Restart, StackSummary, non_monotonic_reads, uncommitted_reads,
};
pub use order::out_of_order;
pub use phantom_effects::events_without_calls;
pub use rebootstrap::{RecoveryPoint, effects_while_paused, records_between, wrongly_untracked};
pub use revisions::{Change, stale_assignments};
pub use terms::{Sample, raft_state_regressions, two_leaders};
pub use tokens::fencing_violations;
pub use watches::{
    End, Event, EventPosition, Recording, Scope, Start, WatchMessage, all_events, is_covered,
    revisions, watch_violations,
};

#[cfg(test)]
pub(crate) mod fixtures;

//! Anneal's deterministic state machine. Applies commands and returns outcomes, row changes and
//! events.
//!
//! This crate must not depend on clocks, randomness, threads, files, the network, encodings, or the
//! meaning of a definition. All input is in the command and all output is in the result.
//!
//! # Reading order
//!
//! 1. The data: [`command`] and [`row`], from `anneal-model`. A *resource* is what a template
//!    declares, and an *instance* tracks one real object of a resource. `anneal-state` holds the
//!    rows in memory.
//! 2. A story, such as `tests/stories/dependency_chain.txt`, which shows what commands do.
//! 3. `apply/mod.rs`, which runs the handler of a command and then the rules, and
//!    `rules/evaluate.rs`, which gives the order of the rules.
//! 4. Convergence, in `rules/`: `settle` and `unsettle` decide whether a resource is up to date;
//!    `create_update`, `delete` and `probe` decide whether an action may start; `current` decides
//!    which instance is in use.
//! 5. Permits: `permit.rs` decides, `permit/update.rs` lists what can change a grant, and
//!    `rules/grant.rs` makes those changes. `permit/rule_set.rs` lists the decisions that differ
//!    below feature level 3.
//! 6. One action from start to end: `apply/assign.rs`, then `apply/report.rs`.
//!
//! [`semantics`] lists the policies that differ between templates and Terraform configurations.
//!
//! The other rules each add one feature. `hook`, `signal`, `rollout`, `holder` and `permit` only
//! read the state, and return their decisions as values. So does any function that takes `&State`.
//!
//! Skip the modules named `legacy`, which hold what earlier [feature levels](level) did. In a new
//! cluster, every `state.has(Feature::…)` is `true`.
//!
//! # Invariants
//!
//! 1. **Deterministic.** The same commands in the same order produce the same outcomes, rows and
//!    events on every replica.
//! 2. **Total.** Every command produces an outcome or a rejection. Only a failed assertion panics,
//!    and that is a bug.
//! 3. **In-memory state is derived from the rows.** A state loaded from rows behaves like the state
//!    that wrote them.
//! 4. **Only a difference causes work.** An action starts only when the desired state differs
//!    from the observed or anticipated state.
//! 5. **Level-triggered.** Rules depend on the current state, never on its history, so no graph
//!    traversal can be lost.
//! 6. **Probe first.** If the result of an action is unknown, the instance is probed before any
//!    other action on that instance.
//! 7. **At most one assignment per instance**, with an increasing fencing token. A report with a
//!    stale token is ignored, except that its physical id is always recorded.
//! 8. **Deletion is irreversible and ordered.** Dependents are deleted before their dependencies.
//! 9. **A change is accepted at any time**, and its cost is proportional to the resources it
//!    affects.
//! 10. **The leader schedules, the state machine validates.** Only this crate decides whether an
//!     action may start.
//! 11. **No change without a permit.** A stateful object is created, updated, deleted or forgotten
//!     only if the log permits that action. Otherwise the action is held for an operator. So is
//!     an instance that a bug would forget without evidence (`rules/evidence.rs`).

mod apply;
mod context;
mod deletions;
mod holder;
mod hook;
mod load;
mod permit;
mod readiness;
mod rollout;
mod rules;
mod signal;
pub mod view;

pub use anneal_model::{
    access, command, digest, event, id, level, message, outcome, record, row, semantics,
};
pub use anneal_state::load::LoadError;

use anneal_state as state;

use crate::command::Command;
use crate::deletions::RecentDeletions;
use crate::outcome::Applied;
use crate::row::{RowKey, RowValue};
use crate::state::State;

/// The replicated state of a cluster. Read-only queries are in [`view`].
#[derive(Clone, Debug, Default)]
pub struct StateMachine {
    pub(crate) state: State,
    deletions: RecentDeletions,
}

impl StateMachine {
    /// Creates an empty state machine, to which no log entry has been applied.
    pub fn new() -> StateMachine {
        StateMachine::default()
    }

    /// Restores a state machine from persisted rows, which may be in any order.
    ///
    /// # Errors
    ///
    /// Returns an error if the rows are inconsistent, which means that storage is corrupt or was
    /// written by a newer release.
    pub fn load(
        rows: impl IntoIterator<Item = (RowKey, RowValue)>,
    ) -> Result<StateMachine, LoadError> {
        Ok(StateMachine {
            state: load::load(rows)?,
            deletions: RecentDeletions::default(),
        })
    }

    /// Returns the part of the state that is equal on all members at the same log index, for
    /// comparisons in tests. The rest depends on when a member last loaded its rows.
    pub fn replicated(&self) -> impl std::fmt::Debug {
        &self.state
    }

    /// Applies the log entry at `index`. Indexes must increase from call to call.
    pub fn apply(&mut self, index: u64, command: Command) -> Applied {
        let reported = deletions::reported(&self.state, &command.kind);
        let applied = apply::apply(&mut self.state, index, command);
        self.deletions.record(&self.state, index, reported);
        applied
    }
}

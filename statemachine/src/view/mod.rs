//! Read-only queries for the dispatcher, the executor, the leader's timers and the client API.
//! Queries neither modify nor cache state.

mod access;
mod brief;
mod chain;
pub(crate) mod chunk;
mod consent;
mod declared;
mod engine;
mod explain;
mod graph;
mod holders;
mod home;
mod queued;
mod ready;
mod records;
mod running;
mod stack;
mod status;
mod sync;

pub use crate::state::missing::MissingCounts;
pub use crate::state::phase::{Phase, PhaseCounts};
pub use crate::state::work::Work;
pub use brief::ResourceBrief;
pub use chunk::Chunk;
pub use consent::Replacements;
pub use engine::{AssignmentView, Dependencies, EngineView, UpdateAccess};
pub use explain::{InstanceView, ResourceView};
pub use ready::WorkView;
pub use running::RunningAction;
pub(crate) use running::action_start;
pub use stack::{RevisionView, StackView};
pub use status::Status;
pub use sync::SyncStatus;

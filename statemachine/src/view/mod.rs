//! Read access: what the dispatcher, the executor, the leader's clocks and people may ask. Changes
//! nothing, and keeps no copy of anything.

mod access;
pub(crate) mod chunk;
mod declared;
mod engine;
mod explain;
mod glance;
mod graph;
mod holders;
mod ready;
mod stack;
mod status;
mod under_way;

pub use crate::state::phase::{Counts, Phase};
pub use crate::state::work::Work;
pub use chunk::Chunk;
pub use engine::{AssignmentView, Dependencies, EngineView};
pub use explain::{InstanceView, ResourceView};
pub use glance::Glance;
pub use ready::WorkView;
pub use stack::{RevisionView, StackView};
pub use status::Status;
pub use under_way::UnderWay;
pub(crate) use under_way::begun;

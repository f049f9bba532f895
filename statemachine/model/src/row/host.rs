//! What the cluster knows about the work that is tied to a host: plugin calls and working
//! directories. All of it is empty before feature level 4.

pub use crate::command::HostDirectory;
use crate::digest::Digest;
use crate::id::{InstanceId, Text};
use crate::row::{EffectRow, LostCreateConsent};

/// The placement of the resources that run wherever their stack's [`Home`] is.
pub const HOME_PLACEMENT: &str = "$home";

/// The state of an engine's host directory. It outlasts the engine's registrations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Takeover {
    /// `None` for a worker, and until the engine has described its directory.
    pub directory: Option<HostDirectory>,
    pub phase: TakeoverPhase,
    /// The log index of the last takeover, or 0. Supervisors cancel the calls with lower tokens.
    pub index: u64,
    pub lost_calls: Vec<LostCall>,
}

/// How far the cluster has got in giving up on an engine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TakeoverPhase {
    /// The engine has a lease, or no other host could do its work.
    #[default]
    None,
    /// The lease has ended. Other hosts take over at this time on the state machine's clock.
    Pending(u64),
    /// Other hosts have taken over, but this host may only be frozen.
    Done,
    /// The engine's member was removed, so its calls no longer count as running.
    Released,
}

/// A create or delete that was taken over, and that may still send a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostCall {
    pub instance: InstanceId,
    /// The namespace, stack and resource. Ids would not do, because a resource or a whole stack
    /// that is deleted and declared again gets a new id.
    pub address: [Text; 3],
    /// The time until which the call may be running, on the state machine's clock, or 0.
    pub until_ms: u64,
    pub effect: EffectRow,
    /// Whether a probe on another host has found the object of this create.
    pub is_found: bool,
    /// Whether the host is running again, and is cancelling the call.
    pub is_reported: bool,
}

/// What other hosts need to know about a plugin call in order to take it over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallOrigin {
    /// The [`HostDirectory::id`] of the directory that records the call, or 0 if unknown.
    pub directory: u64,
    /// The call's timeout on the state machine's clock. A lost engine lowers
    /// [`EffectRow::not_after_ms`], but the plugin's call continues.
    pub deadline_ms: u64,
    /// Whether this create has stored its object as tainted, and gone on to its provisioners.
    pub has_object: bool,
    /// Whether no object had the identity of this create just before the call.
    pub was_absent: bool,
    /// The permission that the stack's plan gave this create when the call started.
    pub consent: LostCreateConsent,
    /// Set once a probe has found no object: the time from which a probe that finds none either lets
    /// the create be replaced, on the state machine's clock.
    pub recreate_at_ms: Option<u64>,
}

/// The host that plans a Terraform configuration and runs its actions, with the stored files from
/// which any other host can rebuild the working directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Home {
    pub host: Text,
    /// The [`HostDirectory::path`] of the host that last planned. Stored values may contain it.
    pub path: Text,
    /// The bundle with the files of the last applied plan.
    pub upload: Option<Digest>,
    /// The bundle with the directory as the last action left it.
    pub snapshot: Option<Digest>,
    /// The log index at which either bundle last changed.
    pub version: u64,
    /// Whether the directory has files that are too large for the store. They are on `origin`, if set.
    pub has_local_files: bool,
    /// The home that the stack has had to leave, and to which it returns when it can. An apply clears
    /// this field, unless that host has local files.
    pub origin: Option<Text>,
}

//! The events that the slow cloud and the harness record.

use serde::{Deserialize, Serialize};

/// The type of resource that a call belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// An object whose name is its identity and its id.
    Database,
    /// A provisioner, which leaves no object.
    Script,
    /// An object without an identity.
    Server,
}

/// The change that a call makes. For a script, `Delete` is the destroy provisioner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Creates the object.
    Create,
    /// Changes the object in place.
    Update,
    /// Deletes the object.
    Delete,
}

/// A change that a provider or a provisioner has begun.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The position of the call's [`Event::Began`] in the journal.
    pub number: usize,
    /// The host that makes the call.
    pub host: String,
    /// The stack that the object belongs to.
    pub stack: String,
    /// The type of the object.
    pub kind: Kind,
    /// The change.
    pub action: Action,
    /// The id of the object. Every create of a server has a new id.
    pub id: String,
}

/// An entry of the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The user started an apply or a destroy of this stack.
    Requested(String),
    /// A host planned a stack.
    Planned {
        /// The host.
        host: String,
        /// The stack.
        stack: String,
    },
    /// A host read an object, which may be absent.
    Read {
        /// The host.
        host: String,
        /// The id of the object.
        id: String,
    },
    /// A call began. The call has no effect until its request arrives.
    Began(Call),
    /// The request of a call arrived, with a description of the object's settings.
    Arrived(Call, String),
    /// The caller of an update sent its last request. Until then, the update is only visible.
    Finished(Call),
    /// The stack must now have exactly these objects, because its client reported success.
    Expected(String, Vec<(Kind, String)>),
    /// A remark for the reader of the journal.
    Note(String),
}

/// Describes the settings of an object. `content` comes from the file that the provider has read.
pub(super) fn settings(size: &str, zone: &str, content: &str) -> String {
    format!("size {size}, zone {zone}, {content}")
}

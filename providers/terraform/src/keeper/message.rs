//! What engines and keepers tell each other beside the provider's own messages.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use prost::{Enumeration, Message};
use serde::{Deserialize, Serialize};

/// In the metadata of a call: carry it out once for all calls with this key.
pub(crate) const KEY: &str = "anneal-key";
/// In the metadata of such a call: where the provider leads, which may be secret.
pub(crate) const REALM: &str = "anneal-realm-bin";
/// In the metadata of an answer: it is an [`Answer`] as it is kept, and not the provider's.
pub(crate) const IS_ANSWER: &str = "anneal-answer";
/// In the metadata of an error: the provider is gone. `begun` if it may have got the call, `never` if not.
pub(crate) const GONE: &str = "anneal-gone";

/// What a keeper is to keep. No secret is in it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) executable: PathBuf,
    /// The provider's name, for messages.
    pub(crate) name: String,
    /// A provider that has not answered by then is none.
    pub(crate) start: Duration,
    /// A keeper ends when nobody has wanted anything for so long.
    pub(crate) idle: Duration,
    /// Engines of release `4b966fbe` do not send this field.
    #[serde(default)]
    pub(crate) lifetime: super::Lifetime,
}

/// Start the provider if it does not run.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StartRequest {
    /// With what answers are sealed, as JSON; empty: they are not.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) write_key: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct StartResponse {
    /// The version of the protocol that the provider speaks; 0: it did not start.
    #[prost(uint32, tag = "1")]
    pub(crate) version: u32,
    /// Why not.
    #[prost(enumeration = "super::StartProblem", tag = "2")]
    pub(crate) problem: i32,
    /// The same for people.
    #[prost(string, tag = "3")]
    pub(crate) message: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct KeyRequest {
    #[prost(string, tag = "1")]
    pub(crate) key: String,
}

/// How far a call with a key has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub(crate) enum State {
    Unknown = 0,
    Runs = 1,
    Answered = 2,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct OutcomeResponse {
    #[prost(enumeration = "State", tag = "1")]
    pub(crate) state: i32,
    /// As it is kept.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) answer: Bytes,
}

/// How a call with a key has ended.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Answer {
    /// The provider's answer; without one the rest says why.
    #[prost(bytes = "bytes", optional, tag = "1")]
    pub(crate) response: Option<Bytes>,
    /// The provider's gRPC status.
    #[prost(int32, tag = "2")]
    pub(crate) code: i32,
    #[prost(string, tag = "3")]
    pub(crate) message: String,
    /// The provider, or its keeper, has ended in mid-call.
    #[prost(bool, tag = "4")]
    pub(crate) gone: bool,
    /// The provider may have got the call.
    #[prost(bool, tag = "5")]
    pub(crate) begun: bool,
    /// Where the provider led; empty: not known.
    #[prost(string, tag = "6")]
    pub(crate) realm: String,
}

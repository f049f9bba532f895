//! Refuses local state in the client.

use super::Purpose;
use crate::exit::Outcome;
use crate::limits::TemplateLimits;
use crate::no_server::{SELECT_CLUSTER, unavailable};

/// A client never has an embedded member.
pub(crate) enum Embedded {}

impl Embedded {
    /// Returns `true`, so that every command without endpoints tries to open the local state, and
    /// fails. A command must not report an empty state or use a default member instead, when its
    /// user has only forgotten to select a cluster.
    pub(crate) fn exists() -> bool {
        true
    }

    pub(crate) async fn open_existing(
        purpose: Purpose,
        templates: TemplateLimits,
    ) -> Outcome<Option<Self>> {
        Self::open_or_create(purpose, templates).await.map(Some)
    }

    pub(crate) async fn open_or_create(_: Purpose, _: TemplateLimits) -> Outcome<Self> {
        Err(unavailable("use local state", Some(SELECT_CLUSTER)))
    }

    pub(crate) fn share(&self) {}

    pub(crate) fn is_owned(&self) -> bool {
        match *self {}
    }

    pub(crate) fn is_shared(&self) -> bool {
        match *self {}
    }

    pub(crate) fn address(&self) -> &str {
        match *self {}
    }

    pub(crate) fn start_executing(&self) {}

    pub(crate) async fn close(self) {}
}

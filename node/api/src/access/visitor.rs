//! People whom another service knows: they show a token of that service, and hand on rights of theirs with what they declare.
//! Knows no such service.

use std::{fmt, sync::Arc};

use anneal_definition::Delegated;
pub use anneal_statemachine::access::{Grant, Role};
use tonic::{
    Status, async_trait,
    codegen::http::{HeaderMap, HeaderValue, header::AUTHORIZATION},
};

use super::{caller::BEARER, permit::unknown, token};

/// A service that knows people by its tokens, such as Keystone.
#[async_trait]
pub trait Identities: fmt::Debug + Send + Sync {
    /// Whose a token is; `None`: nobody's, or not any more.
    ///
    /// # Errors
    /// The service can't be asked; says why.
    async fn whose(&self, token: &str) -> Result<Option<Known>, String>;

    /// Lets the cluster act with the rights of whoever shows a token, also when that has ended.
    ///
    /// # Errors
    /// The service refuses, or can't be asked; says why.
    async fn hand_on(&self, token: &str) -> Result<Delegated, String>;
}

/// What such a service tells of somebody.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Known {
    /// For people.
    pub name: String,
    /// What it lets them do here.
    pub grants: Vec<Grant>,
    /// When the token ends, in milliseconds since 1970.
    pub expires_ms: u64,
}

/// Somebody who has shown such a token.
#[derive(Clone)]
pub struct Visitor {
    pub(crate) known: Known,
    token: Arc<str>,
    identities: Arc<dyn Identities>,
}

impl Visitor {
    /// # Errors
    /// The token is nobody's, or that can't be told now.
    pub async fn find(identities: Arc<dyn Identities>, token: String) -> Result<Self, Status> {
        let known = identities.whose(&token).await;
        let known = known.map_err(|why| {
            anneal_telemetry::warn!(%why, "whose a token is can't be told");
            Status::unavailable(format!("whose the token is can't be told now: {why}"))
        })?;
        let known = known.ok_or_else(|| unknown("the token is not valid, or not any more"))?;
        Ok(Self {
            known,
            token: token.into(),
            identities,
        })
    }

    /// As a request shows the token.
    pub fn shown(&self) -> Option<HeaderValue> {
        format!("{BEARER}{}", self.token).parse().ok()
    }

    /// # Errors
    /// As [`Identities::hand_on`].
    pub(crate) async fn hand_on(&self) -> Result<Delegated, String> {
        self.identities.hand_on(&self.token).await
    }
}

/// Its token is nobody else's business.
impl fmt::Debug for Visitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.known.fmt(f)
    }
}

impl PartialEq for Visitor {
    fn eq(&self, other: &Self) -> bool {
        self.token == other.token && self.known == other.known
    }
}

impl Eq for Visitor {}

/// Takes the token of another service out of what a request shows.
pub fn take_foreign_token(headers: &mut HeaderMap) -> Option<String> {
    let shown = |name: &str| headers.get(name)?.to_str().ok();
    let is_foreign =
        |shown: &&str| !shown.is_empty() && !token::is_ours(shown) && !token::is_of_resource(shown);
    let bearer = shown(AUTHORIZATION.as_str()).and_then(|shown| shown.strip_prefix(BEARER));
    let Some(bearer) = bearer else {
        return shown(token::HEAT_HEADER)
            .filter(is_foreign)
            .map(str::to_owned);
    };
    let bearer = Some(bearer).filter(is_foreign)?.to_owned();
    headers.remove(AUTHORIZATION);
    Some(bearer)
}

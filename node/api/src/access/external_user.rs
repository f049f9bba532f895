//! Support for users who authenticate with a token from an external identity service. Such users
//! delegate their permissions to the stacks that they submit.
//!
//! This module does not depend on any particular identity service.

use std::{collections::BTreeMap, fmt, sync::Arc};

use anneal_definition::Delegated;
pub use anneal_statemachine::access::{Grant, Role};
use tonic::{
    Status, async_trait,
    codegen::http::{HeaderMap, HeaderValue, header::AUTHORIZATION},
};

use super::{
    credentials::{BEARER, unauthenticated},
    token,
};

/// An external identity service that validates tokens, such as Keystone.
#[async_trait]
pub trait Identities: fmt::Debug + Send + Sync {
    /// Returns the owner of a token, or `None` if the token is invalid or expired.
    ///
    /// # Errors
    ///
    /// Returns an error message if the service cannot be reached.
    async fn whose(&self, token: &str) -> Result<Option<ExternalIdentity>, String>;

    /// Delegates the token owner's permissions to the cluster. The delegation outlives the token.
    ///
    /// # Errors
    ///
    /// Returns an error message if the service rejects the request or cannot be reached.
    async fn hand_on(&self, token: &str) -> Result<Delegated, String>;

    /// Like [`Self::hand_on`], but also serves a token that may not delegate its permissions, for
    /// example with credentials that [expire](Delegated::is_temporary). `stored` holds the
    /// credentials of the stack, if it has any.
    ///
    /// `label` identifies a stack that needs credentials of its own. Repeated calls must return the
    /// same credentials, because a plan's id depends on them.
    ///
    /// # Errors
    ///
    /// Returns an error message if the service rejects the request or cannot be reached.
    async fn credentials(
        &self,
        token: &str,
        _stored: Option<&Delegated>,
        _label: Option<&str>,
    ) -> Result<Delegated, String> {
        self.hand_on(token).await
    }

    /// Returns the label of all [credentials](Self::credentials) that have a label, by their id.
    /// The id must appear in [`Delegated::config`].
    ///
    /// # Errors
    ///
    /// Returns an error message if the service rejects the request or cannot be reached.
    async fn labels(&self) -> Result<BTreeMap<String, String>, String> {
        Ok(BTreeMap::new())
    }

    /// Revokes the credentials with an id from [`Self::labels`].
    ///
    /// # Errors
    ///
    /// Returns an error message if the service rejects the request or cannot be reached.
    async fn revoke(&self, _id: &str) -> Result<(), String> {
        Ok(())
    }

    /// Returns the credentials with which an administrator deletes or checks a stack in
    /// `namespace`, which is not the token's [home](Self::home_namespace).
    ///
    /// # Errors
    ///
    /// Returns an error message if the service cannot be reached.
    async fn foreign_credentials(
        &self,
        _token: &str,
        _namespace: &str,
        stored: &Delegated,
    ) -> Result<Delegated, String> {
        Ok(stored.clone())
    }

    /// Returns whether the token has every permission that the credentials `stored` have.
    ///
    /// # Errors
    ///
    /// Returns an error message if the service cannot be reached.
    async fn covers(&self, _token: &str, _stored: &Delegated) -> Result<bool, String> {
        Ok(true)
    }

    /// Returns the only namespace that the token's delegated permissions are valid for, or `None`
    /// if they are not limited to a namespace.
    ///
    /// # Errors
    ///
    /// Returns an error message if the service cannot be reached.
    async fn home_namespace(&self, _token: &str) -> Result<Option<String>, String> {
        Ok(None)
    }
}

/// What the cluster may do with a caller's credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Store them with the stack, and use them for all later work.
    Change,
    /// Use them only for the requested deletion or check.
    DeleteOrCheck,
}

/// A user's identity as reported by the external service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExternalIdentity {
    /// Display name.
    pub name: String,
    /// The user's roles in this cluster.
    pub grants: Vec<Grant>,
    /// Expiry time of the token, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
}

/// A user who was authenticated by an external identity service.
#[derive(Clone)]
pub struct ExternalUser {
    pub(crate) identity: ExternalIdentity,
    token: Arc<str>,
    identities: Arc<dyn Identities>,
}

impl ExternalUser {
    /// Validates a token with the identity service.
    ///
    /// # Errors
    ///
    /// Returns an error if the token is invalid or the service is unavailable.
    pub async fn authenticate(
        identities: Arc<dyn Identities>,
        token: String,
    ) -> Result<Self, Status> {
        let identity = identities.whose(&token).await;
        let identity = identity.map_err(|why| {
            anneal_telemetry::warn!(%why, "failed to validate a token with the identity service");
            Status::unavailable(format!(
                "cannot validate the token with the identity service: {why}"
            ))
        })?;
        let identity =
            identity.ok_or_else(|| unauthenticated("the token is invalid or has expired"))?;
        Ok(Self {
            identity,
            token: token.into(),
            identities,
        })
    }

    /// Returns the token as an `Authorization` header value.
    pub fn authorization_header(&self) -> Option<HeaderValue> {
        format!("{BEARER}{}", self.token).parse().ok()
    }

    /// Obtains credentials, such as a Keystone trust, with which the cluster acts for this user on a
    /// stack in `namespace` that has the credentials `stored`.
    ///
    /// # Errors
    ///
    /// Returns an error message if the identity service rejects the request or cannot be reached.
    pub(crate) async fn delegate(
        &self,
        namespace: &str,
        stored: Option<Delegated>,
        purpose: Purpose,
        label: Option<&str>,
    ) -> Result<Delegated, String> {
        let (identities, token) = (&self.identities, &self.token);
        match (self.is_foreign_to(namespace).await?, stored, purpose) {
            // An administrator's own credentials would create objects in the wrong project.
            (true, Some(stored), Purpose::Change) => Ok(stored),
            (true, Some(stored), Purpose::DeleteOrCheck) => {
                (identities.foreign_credentials(token, namespace, &stored)).await
            }
            (_, stored, _) => identities.credentials(token, stored.as_ref(), label).await,
        }
    }

    /// See [`Identities::covers`].
    pub(crate) async fn covers(&self, stored: &Delegated) -> Result<bool, String> {
        self.identities.covers(&self.token, stored).await
    }

    /// Returns `true` if this user's credentials cannot be delegated to a stack in `namespace`,
    /// because they are valid only for a different namespace.
    ///
    /// # Errors
    ///
    /// Returns an error message if the identity service cannot be reached.
    pub(crate) async fn is_foreign_to(&self, namespace: &str) -> Result<bool, String> {
        let home = self.identities.home_namespace(&self.token).await?;
        Ok(home.is_some_and(|home| home != namespace))
    }
}

/// Omits the token, which is secret.
impl fmt::Debug for ExternalUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.identity.fmt(f)
    }
}

impl PartialEq for ExternalUser {
    fn eq(&self, other: &Self) -> bool {
        self.token == other.token && self.identity == other.identity
    }
}

impl Eq for ExternalUser {}

/// Returns the request's external token, if any. A bearer token is also removed from the headers,
/// so that it is not parsed as an Anneal token.
pub fn take_external_token(headers: &mut HeaderMap) -> Option<String> {
    let presented = |name: &str| headers.get(name)?.to_str().ok();
    let is_external = |presented: &&str| {
        !presented.is_empty()
            && !token::is_access_token(presented)
            && !token::is_signal_token(presented)
    };
    let bearer =
        presented(AUTHORIZATION.as_str()).and_then(|presented| presented.strip_prefix(BEARER));
    let Some(bearer) = bearer else {
        return presented(token::HEAT_HEADER)
            .filter(is_external)
            .map(str::to_owned);
    };
    let bearer = Some(bearer).filter(is_external)?.to_owned();
    headers.remove(AUTHORIZATION);
    Some(bearer)
}

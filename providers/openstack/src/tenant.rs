//! Authenticates Keystone users who call Anneal directly: validates their tokens and creates trusts
//! that delegate their roles.
//!
//! Requests to Keystone use the caller's own token, so Anneal needs no privileged account for them.
//! Only the validation of a trust's token needs the `service` role.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

use http::{Method, StatusCode};
use reqwest::Url;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::sync::OnceCell;

use crate::cloud::auth::{self, LoginError};
use crate::cloud::config::settings::Settings;
use crate::cloud::config::{CloudEntry, Environment};
use crate::cloud::delegation::Delegation;
use crate::cloud::token_cipher::TokenCipher;
use crate::cloud::validation::{Validator, error_message};

/// How long Keystone's responses are cached. A revoked token is accepted for at most this long.
const CACHE_TTL: Duration = Duration::from_secs(60);
/// Maximum number of entries per cache. Unauthenticated callers can present arbitrarily many
/// invalid tokens.
const MAX_CACHE_ENTRIES: usize = 10_000;
/// Maximum number of existing trusts to inspect before a new trust is created.
const MAX_INSPECTED_TRUSTS: usize = 10;
/// The extra attribute of a trust that identifies the stack to which the trust belongs.
const LABEL_KEY: &str = "anneal_stack";

type TtlCache<K, V> = Mutex<HashMap<K, (Instant, V)>>;

/// A client for the Keystone service of a cloud.
pub struct Keystone {
    /// Credentials of the trustee, the user to whom callers delegate their roles.
    pub(crate) trustee: CloudEntry,
    token_cipher: TokenCipher,
    validator: Validator,
    url: Url,
    trustee_id: OnceCell<String>,
    identities: TtlCache<[u8; 32], Option<TokenIdentity>>,
    trusts: TtlCache<[u8; 32], String>,
}

/// The user, project and roles of a validated token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenIdentity {
    /// The user's name.
    pub user: String,
    /// The user's ID.
    pub user_id: String,
    /// ID of the project that the token is scoped to.
    pub project: String,
    /// The user's roles in the project, as `(name, id)` pairs.
    pub roles: Vec<(String, String)>,
    /// Whether the project's administrators are also cloud administrators (Keystone's
    /// `is_admin_project`).
    pub may_administer: bool,
    /// The token's expiry time.
    pub expires: SystemTime,
}

impl TokenIdentity {
    fn has_roles_of(&self, other: &Self) -> bool {
        self.is_admin() || other.roles.iter().all(|role| self.roles.contains(role))
    }

    fn is_admin(&self) -> bool {
        let mut roles = self.roles.iter();
        roles.any(|(name, _)| name.eq_ignore_ascii_case("admin"))
    }
}

/// The trust that a request needs.
struct TrustTerms<'a> {
    trustor: &'a TokenIdentity,
    trustee: &'a str,
    roles: BTreeSet<&'a str>,
    label: Option<&'a str>,
}

impl TrustTerms<'_> {
    /// Compares everything except the label and the roles. Keystone's listings omit the roles.
    fn match_listed(&self, trust: &Value) -> bool {
        trust["trustor_user_id"] == *self.trustor.user_id
            && trust["trustee_user_id"] == self.trustee
            && trust["project_id"] == *self.trustor.project
            && trust["impersonation"] == true
            && trust["expires_at"].is_null()
            && trust["remaining_uses"].is_null()
    }

    fn are_granted_by(&self, trust: &Value) -> bool {
        let roles = trust["roles"].as_array().into_iter().flatten();
        let roles: BTreeSet<&str> = roles.filter_map(|role| role["id"].as_str()).collect();
        self.match_listed(trust) && roles == self.roles
    }

    fn to_json(&self) -> Value {
        let roles: Value = self.roles.iter().map(|id| json!({ "id": id })).collect();
        let mut trust = json!({
            "trustor_user_id": self.trustor.user_id,
            "trustee_user_id": self.trustee,
            "project_id": self.trustor.project,
            "impersonation": true,
            "expires_at": null,
            "roles": roles,
        });
        if let Some(label) = self.label {
            trust[LABEL_KEY] = label.into();
        }
        trust
    }
}

/// Why a caller has no trust.
enum TrustError {
    /// Keystone does not let this login manage trusts.
    Forbidden(String),
    Failed(String),
}

impl TrustError {
    fn of_response(status: StatusCode, body: &Value) -> Self {
        match status {
            StatusCode::FORBIDDEN => Self::Forbidden(error_message(status, body)),
            _ => Self::Failed(error_message(status, body)),
        }
    }
}

impl From<String> for TrustError {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

impl std::fmt::Debug for Keystone {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Keystone at {}", self.url)
    }
}

fn cache_get<K: std::hash::Hash + Eq, V: Clone>(cache: &TtlCache<K, V>, key: &K) -> Option<V> {
    let cache = cache.lock().expect("lock poisoned");
    let (since, value) = cache.get(key)?;
    (since.elapsed() < CACHE_TTL).then(|| value.clone())
}

fn cache_insert<K: std::hash::Hash + Eq, V>(cache: &TtlCache<K, V>, key: K, value: V) {
    let mut cache = cache.lock().expect("lock poisoned");
    if cache.len() >= MAX_CACHE_ENTRIES {
        cache.retain(|_, (since, _)| since.elapsed() < CACHE_TTL);
    }
    if cache.len() < MAX_CACHE_ENTRIES {
        cache.insert(key, (Instant::now(), value));
    }
}

impl Keystone {
    /// Creates a client from the `clouds.yaml` entry `name`, which holds the trustee's credentials.
    ///
    /// # Errors
    ///
    /// Returns an error if the entry does not exist, or lacks `auth_url` or a password.
    pub fn from_cloud(name: &str) -> Result<Self, String> {
        let mut trustee = CloudEntry::load(Some(name), &Environment::current())?;
        let settings = trustee.resolve(&Settings::default())?;
        let has = |key| settings.get(key).is_some();
        if auth::auth_type(&settings) != "password" || !has("password") || !has("auth_url") {
            return Err(format!(
                "cloud `{name}` must have `auth_url`, a user and a password, because trusts \
                 require password authentication"
            ));
        }
        let token_cipher = TokenCipher::new(settings.get("password").unwrap_or_default());
        trustee.token_cipher = Some(token_cipher.clone());
        Ok(Self {
            token_cipher,
            url: auth::keystone_url(&settings)?,
            trustee,
            validator: Validator::new(settings, Arc::default()),
            trustee_id: OnceCell::new(),
            identities: TtlCache::default(),
            trusts: TtlCache::default(),
        })
    }

    /// Validates a token. Returns `None` if the token is invalid, expired or not scoped to a
    /// project.
    ///
    /// # Errors
    ///
    /// Returns an error if Keystone is unreachable or responds with an unexpected status.
    pub async fn validate_token(&self, token: &str) -> Result<Option<TokenIdentity>, String> {
        let key: [u8; 32] = Sha256::digest(token).into();
        if let Some(known) = cache_get(&self.identities, &key) {
            return Ok(known);
        }
        let description = self.validator.describe(token, "?nocatalog=1").await?;
        let holder = description.as_ref().and_then(parse_token);
        cache_insert(&self.identities, key, holder.clone());
        Ok(holder)
    }

    /// Returns the ID of a trust that delegates the token's roles to the trustee, creating the
    /// trust if necessary.
    ///
    /// The trust outlives the token, and is reused for the same user, project and set of roles.
    ///
    /// # Errors
    ///
    /// Returns an error if Keystone rejects the request or is unreachable.
    pub async fn trust(&self, token: &str) -> Result<String, String> {
        let holder = self.holder(token).await?;
        let trust = self.trust_of(token, &holder, None, None).await;
        trust.map_err(|(TrustError::Forbidden(reason) | TrustError::Failed(reason))| reason)
    }

    /// Returns the credentials with which a stack acts for the token's user, as the `delegated`
    /// entry of a provider configuration. `stored` is the stack's current entry, or null.
    ///
    /// Each `label` gets a separate trust, so that revoking a stack's trust affects no other stack.
    /// Requests without a label share a trust, unless the stack has a trust of the same user.
    ///
    /// A trust's token or an application credential cannot create a trust. As in Heat, the change
    /// then uses the token, and later work uses the stack's trust. That trust is dropped if it has
    /// roles that the token lacks, unless it is the same user's and lacks the `admin` role.
    ///
    /// # Errors
    ///
    /// Returns an error if the token is invalid or Keystone is unreachable.
    pub async fn credentials(
        &self,
        token: &str,
        stored: &Value,
        label: Option<&str>,
    ) -> Result<Value, String> {
        let holder = self.holder(token).await?;
        let current = Delegation::from_json(stored).trust;
        let mut trust = self.trust_of(token, &holder, current, label).await;
        if label.is_some() && stored.is_null() && matches!(trust, Err(TrustError::Forbidden(_))) {
            // A login that may only list trusts can still create a stack with the shared trust.
            trust = self.trust_of(token, &holder, None, None).await;
        }
        match trust {
            Ok(trust) => return Ok(json!(Delegation::of_trust(trust))),
            Err(TrustError::Failed(reason)) => return Err(reason),
            Err(TrustError::Forbidden(_)) => {}
        }
        let mut delegation = Delegation::of_token(&self.token_cipher, token, holder.expires);
        if let Some((trust, trustor)) = self.working_trust(stored).await?
            && trustor.project == holder.project
        {
            let (is_own, has_roles) = (
                trustor.user_id == holder.user_id,
                holder.has_roles_of(&trustor),
            );
            if is_own && has_roles {
                delegation = Delegation::default();
            }
            delegation.trust = (has_roles || (is_own && !trustor.is_admin())).then_some(trust);
        }
        Ok(json!(delegation))
    }

    /// Like [`Self::credentials`], for an administrator who deletes or checks a stack of another
    /// `project`. Prefers the stack's trust, which also reaches the project's object store.
    ///
    /// # Errors
    ///
    /// Returns an error if the token is invalid or Keystone is unreachable.
    pub async fn foreign_credentials(
        &self,
        token: &str,
        project: &str,
        stored: &Value,
    ) -> Result<Value, String> {
        Ok(json!(match self.working_trust(stored).await? {
            Some((trust, _)) => Delegation::of_trust(trust),
            None => Delegation {
                for_project: Some(project.to_owned()),
                ..Delegation::of_token(&self.token_cipher, token, self.holder(token).await?.expires)
            },
        }))
    }

    /// Returns whether the token has all roles that the credentials `stored` still grant.
    ///
    /// # Errors
    ///
    /// Returns an error if the token is invalid or Keystone is unreachable.
    pub async fn covers(&self, token: &str, stored: &Value) -> Result<bool, String> {
        let holder = self.holder(token).await?;
        let mut others = Vec::from_iter(
            self.working_trust(stored)
                .await?
                .map(|(_, trustor)| trustor),
        );
        if let Some(token) = Delegation::from_json(stored).current_token(&self.token_cipher) {
            others.extend(self.validate_token(&token).await?);
        }
        Ok(others.iter().all(|other| holder.has_roles_of(other)))
    }

    /// Returns the label of each trust that belongs to a single stack, by the trust's ID.
    ///
    /// # Errors
    ///
    /// Returns an error if Keystone is unreachable or refuses.
    pub async fn labels(&self) -> Result<BTreeMap<String, String>, String> {
        let trustee = self.trustee_id.get_or_try_init(|| self.find_trustee());
        let path = format!("OS-TRUST/trusts?trustee_user_id={}", trustee.await?);
        let unscoped = self.validator.settings.without_scope();
        let (status, body) = self.send_as(&unscoped, Method::GET, &path).await?;
        let Some(trusts) = body["trusts"].as_array() else {
            return Err(format!(
                "cannot list trusts: {}",
                error_message(status, &body)
            ));
        };
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let entry = |trust: &Value| text(&trust["id"]).zip(text(&trust[LABEL_KEY]));
        Ok(trusts.iter().filter_map(entry).collect())
    }

    /// Deletes a trust. The trustee may not do so, and therefore acts as the trust's user.
    ///
    /// # Errors
    ///
    /// Returns an error if Keystone is unreachable, or if that user is disabled or has lost a role.
    pub async fn revoke(&self, trust: &str) -> Result<(), String> {
        let settings = self.trustee.through_trust(trust, None)?;
        let path = format!("OS-TRUST/trusts/{trust}");
        let reason = match self.send_as(&settings, Method::DELETE, &path).await {
            Ok((status, _)) if status.is_success() => return Ok(()),
            Ok((status, body)) => error_message(status, &body),
            Err(reason) => reason,
        };
        Err(format!(
            "run `openstack trust delete {trust}` as an administrator ({reason})"
        ))
    }

    async fn send_as(
        &self,
        settings: &Settings,
        method: Method,
        path: &str,
    ) -> Result<(StatusCode, Value), String> {
        let login = self.validator.log_in(settings).await?;
        let token = login.token.to_str().map_err(|error| error.to_string())?;
        self.validator.send(method, path, token, None).await
    }

    async fn holder(&self, token: &str) -> Result<TokenIdentity, String> {
        let holder = self.validate_token(token).await?;
        holder.ok_or_else(|| "the token is invalid or has expired".to_owned())
    }

    /// Returns the trust in `stored` and what the trust grants, if Keystone still accepts the trust.
    async fn working_trust(
        &self,
        stored: &Value,
    ) -> Result<Option<(String, TokenIdentity)>, String> {
        let Some(trust) = Delegation::from_json(stored).trust else {
            return Ok(None);
        };
        let settings = self.trustee.through_trust(&trust, None)?;
        // Prove the service user's password first, so that a rejection concerns the trust.
        self.find_trustee().await?;
        match auth::connect(&settings).await {
            Ok(login) => Ok(parse_token(&login.description).map(|trustor| (trust, trustor))),
            Err(LoginError::Rejected(_)) => Ok(None),
            Err(LoginError::Invalid(reason) | LoginError::Unavailable(reason)) => Err(reason),
        }
    }

    /// Returns `current` if that trust belongs to a single stack and delegates exactly the roles of
    /// `holder`. Otherwise finds or creates the trust with `label`.
    async fn trust_of(
        &self,
        token: &str,
        holder: &TokenIdentity,
        current: Option<String>,
        label: Option<&str>,
    ) -> Result<String, TrustError> {
        let trustee = self.trustee_id.get_or_try_init(|| self.find_trustee());
        let terms = TrustTerms {
            trustor: holder,
            trustee: trustee.await?,
            roles: holder.roles.iter().map(|(_, id)| &**id).collect(),
            label,
        };
        if let Some(id) = current {
            let trust = self.read_trust(token, &id).await?;
            if trust[LABEL_KEY].is_string() && terms.are_granted_by(&trust) {
                return Ok(id);
            }
        }
        let key: [u8; 32] = Sha256::digest(terms.to_json().to_string()).into();
        // The user may have deleted a cached trust.
        if let Some(id) = cache_get(&self.trusts, &key)
            && !self.read_trust(token, &id).await?.is_null()
        {
            return Ok(id);
        }
        let id = match self.find_trust(token, &terms).await? {
            Some(id) => id,
            None => self.create_trust(token, &terms).await?,
        };
        cache_insert(&self.trusts, key, id.clone());
        Ok(id)
    }

    /// Returns a trust, or null if the trust is deleted or hidden from the token.
    async fn read_trust(&self, token: &str, id: &str) -> Result<Value, String> {
        let path = format!("OS-TRUST/trusts/{id}");
        match self.validator.send(Method::GET, &path, token, None).await? {
            (StatusCode::OK, body) => Ok(body["trust"].clone()),
            (StatusCode::FORBIDDEN | StatusCode::NOT_FOUND, _) => Ok(Value::Null),
            (status, body) => Err(error_message(status, &body)),
        }
    }

    async fn find_trust(
        &self,
        token: &str,
        terms: &TrustTerms<'_>,
    ) -> Result<Option<String>, TrustError> {
        let path = format!("OS-TRUST/trusts?trustor_user_id={}", terms.trustor.user_id);
        let (status, body) = self.validator.send(Method::GET, &path, token, None).await?;
        if status != StatusCode::OK {
            return Err(TrustError::of_response(status, &body));
        }
        let fits =
            |trust: &&Value| trust[LABEL_KEY].as_str() == terms.label && terms.match_listed(trust);
        let trusts = body["trusts"].as_array().into_iter().flatten().filter(fits);
        for id in trusts
            .filter_map(|trust| trust["id"].as_str())
            .take(MAX_INSPECTED_TRUSTS)
        {
            if terms.are_granted_by(&self.read_trust(token, id).await?) {
                return Ok(Some(id.to_owned()));
            }
        }
        Ok(None)
    }

    async fn create_trust(
        &self,
        token: &str,
        terms: &TrustTerms<'_>,
    ) -> Result<String, TrustError> {
        let body = json!({ "trust": terms.to_json() });
        let path = "OS-TRUST/trusts";
        let (status, body) = self
            .validator
            .send(Method::POST, path, token, Some(&body))
            .await?;
        match body["trust"]["id"].as_str() {
            Some(id) if status.is_success() => Ok(id.to_owned()),
            _ => Err(TrustError::of_response(status, &body)),
        }
    }

    /// Logs in as the trustee to obtain the trustee's user ID.
    async fn find_trustee(&self) -> Result<String, String> {
        let unscoped = self.validator.settings.without_scope();
        let connection = self.validator.log_in(&unscoped).await?;
        let id = connection.description["user"]["id"].as_str();
        id.map(str::to_owned)
            .ok_or_else(|| "Keystone returned a token without a user id".to_owned())
    }
}

/// Parses Keystone's description of a token. Returns `None` if the token is not scoped to a
/// project.
fn parse_token(token: &Value) -> Option<TokenIdentity> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let roles = token["roles"].as_array().into_iter().flatten();
    Some(TokenIdentity {
        user: text(&token["user"]["name"])?,
        user_id: text(&token["user"]["id"])?,
        project: text(&token["project"]["id"])?,
        roles: roles
            .filter_map(|role| Some((text(&role["name"])?, text(&role["id"])?)))
            .collect(),
        may_administer: token["is_admin_project"] != false,
        expires: humantime::parse_rfc3339(token["expires_at"].as_str()?).ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_project_scoped_tokens_are_accepted() {
        let mut token = json!({
            "user": { "id": "u1", "name": "ann" },
            "project": { "id": "p1", "name": "web" },
            "roles": [{ "id": "r1", "name": "member" }],
            "expires_at": "2030-01-01T00:00:00.000000Z",
        });
        let found = parse_token(&token).expect("the token is project-scoped");
        assert_eq!((&*found.user, &*found.project), ("ann", "p1"));
        assert_eq!(found.roles, [("member".to_owned(), "r1".to_owned())]);
        assert!(found.may_administer);
        token["is_admin_project"] = false.into();
        assert!(
            !parse_token(&token)
                .expect("the token is project-scoped")
                .may_administer
        );
        token["project"] = Value::Null;
        assert_eq!(parse_token(&token), None);
    }
}

//! People of a cloud who call this program themselves: whose a token is, and how they hand on their rights.
//!
//! Keystone is asked as whoever shows the token, so nobody else needs rights for that.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant, SystemTime};

use http::{HeaderValue, Method, StatusCode};
use openstack_sdk::AsyncOpenStack;
use openstack_sdk::api::AsyncClient as _;
use openstack_sdk::auth::Auth;
use openstack_sdk::config::CloudConfig;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::sync::OnceCell;

use crate::cloud::login::Rejection;
use crate::cloud::{self, Service, told_whole};
use crate::trust::by_password;

/// What Keystone has said is believed for so long: a token that it revokes is good for no longer here.
const BELIEVED: Duration = Duration::from_secs(60);
/// Answers that are kept. Anybody can show a token that is none.
const MAX_KEPT: usize = 10_000;
/// Trusts that are looked at for one that fits.
const MAX_LOOKED_AT: usize = 10;

type Kept<K, V> = Mutex<HashMap<K, (Instant, V)>>;

/// The Keystone of one cloud.
pub struct Keystone {
    /// The user to whom others hand on their rights.
    pub(crate) trustee: CloudConfig,
    /// Sends what comes with a token of its own.
    session: OnceCell<AsyncOpenStack>,
    trustee_id: OnceCell<String>,
    /// The last rejection of the trustee's password.
    trustee_rejection: Mutex<Option<Rejection>>,
    holders: Kept<[u8; 32], Option<Holder>>,
    trusts: Kept<[u8; 32], String>,
}

/// Whose a token is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The user's name.
    pub user: String,
    /// And their id.
    pub user_id: String,
    /// The id of the project that the token is for.
    pub project: String,
    /// The names of the user's roles there, and their ids.
    pub roles: Vec<(String, String)>,
    /// Whether the project is one of which administrators administer the cloud.
    pub may_administer: bool,
    /// When the token ends.
    pub expires: SystemTime,
}

impl std::fmt::Debug for Keystone {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Keystone at {}", self.url())
    }
}

fn take<K: std::hash::Hash + Eq, V: Clone>(kept: &Kept<K, V>, key: &K) -> Option<V> {
    let kept = kept.lock().expect("no holder panics");
    let (since, value) = kept.get(key)?;
    (since.elapsed() < BELIEVED).then(|| value.clone())
}

fn keep<K: std::hash::Hash + Eq, V>(kept: &Kept<K, V>, key: K, value: V) {
    let mut kept = kept.lock().expect("no holder panics");
    if kept.len() >= MAX_KEPT {
        kept.retain(|_, (since, _)| since.elapsed() < BELIEVED);
    }
    if kept.len() < MAX_KEPT {
        kept.insert(key, (Instant::now(), value));
    }
}

impl Keystone {
    /// That of an entry of `clouds.yaml`, which has the user to whom others hand on their rights.
    ///
    /// # Errors
    /// There is no such entry, or it has no user with a password.
    pub fn of_cloud(name: &str) -> Result<Self, String> {
        let found = cloud::configuration(&json!({ "cloud": name }), None);
        let mut trustee = found.map_err(|failure| failure.message)?;
        let auth = trustee.auth.as_ref();
        if !auth.is_some_and(|auth| auth.password.is_some() && auth.auth_url.is_some()) {
            return Err(format!(
                "the cloud `{name}` needs auth_url, a user and their password: only those can act by a trust"
            ));
        }
        // Tokens are written nowhere.
        trustee.auth_cache = Some(false);
        Ok(Self {
            trustee,
            session: OnceCell::new(),
            trustee_id: OnceCell::new(),
            trustee_rejection: Mutex::default(),
            holders: Kept::default(),
            trusts: Kept::default(),
        })
    }

    fn url(&self) -> &str {
        let url = self
            .trustee
            .auth
            .as_ref()
            .and_then(|auth| auth.auth_url.as_deref());
        url.unwrap_or_default()
    }

    /// Whose a token is; `None`: nobody's any more, or it is for no project.
    ///
    /// # Errors
    /// Keystone gives no answer.
    pub async fn whose(&self, token: &str) -> Result<Option<Holder>, String> {
        let key: [u8; 32] = Sha256::digest(token).into();
        if let Some(known) = take(&self.holders, &key) {
            return Ok(known);
        }
        let path = "auth/tokens?nocatalog=1";
        let (status, body) = self.ask(Method::GET, path, token, None).await?;
        let holder = match status {
            StatusCode::OK => holder(&body["token"]),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::NOT_FOUND => None,
            _ => return Err(refusal(status, &body)),
        };
        keep(&self.holders, key, holder.clone());
        Ok(holder)
    }

    /// A trust by which the rights of whoever shows a token are handed on to the trustee. It does not end with the token. There is
    /// one for each user, project and set of roles.
    ///
    /// # Errors
    /// Keystone refuses it, or gives no answer.
    pub async fn trust(&self, token: &str) -> Result<String, String> {
        let holder = self.whose(token).await?;
        let holder = holder.ok_or("the token has ended")?;
        let mut roles: Vec<&str> = holder.roles.iter().map(|(_, id)| &**id).collect();
        roles.sort_unstable();
        let key = format!("{} {} {}", holder.user_id, holder.project, roles.join(" "));
        let key: [u8; 32] = Sha256::digest(key).into();
        if let Some(trust) = take(&self.trusts, &key) {
            return Ok(trust);
        }
        let trustee = self
            .trustee_id
            .get_or_try_init(|| self.find_trustee())
            .await?;
        let trust = match self.made(token, &holder, trustee, &roles).await? {
            Some(trust) => trust,
            None => self.make(token, &holder, trustee, &roles).await?,
        };
        keep(&self.trusts, key, trust.clone());
        Ok(trust)
    }

    /// One that was made earlier, for the same.
    async fn made(
        &self,
        token: &str,
        holder: &Holder,
        trustee: &str,
        roles: &[&str],
    ) -> Result<Option<String>, String> {
        let path = format!("OS-TRUST/trusts?trustor_user_id={}", holder.user_id);
        let (status, body) = self.ask(Method::GET, &path, token, None).await?;
        if status != StatusCode::OK {
            return Err(refusal(status, &body));
        }
        let fits = |trust: &&Value| {
            trust["trustee_user_id"] == trustee
                && trust["project_id"] == *holder.project
                && trust["impersonation"] == true
                && trust["expires_at"].is_null()
                && trust["remaining_uses"].is_null()
        };
        let trusts = body["trusts"].as_array().into_iter().flatten().filter(fits);
        for id in trusts
            .filter_map(|trust| trust["id"].as_str())
            .take(MAX_LOOKED_AT)
        {
            let path = format!("OS-TRUST/trusts/{id}");
            let (status, body) = self.ask(Method::GET, &path, token, None).await?;
            let its = body["trust"]["roles"].as_array().into_iter().flatten();
            let mut its: Vec<&str> = its.filter_map(|role| role["id"].as_str()).collect();
            its.sort_unstable();
            if status == StatusCode::OK && its == roles {
                return Ok(Some(id.to_owned()));
            }
        }
        Ok(None)
    }

    async fn make(
        &self,
        token: &str,
        holder: &Holder,
        trustee: &str,
        roles: &[&str],
    ) -> Result<String, String> {
        let roles: Vec<Value> = roles.iter().map(|id| json!({ "id": id })).collect();
        let body = json!({ "trust": {
            "trustor_user_id": holder.user_id,
            "trustee_user_id": trustee,
            "project_id": holder.project,
            "impersonation": true,
            "expires_at": null,
            "roles": roles,
        }});
        let path = "OS-TRUST/trusts";
        let (status, body) = self.ask(Method::POST, path, token, Some(&body)).await?;
        match body["trust"]["id"].as_str() {
            Some(id) if status.is_success() => Ok(id.to_owned()),
            _ => Err(refusal(status, &body)),
        }
    }

    /// The id of the trustee: a login tells it.
    async fn find_trustee(&self) -> Result<String, String> {
        let last_rejection = || self.trustee_rejection.lock().expect("no holder panics");
        let previous = last_rejection().clone();
        if let Some(rejection) = previous.as_ref().filter(|it| it.is_active(Instant::now())) {
            return Err(rejection.message());
        }
        let auth = serde_json::to_value(&self.trustee.auth).map_err(|error| error.to_string())?;
        let body = by_password(|field| auth[field].as_str().map(str::to_owned));
        let asked = self.ask(Method::POST, "auth/tokens", "", Some(&body));
        let (status, body) = asked.await?;
        if let Some(id) = body["token"]["user"]["id"].as_str() {
            return Ok(id.to_owned());
        }
        let reason = format!("the user of --keystone: {}", refusal(status, &body));
        if status == StatusCode::UNAUTHORIZED {
            let rejection = Rejection::after(previous.as_ref(), reason.clone(), Instant::now());
            *last_rejection() = Some(rejection);
        }
        Err(reason)
    }

    /// Asks as whoever shows a token; empty: as nobody.
    async fn ask(
        &self,
        method: Method,
        path: &str,
        token: &str,
        body: Option<&Value>,
    ) -> Result<(StatusCode, Value), String> {
        let kind = Service::Identity.service_type();
        let connect = async || {
            let mut session = AsyncOpenStack::new_impl(&self.trustee, Auth::None)?;
            // Nobody else is to be asked as.
            session.set_max_auth_retries(0);
            session.discover_service_endpoint(&kind).await?;
            Ok::<_, openstack_sdk::OpenStackError>(session)
        };
        let session = self.session.get_or_try_init(connect).await;
        let session = session.map_err(|error| told_whole(&error))?;
        let endpoint = session.get_service_endpoint(&kind, None).await;
        let endpoint = endpoint.map_err(|error| told_whole(&error))?;
        let url = endpoint
            .build_request_url(path)
            .map_err(|error| told_whole(&error))?;
        let mut shown = HeaderValue::from_str(token).map_err(|_| "this can be no token")?;
        shown.set_sensitive(true);
        let request = http::Request::builder()
            .method(method)
            .uri(url.as_str())
            .header("Accept", "application/json")
            .header("Content-Type", "application/json");
        let request = match token {
            "" => request,
            _ => request
                .header("X-Auth-Token", shown.clone())
                .header("X-Subject-Token", shown),
        };
        let body = body
            .map(|body| body.to_string().into_bytes())
            .unwrap_or_default();
        let answer = session.rest_async(request, body).await;
        let answer = answer.map_err(|error| told_whole(&error))?;
        let status = StatusCode::from_u16(answer.status().as_u16()).unwrap_or_default();
        Ok((
            status,
            serde_json::from_slice(answer.body()).unwrap_or_default(),
        ))
    }
}

fn refusal(status: StatusCode, body: &Value) -> String {
    let message = body["error"]["message"].as_str();
    let message = message.unwrap_or("no reason given").trim_end_matches('.');
    format!("Keystone: {status}: {message}")
}

/// What Keystone says of a token. One that is for no project can't be used here.
fn holder(token: &Value) -> Option<Holder> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let roles = token["roles"].as_array().into_iter().flatten();
    Some(Holder {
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
    fn only_a_token_for_a_project_is_somebodys_here() {
        let mut token = json!({
            "user": { "id": "u1", "name": "ann" },
            "project": { "id": "p1", "name": "web" },
            "roles": [{ "id": "r1", "name": "member" }],
            "expires_at": "2030-01-01T00:00:00.000000Z",
        });
        let found = holder(&token).expect("a holder");
        assert_eq!((&*found.user, &*found.project), ("ann", "p1"));
        assert_eq!(found.roles, [("member".to_owned(), "r1".to_owned())]);
        assert!(found.may_administer);
        token["is_admin_project"] = false.into();
        assert!(!holder(&token).expect("a holder").may_administer);
        token["project"] = Value::Null;
        assert_eq!(holder(&token), None);
    }
}

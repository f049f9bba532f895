//! Client for the simulated cloud. Like real cloud SDKs, the client retries requests with an
//! ambiguous outcome and reuses the idempotency key.

use anneal_terraform::value::{Value, ValueExt as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use reqwest::{Client, Method, RequestBuilder, StatusCode};
use serde_json::{Value as Json, json};

use crate::objects::{number, numbers, set, text, texts};

/// Timeout for each attempt at a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of attempts per request.
const MAX_ATTEMPTS: u32 = 20;
/// Delay between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// HTTP client for the simulated cloud.
#[derive(Clone, Debug)]
pub(crate) struct CloudClient {
    url: String,
    client: Client,
    /// The simulated credentials: the contents of the `REHEARSAL_CREDENTIALS` file at the time when
    /// the provider was configured. Calls fail once the file differs.
    key: Option<String>,
}

impl Default for CloudClient {
    /// Returns the client of a provider that is not configured yet.
    fn default() -> Self {
        Self {
            url: String::new(),
            // Loading the system's certificates would take longer than most tests' calls.
            client: Client::builder()
                .tls_certs_only([])
                .build()
                .expect("the settings are valid"),
            key: None,
        }
    }
}

impl CloudClient {
    /// A `token` that names a directory simulates the credentials of another account.
    pub(crate) fn new(url: &str, token: Option<&str>) -> Self {
        let account = token.filter(|token| token.starts_with("file://"));
        let url = account.unwrap_or(url);
        Self {
            url: url.trim_end_matches('/').to_owned(),
            key: current_key(),
            ..Self::default()
        }
    }

    /// Sends a request and returns the response body, or `None` if the object does not exist.
    async fn call(
        &self,
        method: Method,
        path: &str,
        object: &Value,
        body: Option<Json>,
    ) -> Result<Option<Json>, String> {
        if self.url.is_empty() {
            return Err("the provider is not configured: it has no endpoint".to_owned());
        }
        if self.key != current_key() {
            return Err("ExpiredToken: the key is no longer valid".to_owned());
        }
        crate::login::check_token()?;
        if let Some(directory) = self.url.strip_prefix("file://") {
            let (id, unique) = (path.strip_prefix('/'), new_idempotency_key());
            return crate::directory::handle(directory.as_ref(), &method, id, body, &unique)
                .map_err(|error| format!("{directory}: {error}"));
        }
        let stack = text(object, "stack").unwrap_or_default();
        let name = text(object, "name").unwrap_or_default();
        crate::gate::pass(method.as_str(), stack, name).await?;
        let mut request = self
            .client
            .request(method, format!("{}/objects{path}", self.url))
            .header("x-stack", stack)
            .header("x-name", name);
        if !name.is_empty() || !path.is_empty() {
            request = request.header("x-instance", format!("{stack}/{name}"));
        }
        let request = request.body(body.map(|body| body.to_string()).unwrap_or_default());
        let (status, response_body) =
            send_with_retries(request.header("idempotency-key", new_idempotency_key())).await?;
        match status {
            StatusCode::NOT_FOUND => Ok(None),
            status if !status.is_success() => {
                Err(format!("the cloud returned {status}: {response_body}"))
            }
            _ if response_body.is_empty() => Ok(Some(Json::Null)),
            _ => serde_json::from_str(&response_body)
                .map(Some)
                .map_err(|error| error.to_string()),
        }
    }

    /// Creates an object and returns its ID.
    pub(crate) async fn create(&self, object: &Value) -> Result<String, String> {
        let created = self
            .call(Method::POST, "", object, Some(body(object)))
            .await?;
        let id = created.as_ref().and_then(|created| created["id"].as_str());
        id.map(str::to_owned)
            .ok_or_else(|| "the cloud returned no id".to_owned())
    }

    /// Updates an object. Returns `false` if the object does not exist.
    pub(crate) async fn update(&self, id: &str, object: &Value) -> Result<bool, String> {
        let path = format!("/{id}");
        let result = self
            .call(Method::PUT, &path, object, Some(body(object)))
            .await?;
        Ok(result.is_some())
    }

    /// Deletes an object. Succeeds even if the object does not exist.
    pub(crate) async fn delete(&self, id: &str, object: &Value) -> Result<(), String> {
        self.call(Method::DELETE, &format!("/{id}"), object, None)
            .await?;
        Ok(())
    }

    /// Returns the object's current state, or `None` if the object no longer exists.
    pub(crate) async fn read(&self, id: &str, object: &Value) -> Result<Option<Value>, String> {
        let remote = self
            .call(Method::GET, &format!("/{id}"), object, None)
            .await?;
        Ok(remote.map(|remote| merge_remote(object, &remote)))
    }

    /// Lists all objects in the cloud as Terraform values. Each value is a copy of `empty`, with
    /// the attributes that the cloud reports filled in.
    pub(crate) async fn list(&self, empty: &Value) -> Result<Vec<Value>, String> {
        let request = self.client.post(format!("{}/control/inventory", self.url));
        let (_, response_body) = send_with_retries(request).await?;
        let all: Vec<Json> =
            serde_json::from_str(&response_body).map_err(|error| error.to_string())?;
        Ok(all
            .iter()
            .map(|remote| merge_remote(empty, remote))
            .collect())
    }

    /// Finds the object with the same name as `object`.
    pub(crate) async fn find(&self, object: &Value) -> Result<Option<Value>, String> {
        let found = self.call(Method::GET, "", object, None).await?;
        let name = text(object, "name").unwrap_or_default();
        let items = found.as_ref().and_then(|found| found["items"].as_array());
        let mut items = items.into_iter().flatten();
        let remote = items.find(|item| item["name"] == name);
        Ok(remote.map(|remote| merge_remote(object, remote)))
    }
}

/// Returns the currently valid credentials, which are the contents of the file named by
/// `REHEARSAL_CREDENTIALS`. A provider that was configured with older contents fails to
/// authenticate.
fn current_key() -> Option<String> {
    std::fs::read_to_string(std::env::var_os("REHEARSAL_CREDENTIALS")?).ok()
}

/// Sends `request`, retrying on transport errors, 5xx and 429. Returns the last result if all
/// attempts fail.
async fn send_with_retries(request: RequestBuilder) -> Result<(StatusCode, String), String> {
    let mut attempts = 0;
    loop {
        let attempt = request
            .try_clone()
            .ok_or("cannot clone the request for a retry")?;
        let response = async {
            let response = attempt.timeout(REQUEST_TIMEOUT).send().await?;
            Ok::<_, reqwest::Error>((response.status(), response.text().await?))
        };
        let response = response.await;
        attempts += 1;
        let is_final = |status: StatusCode| {
            !status.is_server_error() && status != StatusCode::TOO_MANY_REQUESTS
        };
        match response {
            Ok((status, response_body)) if is_final(status) || attempts == MAX_ATTEMPTS => {
                return Ok((status, response_body));
            }
            Err(error) if attempts == MAX_ATTEMPTS => return Err(error.to_string()),
            _ => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
}

/// Returns an idempotency key that is unique across requests and processes.
fn new_idempotency_key() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.unwrap_or_default().as_nanos();
    let (process, number) = (std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
    format!("provider-{process}-{now}-{number}")
}

fn body(object: &Value) -> Json {
    json!({
        "stack": text(object, "stack").unwrap_or_default(),
        "name": text(object, "name").unwrap_or_default(),
        "value": number(object, "value").unwrap_or_default(),
        "refs": texts(object, "refs"),
        "saw": numbers(object, "saw"),
        "place": text(object, "place"),
    })
}

/// Returns `object` updated with the attributes reported by the cloud.
fn merge_remote(object: &Value, remote: &Json) -> Value {
    let mut object = object.clone();
    let string_field = |name: &str| Value::string(remote[name].as_str().unwrap_or_default());
    for name in ["id", "name"] {
        set(&mut object, name, string_field(name));
    }
    for name in ["stack", "place"] {
        if remote[name]
            .as_str()
            .is_some_and(|string| !string.is_empty())
        {
            set(&mut object, name, string_field(name));
        }
    }
    let value = remote["value"].as_u64().unwrap_or_default();
    // The cloud reports an unset value as 0. Keep such a value unset.
    if value != 0 || number(&object, "value").is_some() {
        set(&mut object, "value", Value::number(value));
    }
    for name in ["refs", "saw"] {
        let has_some = remote[name].as_array().is_some_and(|all| !all.is_empty());
        let is_set = object.get(name).is_some_and(|it| !it.is_null());
        if (has_some || is_set)
            && let Ok(all) = Value::from_json(&remote[name])
        {
            set(&mut object, name, all);
        }
    }
    object
}

//! The simulated cloud, as this provider's objects see it. What it does not answer clearly it is asked again, a creation under the
//! same key: so do the libraries of real clouds.

use anneal_terraform::value::Value;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use reqwest::{Client, Method, RequestBuilder, StatusCode};
use serde_json::{Value as Json, json};

use crate::objects::{number, numbers, set, text, texts, whole};

/// A call is answered within this, or sent again.
const ANSWERED_WITHIN: Duration = Duration::from_secs(2);
/// So often it is sent.
const ATTEMPTS: u32 = 20;
/// Between two of them.
const PAUSE: Duration = Duration::from_millis(50);

/// Where it is.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cloud {
    url: String,
    client: Client,
    /// The contents of the credentials file when the provider was configured.
    key: Option<String>,
}

impl Cloud {
    pub(crate) fn at(url: &str) -> Self {
        Self {
            url: url.trim_end_matches('/').to_owned(),
            client: Client::new(),
            key: current_key(),
        }
    }

    /// None if there is no such object.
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
        let stack = text(object, "stack").unwrap_or_default();
        let name = text(object, "name").unwrap_or_default();
        let mut request = self
            .client
            .request(method, format!("{}/objects{path}", self.url))
            .header("x-stack", stack)
            .header("x-name", name);
        if !name.is_empty() || !path.is_empty() {
            request = request.header("x-instance", format!("{stack}/{name}"));
        }
        let request = request.body(body.map(|body| body.to_string()).unwrap_or_default());
        let (status, told) = answered(request.header("idempotency-key", fresh_key())).await?;
        match status {
            StatusCode::NOT_FOUND => Ok(None),
            status if !status.is_success() => Err(format!("the cloud says {status}: {told}")),
            _ if told.is_empty() => Ok(Some(Json::Null)),
            _ => serde_json::from_str(&told)
                .map(Some)
                .map_err(|error| error.to_string()),
        }
    }

    /// Makes an object; its id.
    pub(crate) async fn create(&self, object: &Value) -> Result<String, String> {
        let made = self
            .call(Method::POST, "", object, Some(body(object)))
            .await?;
        let id = made.as_ref().and_then(|made| made["id"].as_str());
        id.map(str::to_owned)
            .ok_or_else(|| "the cloud gave no id".to_owned())
    }

    /// Whether it was there.
    pub(crate) async fn update(&self, id: &str, object: &Value) -> Result<bool, String> {
        let path = format!("/{id}");
        let done = self
            .call(Method::PUT, &path, object, Some(body(object)))
            .await?;
        Ok(done.is_some())
    }

    /// No matter whether it was there.
    pub(crate) async fn delete(&self, id: &str, object: &Value) -> Result<(), String> {
        self.call(Method::DELETE, &format!("/{id}"), object, None)
            .await?;
        Ok(())
    }

    /// The object as it is now; none if it is gone.
    pub(crate) async fn read(&self, id: &str, object: &Value) -> Result<Option<Value>, String> {
        let there = self
            .call(Method::GET, &format!("/{id}"), object, None)
            .await?;
        Ok(there.map(|there| updated(object, &there)))
    }

    /// All objects, each filled into `empty`.
    pub(crate) async fn list(&self, empty: &Value) -> Result<Vec<Value>, String> {
        let request = self.client.post(format!("{}/control/inventory", self.url));
        let (_, told) = answered(request).await?;
        let all: Vec<Json> = serde_json::from_str(&told).map_err(|error| error.to_string())?;
        Ok(all.iter().map(|there| updated(empty, there)).collect())
    }

    /// The object that has a name.
    pub(crate) async fn find(&self, object: &Value) -> Result<Option<Value>, String> {
        let found = self.call(Method::GET, "", object, None).await?;
        let name = text(object, "name").unwrap_or_default();
        let items = found.as_ref().and_then(|found| found["items"].as_array());
        let mut items = items.into_iter().flatten();
        let there = items.find(|item| item["name"] == name);
        Ok(there.map(|there| updated(object, there)))
    }
}

/// The only key that the cloud accepts now.
fn current_key() -> Option<String> {
    std::fs::read_to_string(std::env::var_os("REHEARSAL_CREDENTIALS")?).ok()
}

/// A clear answer, or why there is none after all attempts.
async fn answered(request: RequestBuilder) -> Result<(StatusCode, String), String> {
    let mut attempts = 0;
    loop {
        let again = request.try_clone().ok_or("a call can't be sent again")?;
        let answer = async {
            let answer = again.timeout(ANSWERED_WITHIN).send().await?;
            Ok::<_, reqwest::Error>((answer.status(), answer.text().await?))
        };
        let answer = answer.await;
        attempts += 1;
        let is_clear = |status: StatusCode| {
            !status.is_server_error() && status != StatusCode::TOO_MANY_REQUESTS
        };
        match answer {
            Ok((status, told)) if is_clear(status) || attempts == ATTEMPTS => {
                return Ok((status, told));
            }
            Err(error) if attempts == ATTEMPTS => return Err(error.to_string()),
            _ => tokio::time::sleep(PAUSE).await,
        }
    }
}

/// One that no other call has, of any process.
fn fresh_key() -> String {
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

/// What is known of an object, with what the cloud says of it.
fn updated(object: &Value, there: &Json) -> Value {
    let mut object = object.clone();
    let word = |name: &str| Value::String(there[name].as_str().unwrap_or_default().to_owned());
    for name in ["id", "name"] {
        set(&mut object, name, word(name));
    }
    for name in ["stack", "place"] {
        if there[name].as_str().is_some_and(|said| !said.is_empty()) {
            set(&mut object, name, word(name));
        }
    }
    let value = there["value"].as_u64().unwrap_or_default();
    // One that was given none has none.
    if value != 0 || number(&object, "value").is_some() {
        set(&mut object, "value", whole(value));
    }
    for name in ["refs", "saw"] {
        let has_some = there[name].as_array().is_some_and(|all| !all.is_empty());
        let is_said = object.get(name).is_some_and(|it| !it.is_null());
        if (has_some || is_said)
            && let Ok(all) = Value::from_json(&there[name])
        {
            set(&mut object, name, all);
        }
    }
    object
}

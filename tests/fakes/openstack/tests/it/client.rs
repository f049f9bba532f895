//! A minimal authenticated HTTP client for the tests.

use anneal_openstack_fake::FakeOpenStack;
use reqwest::Method;
use serde_json::{Value, json};

/// An HTTP client with a Keystone token.
pub(crate) struct Client {
    http: reqwest::Client,
    url: String,
    token: String,
    /// ID of the authenticated user.
    pub(crate) user: String,
}

impl Client {
    /// Logs in using `openrc` environment variables.
    pub(crate) async fn log_in(cloud: &FakeOpenStack, variables: &[(&str, String)]) -> Self {
        let variable = |name: &str| {
            let found = variables.iter().find(|(item, _)| *item == name);
            found
                .map(|(_, value)| value.clone())
                .expect("missing `openrc` variable")
        };
        let domain = json!({ "name": variable("OS_USER_DOMAIN_NAME") });
        let user = json!({
            "name": variable("OS_USERNAME"), "password": variable("OS_PASSWORD"), "domain": domain,
        });
        let project = json!({ "name": variable("OS_PROJECT_NAME"), "domain": domain });
        let credentials = json!({ "auth": {
            "identity": { "methods": ["password"], "password": { "user": user } },
            "scope": { "project": project },
        } });
        let http = anneal_test_support::http_client();
        let endpoint = format!("{}/auth/tokens", cloud.auth_url());
        let response = http
            .post(endpoint)
            .body(credentials.to_string())
            .send()
            .await
            .expect("failed to send the login request");
        assert_eq!(response.status(), 201);
        let token = response.headers()["x-subject-token"]
            .to_str()
            .expect("text")
            .to_owned();
        let text = response
            .text()
            .await
            .expect("failed to read the response body");
        let body: Value = serde_json::from_str(&text).expect("JSON");
        let user = body["token"]["user"]["id"]
            .as_str()
            .expect("missing user ID")
            .to_owned();
        let url = cloud.auth_url().replace("/identity/v3", "");
        Self {
            http,
            url,
            token,
            user,
        }
    }

    /// Sends a request. Returns `None` if the connection is closed without a response.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Option<reqwest::Response> {
        let endpoint = format!("{}{path}", self.url);
        let request = self
            .http
            .request(method, endpoint)
            .header("x-auth-token", &self.token)
            .header("openstack-api-version", "compute 2.96, volume 3.70")
            .body(if body.is_null() {
                String::new()
            } else {
                body.to_string()
            });
        request.send().await.ok()
    }

    /// Sends a request and returns the response's status and JSON body.
    pub(crate) async fn call(&self, method: Method, path: &str, body: Value) -> (u16, Value) {
        let response = self.send(method, path, &body).await.expect("no response");
        let status = response.status().as_u16();
        let text = response
            .text()
            .await
            .expect("failed to read the response body");
        (status, serde_json::from_str(&text).unwrap_or_default())
    }

    pub(crate) async fn get(&self, path: &str) -> (u16, Value) {
        self.call(Method::GET, path, Value::Null).await
    }

    pub(crate) async fn post(&self, path: &str, body: Value) -> (u16, Value) {
        self.call(Method::POST, path, body).await
    }

    pub(crate) async fn put(&self, path: &str, body: Value) -> (u16, Value) {
        self.call(Method::PUT, path, body).await
    }

    pub(crate) async fn delete(&self, path: &str) -> u16 {
        self.call(Method::DELETE, path, Value::Null).await.0
    }

    /// Polls `path` until the response satisfies `predicate`, and returns the body.
    pub(crate) async fn poll_until(
        &self,
        path: &str,
        predicate: impl Fn(u16, &Value) -> bool,
    ) -> Value {
        anneal_test_support::eventually_async(path, async || match self.get(path).await {
            (status, body) if predicate(status, &body) => Ok(body),
            (status, body) => Err(format!("{status}: {body}")),
        })
        .await
    }

    /// Returns the ID of the first object in a listing.
    pub(crate) async fn first_id(&self, path: &str, key: &str) -> String {
        let (_, body) = self.get(path).await;
        body[key][0]["id"]
            .as_str()
            .expect("the listing is empty")
            .to_owned()
    }
}

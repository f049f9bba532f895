//! A small client for the tests: a token, and calls by path.

use anneal_openstack_stand_in::StandIn;
use reqwest::Method;
use serde_json::{Value, json};

/// Somebody who has logged in.
pub(crate) struct Client {
    http: reqwest::Client,
    url: String,
    token: String,
    /// Whose token it is.
    pub(crate) user: String,
}

impl Client {
    /// Logs in with the variables of an `openrc`.
    pub(crate) async fn log_in(cloud: &StandIn, variables: &[(&str, String)]) -> Self {
        let variable = |name: &str| {
            let found = variables.iter().find(|(one, _)| *one == name);
            found
                .map(|(_, value)| value.clone())
                .expect("the variable is there")
        };
        let domain = json!({ "name": variable("OS_USER_DOMAIN_NAME") });
        let user = json!({
            "name": variable("OS_USERNAME"), "password": variable("OS_PASSWORD"), "domain": domain,
        });
        let project = json!({ "name": variable("OS_PROJECT_NAME"), "domain": domain });
        let said = json!({ "auth": {
            "identity": { "methods": ["password"], "password": { "user": user } },
            "scope": { "project": project },
        } });
        let http = reqwest::Client::new();
        let place = format!("{}/auth/tokens", cloud.auth_url());
        let answer = http
            .post(place)
            .body(said.to_string())
            .send()
            .await
            .expect("an answer");
        assert_eq!(answer.status(), 201);
        let token = answer.headers()["x-subject-token"]
            .to_str()
            .expect("text")
            .to_owned();
        let text = answer.text().await.expect("a whole answer");
        let told: Value = serde_json::from_str(&text).expect("JSON");
        let user = told["token"]["user"]["id"]
            .as_str()
            .expect("an id")
            .to_owned();
        let url = cloud.auth_url().replace("/identity/v3", "");
        Self {
            http,
            url,
            token,
            user,
        }
    }

    /// Sends a request; nothing comes back when the connection is cut.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Option<reqwest::Response> {
        let place = format!("{}{path}", self.url);
        let request = self
            .http
            .request(method, place)
            .header("x-auth-token", &self.token)
            .header("openstack-api-version", "compute 2.96, volume 3.70")
            .body(if body.is_null() {
                String::new()
            } else {
                body.to_string()
            });
        request.send().await.ok()
    }

    /// The status and the body of an answer.
    pub(crate) async fn call(&self, method: Method, path: &str, body: Value) -> (u16, Value) {
        let answer = self.send(method, path, &body).await.expect("an answer");
        let status = answer.status().as_u16();
        let text = answer.text().await.expect("a whole answer");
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

    /// Looks until the answer is as it should be.
    pub(crate) async fn until(&self, path: &str, fits: impl Fn(u16, &Value) -> bool) -> Value {
        anneal_test_support::eventually_async(path, async || match self.get(path).await {
            (status, body) if fits(status, &body) => Ok(body),
            (status, body) => Err(format!("{status}: {body}")),
        })
        .await
    }

    /// The id of the first object that a list has.
    pub(crate) async fn first(&self, path: &str, key: &str) -> String {
        let (_, body) = self.get(path).await;
        body[key][0]["id"].as_str().expect("an object").to_owned()
    }
}

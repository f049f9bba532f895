//! Login by a trust: as the user to whom somebody has handed on their rights in a project, with those.
//!
//! The client library knows no trusts, and lets others add ways to log in.

use std::collections::HashMap;

use async_trait::async_trait;
use http::header::CONTENT_TYPE;
use openstack_sdk::config::CloudConfig;
use openstack_sdk_auth_core::{
    Auth, AuthError, AuthPluginRegistration, AuthToken, AuthTokenScope, OpenStackAuthType,
    execute_auth_request,
};
use secrecy::{ExposeSecret as _, SecretString};
use serde_json::{Value, json};

/// The library takes only the names of ways that it knows itself. Nobody has added this one.
const WAY: &str = "v3multifactor";
/// Where the id of the trust stands in a configuration: of its fields one that no login by password has.
const TRUST: &str = "scope";

struct TrustLogin;

static LOGIN: TrustLogin = TrustLogin;

inventory::submit! {
    AuthPluginRegistration { method: &LOGIN }
}

/// The configuration of a session by a trust. `trustee`: whom it names, who logs in with a password.
pub(crate) fn by_trust(trustee: &CloudConfig, trust: &str) -> CloudConfig {
    // What registers the way to log in is only linked if something refers to it.
    std::hint::black_box(&LOGIN);
    let mut config = without_scope(trustee);
    config.auth_type = Some(WAY.to_owned());
    if let Some(auth) = &mut config.auth {
        auth.scope = Some(trust.to_owned());
    }
    config
}

/// The same user and secret, without a project, domain, system scope or trust.
pub(crate) fn without_scope(config: &CloudConfig) -> CloudConfig {
    let mut config = config.clone();
    let uses_trust = config.auth_type.take_if(|name| name == WAY).is_some();
    if let Some(auth) = &mut config.auth {
        if uses_trust {
            auth.scope = None;
        }
        auth.project_id = None;
        auth.project_name = None;
        auth.project_domain_id = None;
        auth.project_domain_name = None;
        auth.domain_id = None;
        auth.domain_name = None;
        auth.system_scope = None;
    }
    config
}

/// What a login by password says, for no project. `given`: the fields of a configuration.
pub(crate) fn by_password(given: impl Fn(&str) -> Option<String>) -> Value {
    let mut user = json!({ "password": given("password") });
    match given("user_id") {
        Some(id) => user["id"] = id.into(),
        None => {
            user["name"] = given("username").into();
            user["domain"] = match given("user_domain_id") {
                Some(id) => json!({ "id": id }),
                None => json!({ "name": given("user_domain_name") }),
            };
        }
    }
    json!({ "auth": { "identity": { "methods": ["password"], "password": { "user": user } } } })
}

#[async_trait]
impl OpenStackAuthType for TrustLogin {
    fn get_supported_auth_methods(&self) -> Vec<&'static str> {
        vec![WAY]
    }

    fn requirements(&self, _hints: Option<&Value>) -> Result<Value, AuthError> {
        let text = json!({ "type": "string" });
        let secret = json!({ "type": "string", "format": "password" });
        Ok(json!({
            "type": "object",
            "required": ["password", TRUST],
            "properties": {
                "password": secret,
                TRUST: text,
                "user_id": text,
                "username": text,
                "user_domain_id": text,
                "user_domain_name": text,
            },
        }))
    }

    fn api_version(&self) -> (u8, u8) {
        (3, 0)
    }

    async fn auth(
        &self,
        client: &reqwest::Client,
        identity: &reqwest::Url,
        values: &HashMap<String, SecretString>,
        _scope: Option<&AuthTokenScope>,
        _hints: Option<&Value>,
    ) -> Result<Auth, AuthError> {
        let given = |name: &str| Some(values.get(name)?.expose_secret().to_owned());
        let mut body = by_password(given);
        body["auth"]["scope"] = json!({ "OS-TRUST:trust": { "id": given(TRUST) } });
        let request = client
            .post(identity.join("auth/tokens")?)
            .header(CONTENT_TYPE, "application/json")
            .body(body.to_string())
            .build()?;
        let response = execute_auth_request(client, request).await?;
        let token = AuthToken::from_reqwest_response(response).await?;
        Ok(Auth::AuthToken(Box::new(token)))
    }
}

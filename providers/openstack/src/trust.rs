//! An authentication plugin that logs in as the trustee with a trust-scoped token.
//!
//! The OpenStack SDK does not support trusts, but allows additional authentication methods to be
//! registered.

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

/// The name under which the plugin is registered. The SDK accepts only a fixed set of method names,
/// so the plugin borrows a name that no other plugin uses.
const AUTH_METHOD: &str = "v3multifactor";
/// The configuration field that carries the trust ID. Password authentication does not use this
/// field.
const TRUST_FIELD: &str = "scope";

struct TrustLogin;

static LOGIN: TrustLogin = TrustLogin;

inventory::submit! {
    AuthPluginRegistration { method: &LOGIN }
}

/// Returns the configuration for a trust-scoped session. `trustee` must hold password credentials.
pub(crate) fn trust_config(trustee: &CloudConfig, trust: &str) -> CloudConfig {
    // Reference the plugin, so that the linker keeps its registration.
    std::hint::black_box(&LOGIN);
    let mut config = without_scope(trustee);
    config.auth_type = Some(AUTH_METHOD.to_owned());
    if let Some(auth) = &mut config.auth {
        auth.scope = Some(trust.to_owned());
    }
    config
}

/// Returns `config` with the same user and secret, but without a project, domain, system scope or
/// trust.
pub(crate) fn without_scope(config: &CloudConfig) -> CloudConfig {
    let mut config = config.clone();
    let uses_trust = config
        .auth_type
        .take_if(|name| name == AUTH_METHOD)
        .is_some();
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

/// Builds the body of an unscoped password login. `given` looks up a configuration field by name.
pub(crate) fn password_login_body(given: impl Fn(&str) -> Option<String>) -> Value {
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
        vec![AUTH_METHOD]
    }

    fn requirements(&self, _hints: Option<&Value>) -> Result<Value, AuthError> {
        let text = json!({ "type": "string" });
        let secret = json!({ "type": "string", "format": "password" });
        Ok(json!({
            "type": "object",
            "required": ["password", TRUST_FIELD],
            "properties": {
                "password": secret,
                TRUST_FIELD: text,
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
        let mut body = password_login_body(given);
        body["auth"]["scope"] = json!({ "OS-TRUST:trust": { "id": given(TRUST_FIELD) } });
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

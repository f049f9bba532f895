//! Obtains an access token for Google Cloud.

use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector};
use object_store::gcp::GoogleCloudStorageBuilder;
use reqwest::Method;
use serde_json::{Value as Json, json};

use crate::environment::Environment;
use crate::error::Error;
use crate::settings::{Settings, invalid, unsupported};
use crate::transport::{METADATA_TIMEOUT, Request, Transport, field, parse_url};

const SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";
const NO_CREDENTIALS: &str = "found no Google credentials; set GOOGLE_CREDENTIALS, or run `gcloud \
    auth application-default login`";

pub(super) async fn resolve(settings: &Settings, transport: &Transport) -> Result<String, Error> {
    let environment = &settings.environment;
    let token = match settings.text_or("access_token", &["GOOGLE_OAUTH_ACCESS_TOKEN"])? {
        Some(token) => token,
        None => match document(settings)? {
            Some(document) => from_document(&document, environment, transport).await?,
            None => from_machine(environment, transport).await?,
        },
    };
    let variables = [
        "GOOGLE_BACKEND_IMPERSONATE_SERVICE_ACCOUNT",
        "GOOGLE_IMPERSONATE_SERVICE_ACCOUNT",
    ];
    let Some(account) = settings.text_or("impersonate_service_account", &variables)? else {
        return Ok(token);
    };
    let resource = |account: &String| format!("projects/-/serviceAccounts/{account}");
    let delegates = settings.list("impersonate_service_account_delegates")?;
    let delegates = delegates.iter().map(resource).collect();
    let account = resource(&account);
    let url = format!("https://iamcredentials.googleapis.com/v1/{account}:generateAccessToken");
    impersonate(transport, &url, &token, delegates).await
}

/// Returns the configured credentials, or else the application default credentials.
fn document(settings: &Settings) -> Result<Option<Json>, Error> {
    let environment = &settings.environment;
    let variables = ["GOOGLE_BACKEND_CREDENTIALS", "GOOGLE_CREDENTIALS"];
    let application = "GOOGLE_APPLICATION_CREDENTIALS";
    let text = match settings.text_or("credentials", &variables)? {
        Some(text) if text.trim_start().starts_with('{') => Some(text),
        Some(path) => Some(environment.read("`credentials`", &path)?),
        None => match environment.variable(&[application]) {
            Some(path) => Some(environment.read(application, path)?),
            None => {
                let path = "~/.config/gcloud/application_default_credentials.json";
                environment.read_optional("gcloud", path)?
            }
        },
    };
    let parse = |text: String| serde_json::from_str(&text);
    (text.map(parse).transpose()).map_err(|_| invalid("credentials", "JSON, or a file of JSON"))
}

async fn from_document(
    document: &Json,
    environment: &Environment,
    transport: &Transport,
) -> Result<String, Error> {
    let source = document.get("source_credentials").unwrap_or(document);
    let token = match field(source, "type")?.as_str() {
        "service_account" => sign_token(source, transport).await?,
        "authorized_user" => {
            let url = source["token_uri"].as_str();
            let url = url.unwrap_or("https://oauth2.googleapis.com/token");
            let mut form = vec![("grant_type", "refresh_token".to_owned())];
            for name in ["client_id", "client_secret", "refresh_token"] {
                form.push((name, field(source, name)?));
            }
            let request = Request::form(parse_url("token_uri", url)?, &form);
            field(&transport.send(request).await?.json()?, "access_token")?
        }
        "external_account" => exchange_token(source, environment, transport).await?,
        _ => {
            let reason = "Anneal does not support the `type` of the Google credentials";
            return Err(Error::Credentials(reason.to_owned()));
        }
    };
    match document["service_account_impersonation_url"].as_str() {
        Some(url) => impersonate(transport, url, &token, document["delegates"].clone()).await,
        None => Ok(token),
    }
}

/// Signs a token with a service account's key, which needs no request.
async fn sign_token(key: &Json, transport: &Transport) -> Result<String, Error> {
    let unusable = |_| Error::Credentials("the service account's key is invalid".to_owned());
    let store = GoogleCloudStorageBuilder::new()
        .with_bucket_name("unused")
        .with_service_account_key(key.to_string())
        .with_http_connector(transport.clone())
        .build()
        .map_err(unusable)?;
    let credential = store.credentials().get_credential().await;
    Ok(credential.map_err(unusable)?.bearer.clone())
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.client.clone()))
    }
}

/// Exchanges another issuer's token, as workload identity federation does.
async fn exchange_token(
    account: &Json,
    environment: &Environment,
    transport: &Transport,
) -> Result<String, Error> {
    let source = &account["credential_source"];
    if let Some(name) = ["environment_id", "executable", "certificate"]
        .into_iter()
        .find(|name| source.get(name).is_some())
    {
        return Err(unsupported(&format!("credential_source.{name}")));
    }
    let mut subject = match source["file"].as_str() {
        Some(path) => environment.read("`credential_source`", path)?,
        None => {
            environment.require_machine_identity("`credential_source.url`")?;
            let mut request = Request::get(parse_url("url", &field(source, "url")?)?);
            for (name, value) in source["headers"].as_object().into_iter().flatten() {
                request = request.header(name, value.as_str().unwrap_or_default());
            }
            let response = transport.send(request).await?.success()?;
            String::from_utf8_lossy(&response.body).into_owned()
        }
    };
    if let Some(name) = source["format"]["subject_token_field_name"].as_str() {
        subject = field(&serde_json::from_str(&subject).unwrap_or_default(), name)?;
    }
    let (audience, kind) = (
        field(account, "audience")?,
        field(account, "subject_token_type")?,
    );
    let form = [
        (
            "grant_type",
            "urn:ietf:params:oauth:grant-type:token-exchange",
        ),
        (
            "requested_token_type",
            "urn:ietf:params:oauth:token-type:access_token",
        ),
        ("scope", SCOPE),
        ("audience", &audience),
        ("subject_token_type", &kind),
        ("subject_token", subject.trim()),
    ];
    let request = Request::form(
        parse_url("token_url", &field(account, "token_url")?)?,
        &form,
    );
    field(&transport.send(request).await?.json()?, "access_token")
}

async fn impersonate(
    transport: &Transport,
    url: &str,
    token: &str,
    delegates: Json,
) -> Result<String, Error> {
    let request = Request::new(Method::POST, parse_url("impersonate_service_account", url)?)
        .header("authorization", format!("Bearer {token}"))
        .header("content-type", "application/json")
        .body(json!({ "scope": [SCOPE], "delegates": delegates }).to_string());
    field(&transport.send(request).await?.json()?, "accessToken")
}

async fn from_machine(environment: &Environment, transport: &Transport) -> Result<String, Error> {
    if !environment.has_machine_identity() {
        return Err(Error::Credentials(NO_CREDENTIALS.to_owned()));
    }
    let host = environment.variable(&["GCE_METADATA_HOST"]);
    let host = host.unwrap_or("169.254.169.254");
    let url = format!("http://{host}/computeMetadata/v1/instance/service-accounts/default/token");
    let request = Request::get(parse_url("GCE_METADATA_HOST", &url)?)
        .header("metadata-flavor", "Google")
        .timeout(METADATA_TIMEOUT);
    let response = transport.send(request).await;
    let token = response.and_then(|response| field(&response.json()?, "access_token"));
    token.map_err(|error| Error::Credentials(format!("{NO_CREDENTIALS} ({error})")))
}

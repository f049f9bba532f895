//! The `http` backend.

use base64::prelude::{BASE64_STANDARD, Engine};
use reqwest::{Method, StatusCode, Url};
use serde_json::{Map, Value as Json, json};

use crate::environment::Environment;
use crate::error::Error;
use crate::settings::{Settings, invalid};
use crate::state::LockHolder;
use crate::transport::{Request, Response, Tls, Transport, parse_url};

const SETTINGS: &str = "address update_method lock_address lock_method unlock_address \
    unlock_method username password headers skip_cert_verification client_ca_certificate_pem \
    client_certificate_pem client_private_key_pem retry_max retry_wait_min retry_wait_max";

pub(crate) struct Http {
    pub(crate) settings: Settings,
    pub(crate) address: Url,
    headers: Vec<(String, String)>,
    transport: Transport,
}

impl Http {
    pub(crate) fn connect(
        values: &Map<String, Json>,
        workspace: &str,
        environment: &Environment,
    ) -> Result<Self, Error> {
        let settings = Settings::new(values, SETTINGS, environment)?;
        if workspace != "default" {
            let reason = "the http backend has only the workspace `default`";
            return Err(Error::Settings(reason.to_owned()));
        }
        let text = |name| setting(&settings, name);
        let mut headers = settings.map("headers")?;
        if let Some(user) = text("username")? {
            let pair = format!("{user}:{}", text("password")?.unwrap_or_default());
            let value = format!("Basic {}", BASE64_STANDARD.encode(pair));
            headers.push(("authorization".to_owned(), value));
        }
        let certificate = text("client_certificate_pem")?;
        let identity = match (certificate, text("client_private_key_pem")?) {
            (Some(certificate), Some(key)) => Some(format!("{certificate}\n{key}")),
            (None, None) => None,
            _ => {
                let expected = "set together with `client_private_key_pem`";
                return Err(invalid("client_certificate_pem", expected));
            }
        };
        let tls = Tls {
            authorities: text("client_ca_certificate_pem")?,
            identity,
            skips_verification: settings.flag("skip_cert_verification")?,
        };
        let address = settings.required("address", &["TF_HTTP_ADDRESS"])?;
        Ok(Self {
            address: parse_url("address", &address)?,
            headers,
            transport: Transport::new(&settings, &tls)?,
            settings,
        })
    }

    pub(crate) async fn send(&self, request: Request) -> Result<Response, Error> {
        self.transport.send(request.headers(&self.headers)).await
    }

    pub(crate) async fn fetch(&self) -> Result<Option<Response>, Error> {
        let response = self.send(Request::get(self.address.clone())).await?;
        match response.status {
            StatusCode::OK => Ok(Some(response)),
            StatusCode::NO_CONTENT | StatusCode::NOT_FOUND => Ok(None),
            _ => Err(response.error()),
        }
    }

    /// Returns the request for `operation`, which is `lock` or `unlock`, if it has an address.
    pub(crate) fn lock_request(&self, operation: &str) -> Result<Option<Request>, Error> {
        let (address, method) = (
            format!("{operation}_address"),
            format!("{operation}_method"),
        );
        let Some(url) = setting(&self.settings, &address)? else {
            return Ok(None);
        };
        let name = setting(&self.settings, &method)?.unwrap_or_else(|| operation.to_uppercase());
        let name = Method::from_bytes(name.as_bytes()).map_err(|_| invalid(&method, "a method"))?;
        let request = Request::new(name, parse_url(&address, &url)?);
        Ok(Some(request.header("content-type", "application/json")))
    }

    pub(crate) async fn lock_holder(&self) -> Result<Option<LockHolder>, Error> {
        let (lock, unlock) = (self.lock_request("lock")?, self.lock_request("unlock")?);
        let Some((lock, unlock)) = lock.zip(unlock) else {
            return Ok(None);
        };
        let id = uuid::Uuid::new_v4().to_string();
        let info = json!({ "ID": id, "Operation": "import", "Who": "anneal" }).to_string();
        let response = self.send(lock.body(info.clone())).await?;
        if matches!(response.status, StatusCode::CONFLICT | StatusCode::LOCKED) {
            return Ok(Some(LockHolder::parse(&response.body)));
        }
        response.success()?;
        match self
            .send(unlock.body(info))
            .await
            .and_then(Response::success)
        {
            Ok(_) => Ok(None),
            Err(error) => Err(Error::Request(format!(
                "cannot release the lock {id}, so run Terraform's `force-unlock`: {error}"
            ))),
        }
    }
}

/// Returns the setting `name`, or else the variable `TF_HTTP_NAME`.
fn setting(settings: &Settings, name: &str) -> Result<Option<String>, Error> {
    settings.text_or(name, &[&format!("TF_HTTP_{}", name.to_uppercase())])
}

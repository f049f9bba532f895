//! The `http` backend.

use std::time::{Duration, SystemTime};

use base64::prelude::{BASE64_STANDARD, Engine};
use reqwest::{Method, StatusCode, Url};
use serde_json::{Map, Value as Json};

use crate::environment::Environment;
use crate::error::Error;
use crate::settings::{Settings, invalid};
use crate::state::LockHolder;
use crate::transport::{Request, Response, Tls, Transport, parse_url};

pub(crate) const SETTINGS: &str = "address update_method lock_address lock_method unlock_address \
    unlock_method username password headers skip_cert_verification client_ca_certificate_pem \
    client_certificate_pem client_private_key_pem retry_max retry_wait_min retry_wait_max";

/// The holder of the lock that only tests whether the state is locked. At most 80 characters.
pub(crate) const PROBE_HOLDER: &str = "Anneal's lock probe (an apply releases it after 4 minutes)";
/// Longer than the three requests of a probe can take.
const PROBE_LIFETIME: Duration = Duration::from_secs(4 * 60);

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

    /// The protocol has no query for the holder, so this takes and releases the lock.
    pub(crate) async fn lock_holder(&self) -> Result<Option<LockHolder>, Error> {
        match self.probe().await? {
            Some(holder) if is_left_probe(&holder, SystemTime::now()) => {
                self.release_probe(&holder).await?;
                self.probe().await
            }
            holder => Ok(holder),
        }
    }

    async fn probe(&self) -> Result<Option<LockHolder>, Error> {
        let probe = LockHolder {
            id: uuid::Uuid::new_v4().to_string(),
            who: PROBE_HOLDER.to_owned(),
            created: humantime::format_rfc3339_seconds(SystemTime::now()).to_string(),
        };
        let mut response = self.send_probe("lock", &probe).await;
        if is_ambiguous(&response) {
            // Some servers release any lock, so find out whether the probe holds this one.
            response = self.send_probe("lock", &probe).await;
        }
        let may_hold = is_ambiguous(&response);
        let holder = response.and_then(|response| match response {
            Some(response)
                if matches!(response.status, StatusCode::CONFLICT | StatusCode::LOCKED) =>
            {
                Ok(Some(LockHolder::parse(&response.body)))
            }
            response => response.map(Response::success).transpose().map(|_| None),
        });
        match holder {
            Err(error) if may_hold => Err(left_probe(&probe, &error)),
            Err(error) => Err(error),
            Ok(Some(holder)) if holder.id != probe.id => Ok(Some(holder)),
            Ok(_) => self.release_probe(&probe).await.map(|()| None),
        }
    }

    async fn release_probe(&self, probe: &LockHolder) -> Result<(), Error> {
        let response = self.send_probe("unlock", probe).await;
        let released = response.and_then(|response| response.map(Response::success).transpose());
        released
            .map(drop)
            .map_err(|error| left_probe(probe, &error))
    }

    /// Sends nothing unless the backend has addresses for both `lock` and `unlock`.
    async fn send_probe(
        &self,
        operation: &str,
        probe: &LockHolder,
    ) -> Result<Option<Response>, Error> {
        let can_lock = self
            .lock_request("lock")?
            .and(self.lock_request("unlock")?)
            .is_some();
        let Some(request) = self.lock_request(operation)?.filter(|_| can_lock) else {
            return Ok(None);
        };
        let LockHolder { id, who, created } = probe;
        let info = lock_info(id, "probe", who, created);
        self.send(request.body(info)).await.map(Some)
    }
}

/// Returns whether a request may have had an effect, although it failed.
fn is_ambiguous(response: &Result<Option<Response>, Error>) -> bool {
    match response {
        Ok(response) => {
            (response.as_ref()).is_some_and(|response| response.status.is_server_error())
        }
        Err(error) => matches!(error, Error::Request(_)),
    }
}

/// Returns whether `holder` is a probe whose process can no longer be running.
fn is_left_probe(holder: &LockHolder, now: SystemTime) -> bool {
    let created = humantime::parse_rfc3339_weak(&holder.created);
    holder.who == PROBE_HOLDER && created.is_ok_and(|created| created + PROBE_LIFETIME < now)
}

fn left_probe(probe: &LockHolder, error: &Error) -> Error {
    Error::Request(format!("{error}; the state may remain locked by {probe}"))
}

/// Returns the setting `name`, or else the variable `TF_HTTP_NAME`.
fn setting(settings: &Settings, name: &str) -> Result<Option<String>, Error> {
    settings.text_or(name, &[&format!("TF_HTTP_{}", name.to_uppercase())])
}

/// Describes a lock with all of Terraform's fields, because GitLab requires each.
pub(crate) fn lock_info(id: &str, operation: &str, who: &str, created: &str) -> String {
    let info = serde_json::json!({
        "ID": id,
        "Operation": operation,
        "Info": "",
        "Who": who,
        "Version": env!("CARGO_PKG_VERSION"),
        "Created": created,
        "Path": "",
    });
    info.to_string()
}

//! Takes Terraform's lock on a state, and replaces or deletes the state.
//!
//! The caller chooses the id of its lock, and stores the id first. Locking again with the same id
//! succeeds, which is how a caller recovers its lock after a crash or a lost response.

mod azure;
mod gcs;
mod http;
mod s3;
#[cfg(test)]
mod tests;

use std::time::SystemTime;

use base64::prelude::{BASE64_STANDARD, Engine};
use md5::{Digest, Md5};
use reqwest::header::HeaderMap;

use crate::connection::{Backend, Client, Connection};
use crate::environment::Environment;
use crate::error::Error;
use crate::http::lock_info;
use crate::state::{LockHolder, State};
use crate::transport::Request;

/// The settings that decide where and how a state is written, and the variables that supply their
/// defaults.
const DESTINATION: &[(&str, &str, &[&str])] = &[
    ("http", "address", &["TF_HTTP_ADDRESS"]),
    ("http", "update_method", &["TF_HTTP_UPDATE_METHOD"]),
    ("http", "lock_address", &["TF_HTTP_LOCK_ADDRESS"]),
    ("http", "lock_method", &["TF_HTTP_LOCK_METHOD"]),
    ("http", "unlock_address", &["TF_HTTP_UNLOCK_ADDRESS"]),
    ("http", "unlock_method", &["TF_HTTP_UNLOCK_METHOD"]),
    ("s3", "region", &["AWS_REGION", "AWS_DEFAULT_REGION"]),
    (
        "s3",
        "endpoint",
        &["AWS_ENDPOINT_URL_S3", "AWS_S3_ENDPOINT", "AWS_ENDPOINT_URL"],
    ),
    (
        "s3",
        "dynamodb_endpoint",
        &[
            "AWS_ENDPOINT_URL_DYNAMODB",
            "AWS_DYNAMODB_ENDPOINT",
            "AWS_ENDPOINT_URL",
        ],
    ),
    ("s3", "sse_customer_key", &["AWS_SSE_CUSTOMER_KEY"]),
    (
        "gcs",
        "storage_custom_endpoint",
        &[
            "GOOGLE_BACKEND_STORAGE_CUSTOM_ENDPOINT",
            "GOOGLE_STORAGE_CUSTOM_ENDPOINT",
        ],
    ),
    ("gcs", "encryption_key", &["GOOGLE_ENCRYPTION_KEY"]),
    ("gcs", "kms_encryption_key", &["GOOGLE_KMS_ENCRYPTION_KEY"]),
    ("azurerm", "environment", &["ARM_ENVIRONMENT"]),
    ("azurerm", "snapshot", &["ARM_SNAPSHOT"]),
];

impl Backend {
    /// Copies the address, the lock and the encryption from `environment` into the settings, so that
    /// a writer on another machine agrees with Terraform on this one. Copies no login.
    #[must_use]
    pub fn with_destination_from(mut self, environment: &Environment) -> Self {
        let ignores_endpoints = environment.is_true("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS");
        for (kind, name, variables) in DESTINATION {
            let is_set =
                (self.settings.get(*name)).is_some_and(|value| !value.is_null() && value != "");
            let mut variables = variables.to_vec();
            variables.retain(|variable| !ignores_endpoints || *variable != "AWS_ENDPOINT_URL");
            if *kind == self.kind
                && !is_set
                && let Some(value) = environment.variable(&variables)
            {
                self.settings.insert((*name).to_owned(), value.into());
            }
        }
        self
    }
}

/// The content of a backend at one moment, which need not be a readable state.
#[derive(Default)]
pub struct Content {
    /// Empty if no state exists.
    pub bytes: Vec<u8>,
    /// The headers that describe the object, or `None` if no object exists.
    headers: Option<HeaderMap>,
}

impl Content {
    /// Returns the header that names the object's version, or `None` if no object exists.
    fn version(&self, name: &str) -> Result<Option<&str>, Error> {
        let missing = || Error::Request(format!("the server did not send the header {name}"));
        let versions = self.headers.as_ref().map(|headers| headers.get(name));
        let versions = versions.map(|value| value.and_then(|value| value.to_str().ok()));
        versions.map(|value| value.ok_or_else(missing)).transpose()
    }
}

/// A lock as Terraform's users see it.
pub struct Lock {
    /// A UUID.
    id: String,
    info: String,
}

impl Lock {
    pub fn new(id: &str, who: &str, created: SystemTime) -> Self {
        let created = humantime::format_rfc3339_seconds(created).to_string();
        Self {
            id: id.to_owned(),
            info: lock_info(id, "publish", who, &created),
        }
    }

    /// Interprets the information of a lock that prevented this one from being taken.
    fn against(&self, info: &[u8]) -> Locking {
        let holder = LockHolder::parse(info);
        if holder.id == self.id {
            Locking::Taken
        } else {
            Locking::HeldBy(holder)
        }
    }
}

/// The result of an attempt to lock a state.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub enum Locking {
    /// The caller holds the lock, or the backend is configured without one.
    Taken,
    HeldBy(LockHolder),
}

impl Connection {
    /// Reads the state's object without interpreting it.
    pub async fn content(&self) -> Result<Content, Error> {
        let content = self.fetch().await?.map(|response| Content {
            bytes: response.body,
            headers: Some(response.headers),
        });
        Ok(content.unwrap_or_default())
    }

    /// Tries once to take the lock. After an error, the caller may hold the lock.
    pub async fn lock(&self, lock: &Lock) -> Result<Locking, Error> {
        match &self.client {
            Client::S3(client) => s3::lock(client, lock).await,
            Client::Gcs(client) => gcs::lock(client, lock).await,
            Client::Azure(client) => azure::lock(client, lock).await,
            Client::Http(client) => http::lock(client, lock).await,
        }
    }

    /// Releases a lock that [`Self::lock`] has just taken. Some `http` servers release any lock,
    /// whatever its id.
    pub async fn unlock(&self, lock: &Lock) -> Result<(), Error> {
        match &self.client {
            Client::S3(client) => s3::unlock(client, lock).await,
            Client::Gcs(client) => gcs::unlock(client, lock).await,
            Client::Azure(client) => azure::unlock(client, lock).await,
            Client::Http(client) => http::unlock(client, lock).await,
        }
    }

    /// Replaces `before`, which was read under `lock`. Except with `http`, the server refuses the
    /// write if the object has changed since. After an error, the state may have been written.
    pub async fn write(&self, lock: &Lock, before: &Content, state: &[u8]) -> Result<(), Error> {
        match &self.client {
            Client::S3(client) => s3::write(client, before, state).await,
            Client::Gcs(client) => gcs::write(client, before, state).await,
            Client::Azure(client) => azure::write(client, lock, before, state).await,
            Client::Http(client) => http::write(client, lock, state).await,
        }
    }

    /// Takes the lock, and deletes the state. Fails unless the state is still `expected`.
    pub async fn delete(&self, expected: &State) -> Result<(), Error> {
        let id = uuid::Uuid::new_v4().to_string();
        let lock = Lock::new(&id, "anneal", SystemTime::now());
        let deleted = match self.lock(&lock).await {
            Ok(Locking::Taken) => self.delete_locked(&lock, expected).await,
            Ok(Locking::HeldBy(holder)) => {
                return Err(Error::Request(format!("the state is locked by {holder}")));
            }
            Err(error) => Err(error),
        };
        // A lease ends with its blob.
        if deleted.is_ok() && matches!(self.client, Client::Azure(_)) {
            return Ok(());
        }
        let unlocked = self.unlock(&lock).await;
        deleted.and(unlocked)
    }

    async fn delete_locked(&self, lock: &Lock, expected: &State) -> Result<(), Error> {
        let before = self.content().await?;
        if before.bytes != expected.bytes {
            return Err(Error::Request("the state has changed".to_owned()));
        }
        match &self.client {
            Client::S3(client) => s3::delete(client, &before).await,
            Client::Gcs(client) => gcs::delete(client, &before).await,
            Client::Azure(client) => azure::delete(client, lock).await,
            Client::Http(_) => Err(Error::Request(
                "Anneal deletes no state from the http backend".to_owned(),
            )),
        }
    }
}

/// Adds a JSON body with its checksum.
fn with_json(request: Request, body: &[u8]) -> Request {
    request
        .header("content-type", "application/json")
        .header("content-md5", BASE64_STANDARD.encode(Md5::digest(body)))
        .body(body.to_vec())
}

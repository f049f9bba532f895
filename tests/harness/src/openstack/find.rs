//! Finds and deletes OpenStack objects by name prefix.

use std::time::{Duration, Instant};

use anneal_openstack_fake::ServiceType;
use axum::http::Method;
use serde_json::Value;
use tokio::time::sleep;

use super::{OpenStack, PAGE};

/// Interval between cleanup attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// An OpenStack object kind: its service, collection path, and JSON key in request and response
/// bodies.
#[derive(Debug)]
pub struct ObjectKind {
    pub service: ServiceType,
    pub path: &'static str,
    pub key: &'static str,
}

pub static NETWORK: ObjectKind = ObjectKind {
    service: ServiceType::Network,
    path: "networks",
    key: "network",
};
pub static SUBNET: ObjectKind = ObjectKind {
    service: ServiceType::Network,
    path: "subnets",
    key: "subnet",
};
pub static PORT: ObjectKind = ObjectKind {
    service: ServiceType::Network,
    path: "ports",
    key: "port",
};
pub static SERVER: ObjectKind = ObjectKind {
    service: ServiceType::Compute,
    path: "servers",
    key: "server",
};
pub static VOLUME: ObjectKind = ObjectKind {
    service: ServiceType::BlockStorage,
    path: "volumes",
    key: "volume",
};

/// Object kinds in a valid deletion order.
static KINDS: [&ObjectKind; 5] = [&SERVER, &VOLUME, &PORT, &SUBNET, &NETWORK];

/// An object whose name matched the prefix.
#[derive(Debug)]
pub struct FoundObject {
    kind: &'static ObjectKind,
    id: String,
    pub name: String,
}

impl OpenStack {
    /// Returns the objects of all known kinds whose names start with `prefix`.
    ///
    /// # Errors
    ///
    /// Returns an error if a list request fails.
    pub async fn find(&self, prefix: &str) -> Result<Vec<FoundObject>, String> {
        let mut found = Vec::new();
        for kind in KINDS {
            let path = format!("{}?limit={PAGE}", kind.path);
            for object in self.list(&kind.service, &path, kind.path).await? {
                let text = |key: &str| object[key].as_str().unwrap_or_default().to_owned();
                let (id, name) = (text("id"), text("name"));
                if name.starts_with(prefix) {
                    found.push(FoundObject { kind, id, name });
                }
            }
        }
        Ok(found)
    }

    /// Deletes all objects whose names start with `prefix`, including objects whose create response
    /// was lost.
    ///
    /// # Errors
    ///
    /// Returns an error if objects remain after `timeout`.
    pub async fn sweep(&self, prefix: &str, timeout: Duration) -> Result<(), String> {
        let start = Instant::now();
        loop {
            let remaining = match self.find(prefix).await {
                Ok(found) if found.is_empty() => return Ok(()),
                Ok(found) => self.delete_all(&found).await,
                Err(error) => error,
            };
            if start.elapsed() > timeout {
                return Err(remaining);
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Tries to delete each object, and continues after errors. An object that is still in use
    /// cannot be deleted yet, so the caller retries.
    ///
    /// Returns a description of the last object for the caller's timeout message: the error if its
    /// delete failed, and its name otherwise.
    async fn delete_all(&self, found: &[FoundObject]) -> String {
        let mut remaining = String::new();
        for FoundObject { kind, id, name } in found {
            let path = format!("{}/{id}", kind.path);
            let response = self.request(Method::DELETE, &kind.service, &path, Value::Null);
            remaining = response.await.err().unwrap_or_else(|| name.clone());
        }
        remaining
    }
}

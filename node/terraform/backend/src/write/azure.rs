//! Locks and writes a state in the `azurerm` backend. The lock is an unlimited lease on the state's
//! blob, whose metadata describes the holder.

use base64::prelude::{BASE64_STANDARD, Engine};
use reqwest::header::HeaderMap;
use reqwest::{Method, StatusCode};

use super::{Content, Lock, Locking, with_json};
use crate::azure::Azure;
use crate::error::Error;
use crate::transport::Request;

const LEASE_ID: &str = "x-ms-lease-id";
const LOCK_INFO: &str = "x-ms-meta-terraformlockid";

pub(super) async fn lock(azure: &Azure, lock: &Lock) -> Result<Locking, Error> {
    // Azure grants this request again to the holder of the proposed id.
    let acquire = operation(azure, "lease")
        .header("x-ms-lease-action", "acquire")
        .header("x-ms-lease-duration", "-1")
        .header("x-ms-proposed-lease-id", &lock.id);
    let mut response = azure.send(acquire.clone()).await?;
    if response.code().as_deref() == Some("BlobNotFound") {
        let create = put_blob(azure, b"").header("if-none-match", "*");
        let created = azure.send(create).await?;
        if !matches!(
            created.status,
            StatusCode::CONFLICT | StatusCode::PRECONDITION_FAILED
        ) {
            created.success()?;
        }
        response = azure.send(acquire).await?;
    }
    if response.status == StatusCode::CONFLICT {
        let holder = azure.lock_holder().await?;
        return Ok(Locking::HeldBy(holder.unwrap_or_default()));
    }
    response.success()?;
    let request = set_metadata(azure, lock).await?;
    let request = request.header(LOCK_INFO, BASE64_STANDARD.encode(&lock.info));
    azure.send(request).await?.success().map(|_| Locking::Taken)
}

pub(super) async fn unlock(azure: &Azure, lock: &Lock) -> Result<(), Error> {
    azure
        .send(set_metadata(azure, lock).await?)
        .await?
        .success()?;
    let release = operation(azure, "lease")
        .header("x-ms-lease-action", "release")
        .header(LEASE_ID, &lock.id);
    azure.send(release).await?.success().map(drop)
}

pub(super) async fn write(
    azure: &Azure,
    lock: &Lock,
    before: &Content,
    state: &[u8],
) -> Result<(), Error> {
    if azure.settings.flag_or("snapshot", &["ARM_SNAPSHOT"])? == Some(true) {
        let snapshot = operation(azure, "snapshot").header(LEASE_ID, &lock.id);
        azure.send(snapshot).await?.success()?;
    }
    let mut request = put_blob(azure, state).header(LEASE_ID, &lock.id);
    if let Some((headers, tag)) = before.headers.as_ref().zip(before.version("etag")?) {
        request = request.header("if-match", tag).headers(&metadata(headers));
    }
    azure.send(request).await?.success().map(drop)
}

/// Azure refuses to delete a blob that has snapshots, which may be the only copies of older states.
pub(super) async fn delete(azure: &Azure, lock: &Lock) -> Result<(), Error> {
    let request = Request::new(Method::DELETE, azure.url.clone()).header(LEASE_ID, &lock.id);
    azure.send(request).await?.success().map(drop)
}

fn operation(azure: &Azure, name: &str) -> Request {
    let mut url = azure.url.clone();
    url.query_pairs_mut().append_pair("comp", name);
    Request::new(Method::PUT, url)
}

fn put_blob(azure: &Azure, body: &[u8]) -> Request {
    let request = Request::new(Method::PUT, azure.url.clone());
    with_json(request.header("x-ms-blob-type", "BlockBlob"), body)
}

/// Returns the request that keeps the blob's metadata, except for the lock's information.
async fn set_metadata(azure: &Azure, lock: &Lock) -> Result<Request, Error> {
    let blob = azure.send(Request::new(Method::HEAD, azure.url.clone()));
    let mut kept = metadata(&blob.await?.success()?.headers);
    kept.retain(|(name, _)| name != LOCK_INFO);
    let request = operation(azure, "metadata").header(LEASE_ID, &lock.id);
    Ok(request.headers(&kept))
}

/// Returns a blob's metadata, which every write replaces as a whole.
fn metadata(headers: &HeaderMap) -> Vec<(String, String)> {
    let entries = headers.iter();
    let entries = entries.filter(|(name, _)| name.as_str().starts_with("x-ms-meta-"));
    entries
        .filter_map(|(name, value)| Some((name.to_string(), value.to_str().ok()?.to_owned())))
        .collect()
}

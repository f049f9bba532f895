//! Locks and writes a state in the `gcs` backend.

use reqwest::{Method, StatusCode};

use super::{Content, Lock, Locking, with_json};
use crate::error::Error;
use crate::gcs::Gcs;
use crate::transport::{Request, Response};

const GENERATION: &str = "x-goog-generation";
/// Makes a request depend on the object's generation, which is 0 if no object exists.
const IF_GENERATION: &str = "x-goog-if-generation-match";

pub(super) async fn lock(gcs: &Gcs, lock: &Lock) -> Result<Locking, Error> {
    let request = Request::new(Method::PUT, gcs.lock_url.clone()).header(IF_GENERATION, "0");
    let response = gcs.send(with_json(request, lock.info.as_bytes())).await?;
    if response.status != StatusCode::PRECONDITION_FAILED {
        return response.success().map(|_| Locking::Taken);
    }
    let held = fetch_lock(gcs).await?;
    Ok(lock.against(&held.map(|held| held.body).unwrap_or_default()))
}

async fn fetch_lock(gcs: &Gcs) -> Result<Option<Response>, Error> {
    let response = gcs.send(Request::get(gcs.lock_url.clone())).await?;
    response.object("NoSuchKey")
}

pub(super) async fn unlock(gcs: &Gcs, lock: &Lock) -> Result<(), Error> {
    let held = fetch_lock(gcs).await?;
    let Some(own) = held.filter(|held| lock.against(&held.body) == Locking::Taken) else {
        return Ok(());
    };
    let request = Request::new(Method::DELETE, gcs.lock_url.clone())
        .header(IF_GENERATION, own.header(GENERATION).unwrap_or("0"));
    gcs.send(request).await?.success().map(drop)
}

pub(super) async fn write(gcs: &Gcs, before: &Content, state: &[u8]) -> Result<(), Error> {
    let mut request = Request::new(Method::PUT, gcs.state_url.clone())
        .header(IF_GENERATION, before.version(GENERATION)?.unwrap_or("0"))
        .headers(&gcs.customer_key);
    let key = (gcs.settings).text_or("kms_encryption_key", &["GOOGLE_KMS_ENCRYPTION_KEY"])?;
    if let Some(key) = key {
        request = request.header("x-goog-encryption-kms-key-name", key);
    }
    gcs.send(with_json(request, state))
        .await?
        .success()
        .map(drop)
}

pub(super) async fn delete(gcs: &Gcs, before: &Content) -> Result<(), Error> {
    let request = Request::new(Method::DELETE, gcs.state_url.clone())
        .header(IF_GENERATION, before.version(GENERATION)?.unwrap_or("0"));
    gcs.send(request).await?.success().map(drop)
}

//! Locks and writes a state in the `http` backend.

use reqwest::{Method, StatusCode};

use super::{Lock, Locking, with_json};
use crate::error::Error;
use crate::http::Http;
use crate::settings::invalid;
use crate::transport::Request;

pub(super) async fn lock(http: &Http, lock: &Lock) -> Result<Locking, Error> {
    let Some(request) = http.lock_request("lock")? else {
        return Ok(Locking::Taken);
    };
    if http.lock_request("unlock")?.is_none() {
        return Err(invalid(
            "unlock_address",
            "set together with `lock_address`",
        ));
    }
    let response = http.send(with_json(request, lock.info.as_bytes())).await?;
    match response.status {
        StatusCode::OK => Ok(Locking::Taken),
        StatusCode::CONFLICT | StatusCode::LOCKED => Ok(lock.against(&response.body)),
        _ => Err(response.error()),
    }
}

pub(super) async fn unlock(http: &Http, lock: &Lock) -> Result<(), Error> {
    let (Some(_), Some(request)) = (http.lock_request("lock")?, http.lock_request("unlock")?)
    else {
        return Ok(());
    };
    let response = http.send(with_json(request, lock.info.as_bytes())).await?;
    response.success().map(drop)
}

pub(super) async fn write(http: &Http, lock: &Lock, state: &[u8]) -> Result<(), Error> {
    let name = (http.settings).text_or("update_method", &["TF_HTTP_UPDATE_METHOD"])?;
    let method = Method::from_bytes(name.as_deref().unwrap_or("POST").as_bytes());
    let method = method.map_err(|_| invalid("update_method", "a method"))?;
    let mut url = http.address.clone();
    if http.lock_request("lock")?.is_some() {
        url.query_pairs_mut().append_pair("ID", &lock.id);
    }
    let response = http
        .send(with_json(Request::new(method, url), state))
        .await?;
    response.success().map(drop)
}

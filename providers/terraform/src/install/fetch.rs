//! Gets documents and files from the servers that settings name, and from those that they refer to.

use std::error::Error as _;
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use reqwest::header::{AUTHORIZATION, LOCATION};
use reqwest::{Response, StatusCode, Url};
use ring::digest::{Context, SHA256};
use tokio::fs::File;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::digest::hex;
use super::error::Error;
use super::settings::Token;

/// A document is not longer. The longest that is known, the versions of a provider with hundreds of them, has 1 MB.
const DOCUMENT_MAX_BYTES: usize = 32 * 1024 * 1024;
/// A packed provider is not larger. The largest that is known has less than 200 MB.
const FILE_MAX_BYTES: u64 = 2 * 1024 * 1024 * 1024;
/// How long a server may be silent.
const PATIENCE: Duration = Duration::from_secs(60);
/// So often one address refers to another. Two are usual.
const DETOURS_MAX: usize = 10;
/// What to do when a server gives nothing.
const ELSEWHERE: &str = "try again, or name a folder or a mirror that has the provider (anneal provider install SOURCE --from)";

/// An address that programs may come from: nobody may change them on their way.
pub(super) fn read_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|error| format!("`{text}` is no URL: {error}"))?;
    if is_safe(&url) {
        Ok(url)
    } else {
        Err(format!("`{text}` does not begin with https://"))
    }
}

/// Encrypted, or on this very host.
fn is_safe(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    let address: Result<IpAddr, _> = host.trim_matches(['[', ']']).parse();
    let is_here = address.map_or(host == "localhost", |address| address.is_loopback());
    url.scheme() == "https" && !host.is_empty() || url.scheme() == "http" && is_here
}

/// A document, and where it came from in the end: what it refers to is relative to that.
pub(super) struct Document {
    pub(super) url: Url,
    pub(super) text: Vec<u8>,
}

impl Document {
    /// The document as JSON.
    pub(super) fn json<T: serde::de::DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.text).map_err(|error| {
            let message = format!("{} is not understood: {error}", shown(&self.url));
            Error::lasting(message, "ask whoever runs this server")
        })
    }

    /// An address that the document names.
    pub(super) fn refers_to(&self, text: &str) -> Result<Url, Error> {
        let url = self.url.join(text).ok().filter(is_safe);
        url.ok_or_else(|| {
            let message = format!("{} refers to `{text}`", shown(&self.url));
            Error::lasting(message, "only https:// is followed")
        })
    }
}

/// A document; none if the server has none there.
pub(super) async fn document(url: &Url, token: Option<&Token>) -> Result<Option<Document>, Error> {
    let Some(mut answer) = answer(url, token).await? else {
        return Ok(None);
    };
    let mut text = Vec::new();
    while let Some(part) = next(&mut answer, url).await? {
        text.extend_from_slice(&part);
        if text.len() > DOCUMENT_MAX_BYTES {
            return Err(too_long(url, DOCUMENT_MAX_BYTES as u64));
        }
    }
    let url = answer.url().clone();
    Ok(Some(Document { url, text }))
}

/// Writes what is at an address to a file, and gives its SHA-256.
pub(super) async fn download(url: &Url, token: Option<&Token>, to: &Path) -> Result<String, Error> {
    let Some(mut answer) = answer(url, token).await? else {
        let message = format!("{} is not there", shown(url));
        return Err(Error::lasting(message, ELSEWHERE));
    };
    let failed = |error: io::Error| Error::of_path("write to", to, &error);
    let mut file = File::create(to).await.map_err(failed)?;
    let mut context = Context::new(&SHA256);
    let mut length = 0;
    while let Some(part) = next(&mut answer, url).await? {
        length += part.len() as u64;
        if length > FILE_MAX_BYTES {
            return Err(too_long(url, FILE_MAX_BYTES));
        }
        context.update(&part);
        file.write_all(&part).await.map_err(failed)?;
    }
    file.flush().await.map_err(failed)?;
    Ok(hex(context.finish().as_ref()))
}

/// The answer after all detours; none if there is nothing.
async fn answer(url: &Url, token: Option<&Token>) -> Result<Option<Response>, Error> {
    let mut at = url.clone();
    for _ in 0..DETOURS_MAX {
        let mut request = anneal_provider::client_for(at.as_str()).get(at.clone());
        // Whoever it refers to must not learn the secret.
        if let Some(token) = token.filter(|_| at.origin() == url.origin()) {
            request = request.header(AUTHORIZATION, format!("Bearer {}", token.0));
        }
        let answer = timeout(PATIENCE, request.send()).await;
        let answer = answer.map_err(|_| silent(&at))?;
        let answer = answer.map_err(|error| broken(&at, error))?;
        let status = answer.status();
        if status.is_success() {
            return Ok(Some(answer));
        }
        if !status.is_redirection() {
            return unexpected(&at, status).map_or(Ok(None), Err);
        }
        let next = answer
            .headers()
            .get(LOCATION)
            .and_then(|to| to.to_str().ok());
        let next = next.and_then(|to| at.join(to).ok()).filter(is_safe);
        at = next.ok_or_else(|| {
            let message = format!("{} refers to no other address with https://", shown(&at));
            Error::lasting(message, ELSEWHERE)
        })?;
    }
    let message = format!("{} refers to others without an end", shown(url));
    Err(Error::lasting(message, ELSEWHERE))
}

/// What an answer that is neither a success nor a detour means; nothing if it says that there is nothing.
fn unexpected(url: &Url, status: StatusCode) -> Option<Error> {
    let message = format!("{} was answered with {status}", shown(url));
    let host = url.host_str().unwrap_or_default();
    match status.as_u16() {
        404 | 410 => None,
        401 | 403 => Some(Error::lasting(
            message,
            format!(
                "give a token for it in TF_TOKEN_{}, or in `credentials` of Terraform's configuration file",
                host.replace('-', "__").replace('.', "_")
            ),
        )),
        408 | 429 | 500..=599 => Some(Error::passing(message, ELSEWHERE)),
        _ => Some(Error::lasting(message, ELSEWHERE)),
    }
}

async fn next(answer: &mut Response, url: &Url) -> Result<Option<bytes::Bytes>, Error> {
    let part = timeout(PATIENCE, answer.chunk()).await;
    part.map_err(|_| silent(url))?
        .map_err(|error| broken(url, error))
}

fn silent(url: &Url) -> Error {
    let message = format!("{} was silent for {} s", shown(url), PATIENCE.as_secs());
    Error::passing(message, ELSEWHERE)
}

fn broken(url: &Url, error: reqwest::Error) -> Error {
    let error = error.without_url();
    let mut message = format!("cannot get {}: {error}", shown(url));
    let mut cause = error.source();
    while let Some(error) = cause {
        message = format!("{message}: {error}");
        cause = error.source();
    }
    Error::passing(message, ELSEWHERE)
}

fn too_long(url: &Url, max_bytes: u64) -> Error {
    let message = format!("{} has more than {max_bytes} bytes", shown(url));
    Error::lasting(message, ELSEWHERE)
}

/// An address for people. What follows `?` may be a secret.
pub(super) fn shown(url: &Url) -> String {
    let mut url = url.clone();
    url.set_query(None);
    let _ = url.set_password(None);
    url.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_come_encrypted_or_from_this_host() {
        for url in [
            "https://example.com/",
            "http://127.0.0.1:1/x",
            "http://[::1]:1/",
            "http://localhost/",
        ] {
            read_url(url).unwrap();
        }
        for url in [
            "http://example.com/",
            "http://10.0.0.1/",
            "file:///etc/x",
            "x",
        ] {
            read_url(url).unwrap_err();
        }
    }
}

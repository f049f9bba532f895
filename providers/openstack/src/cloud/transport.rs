//! Builds the HTTP client for a cloud from its TLS settings.

use std::path::PathBuf;
use std::time::Duration;
use std::{env, fs};

use reqwest::{Certificate, Client, Identity};

use crate::cloud::config::settings::Settings;
use crate::cloud::error_chain;

/// Timeout of one HTTP request. A busy service can take much longer than an interactive client
/// would wait.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for establishing a connection, after which the request is known to have had no effect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of idle connections kept open per service.
const IDLE_CONNECTIONS: usize = 32;
/// How long an idle connection is kept open. Shorter than the limit of common load balancers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Distinguishes inline PEM data from a file path.
const PEM_PREFIX: &str = "-----BEGIN ";

/// Returns the first setting for which [`client`] would read a local file.
pub(crate) fn local_file_setting(settings: &Settings) -> Option<&'static str> {
    let is_path = |key: &&str| settings.get(key).is_some_and(|value| !is_pem(value));
    ["cacert", "cert", "key"].into_iter().find(is_path)
}

/// Creates a client that trusts the system's certificate authorities and those in `cacert`, and
/// presents the client certificate in `cert` and `key`.
pub(crate) fn client(settings: &Settings) -> Result<Client, String> {
    anneal_provider::choose_tls();
    let mut builder = Client::builder()
        .user_agent(concat!("anneal/", env!("CARGO_PKG_VERSION")))
        .timeout(REQUEST_TIMEOUT)
        .connect_timeout(CONNECT_TIMEOUT)
        .pool_max_idle_per_host(IDLE_CONNECTIONS)
        .pool_idle_timeout(IDLE_TIMEOUT);
    if settings.flag("insecure") == Some(true) || settings.flag("verify") == Some(false) {
        tracing::warn!(
            cloud = settings.cloud_name(),
            "TLS certificates are not verified; set `cacert` instead of disabling verification"
        );
        builder = builder.tls_danger_accept_invalid_certs(true);
    } else if let Some(pem) = read_pem(settings, "cacert")? {
        let authorities = Certificate::from_pem_bundle(&pem).ok();
        let authorities = authorities.filter(|found| !found.is_empty());
        builder = builder.tls_certs_merge(authorities.ok_or("`cacert` has no PEM certificate")?);
    }
    if let Some(mut pem) = read_pem(settings, "cert")? {
        pem.push(b'\n');
        pem.extend(read_pem(settings, "key")?.unwrap_or_default());
        builder = builder.identity(Identity::from_pem(&pem).map_err(
            |_| "`cert` and `key` must hold a PEM certificate and its unencrypted private key",
        )?);
    }
    let client = builder.build();
    client.map_err(|error| format!("invalid TLS settings: {}", error_chain(&error)))
}

fn is_pem(value: &str) -> bool {
    value.contains(PEM_PREFIX)
}

fn read_pem(settings: &Settings, key: &str) -> Result<Option<Vec<u8>>, String> {
    match settings.get(key) {
        None => Ok(None),
        Some(pem) if is_pem(pem) => Ok(Some(pem.into())),
        Some(path) => fs::read(expand_home(path))
            .map(Some)
            .map_err(|error| format!("cannot read the `{key}` file {path}: {error}")),
    }
}

/// Replaces a leading `~/` with the user's home directory.
pub(crate) fn expand_home(path: &str) -> PathBuf {
    match (path.strip_prefix("~/"), env::home_dir()) {
        (Some(rest), Some(home)) => home.join(rest),
        _ => path.into(),
    }
}

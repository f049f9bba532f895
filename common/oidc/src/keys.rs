//! Caches the signing keys of an issuer.
//!
//! A single background task downloads the keys. Concurrent callers therefore cause no extra
//! requests to the identity provider, and a cancelled caller does not abort a download.

use std::{sync::Arc, time::Duration};

use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Header};
use serde_json::Value;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

use crate::{
    error::Error,
    provider::{Metadata, Provider},
};

/// Interval between downloads of the issuer's signing keys. A key that the issuer has withdrawn
/// remains trusted until the next download.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// Delay before retrying the download of signing keys while the identity provider is unavailable.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// Minimum time between downloads of an issuer's signing keys. A token that matches no cached key
/// triggers a download, so without this limit an unauthenticated caller could flood the issuer with
/// requests.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// How long `refresh` waits for the background task to download the signing keys.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long cached signing keys remain trusted while the identity provider is unavailable.
const MAX_AGE: Duration = Duration::from_secs(24 * 60 * 60);
/// Maximum number of signing keys per issuer. Bounds the cost of verifying a token without a key
/// id, which must be checked against every key.
const MAX_KEYS: usize = 100;

pub(crate) struct SigningKey {
    id: Option<String>,
    algorithm: Option<Algorithm>,
    pub(crate) key: DecodingKey,
}

impl SigningKey {
    /// Parses a JSON Web Key (JWK) for verifying signatures. Returns `None` if the key is
    /// malformed, symmetric, unsupported or meant for encryption.
    fn parse(jwk: &Value) -> Option<Self> {
        let key = DecodingKey::from_jwk(&serde_json::from_value(jwk.clone()).ok()?).ok()?;
        let is_for_signatures = jwk.get("use").is_none_or(|usage| usage == "sig");
        (is_for_signatures && key.family() != AlgorithmFamily::Hmac).then_some(Self {
            id: jwk["kid"].as_str().map(str::to_owned),
            algorithm: jwk["alg"].as_str().map(str::parse).transpose().ok()?,
            key,
        })
    }

    pub(crate) fn fits(&self, header: &Header) -> bool {
        (header.kid.is_none() || header.kid == self.id)
            && self.key.family() == header.alg.family()
            && self
                .algorithm
                .is_none_or(|algorithm| algorithm == header.alg)
    }
}

/// An issuer's signing keys and OIDC discovery document, as last downloaded.
pub(crate) struct KeySet {
    pub(crate) metadata: Metadata,
    pub(crate) keys: Vec<SigningKey>,
    downloaded_at: Instant,
}

#[derive(Default)]
struct State {
    keys: Option<Arc<KeySet>>,
    /// Start time of the most recent key download that has finished, successfully or not.
    attempted_at: Option<Instant>,
    error: Option<Error>,
}

pub(crate) struct KeyCache {
    provider: Provider,
    state: watch::Sender<State>,
    requested: Notify,
}

impl KeyCache {
    pub(crate) fn new(provider: Provider) -> Self {
        Self {
            provider,
            state: watch::Sender::default(),
            requested: Notify::new(),
        }
    }

    pub(crate) fn current(&self) -> Option<Arc<KeySet>> {
        let keys = self.state.borrow().keys.clone();
        keys.filter(|keys| keys.downloaded_at.elapsed() < MAX_AGE)
    }

    /// Requests a new download of the signing keys, and waits for the result. A download that was
    /// already in progress does not count.
    pub(crate) async fn refresh(&self) -> Result<Arc<KeySet>, Error> {
        let (requested_at, mut states) = (Some(Instant::now()), self.state.subscribe());
        self.requested.notify_one();
        let attempted = states.wait_for(|state| state.attempted_at >= requested_at);
        let is_complete = timeout(WAIT_TIMEOUT, attempted).await.is_ok();
        if let Some(error) = &self.state.borrow().error {
            return Err(error.clone());
        }
        let keys = self.current().filter(|_| is_complete);
        keys.ok_or_else(|| {
            self.provider
                .unavailable("timed out downloading the signing keys")
        })
    }

    /// Downloads the issuer's signing keys periodically, and whenever `refresh` requests a
    /// download. Never returns.
    pub(crate) async fn maintain(&self) {
        loop {
            let attempted_at = Instant::now();
            let result = self.download().await;
            let interval = if result.is_ok() {
                REFRESH_INTERVAL
            } else {
                RETRY_INTERVAL
            };
            self.state.send_modify(|state| {
                state.attempted_at = Some(attempted_at);
                let previous = state.error.take();
                match result {
                    Ok(keys) => state.keys = Some(Arc::new(keys)),
                    Err(error) => state.error = Some(error),
                }
                match &state.error {
                    unchanged if *unchanged == previous => {}
                    Some(error) => tracing::warn!(%error, "failed to download OIDC signing keys"),
                    None => tracing::info!(
                        issuer = self.provider.issuer,
                        "the identity provider is available again"
                    ),
                }
            });
            sleep(MIN_INTERVAL).await;
            let _ = timeout(interval, self.requested.notified()).await;
        }
    }

    async fn download(&self) -> Result<KeySet, Error> {
        let metadata = self.provider.discover().await?;
        let document = self
            .provider
            .get(metadata.endpoint("jwks_uri")?.as_str())
            .await?;
        let keys = document["keys"].as_array();
        let keys =
            keys.ok_or_else(|| self.provider.unavailable("the key set has no `keys` list"))?;
        Ok(KeySet {
            metadata,
            keys: keys
                .iter()
                .filter_map(SigningKey::parse)
                .take(MAX_KEYS)
                .collect(),
            downloaded_at: Instant::now(),
        })
    }
}

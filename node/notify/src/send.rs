//! Sends a notification to its receiver.

use std::{error::Error, io, iter, time::Duration};

use anneal_proto::v1::{StoredNotification, WebhookConfig};
use anneal_provider_core::{SANDBOX_HEADER, client_for};
use anneal_telemetry::clock::now_ms;
use reqwest::header::{CONTENT_TYPE, RETRY_AFTER, USER_AGENT};

use crate::{payload, signature::SigningKey};

/// Time limit from the name lookup to the response headers. The response body is never read.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// A failed delivery attempt.
///
/// Users with the viewer role can read this error. The HTTP client's error text may contain the
/// secret URL, so no variant includes that text.
#[derive(Debug, thiserror::Error)]
pub enum DeliveryError {
    #[error("the receiver returned HTTP {status}")]
    Rejected { status: u16, retry_after: Duration },
    #[error("the receiver returned HTTP {0}, and redirects are not followed")]
    Redirected(u16),
    #[error("the receiver did not respond within {REQUEST_TIMEOUT:?}")]
    Timeout,
    #[error("the receiver refused the connection")]
    Refused,
    #[error("cannot connect to the receiver: check its host name and TLS certificate")]
    Connect,
    #[error("the receiver did not send a valid HTTP response")]
    Protocol,
    #[error("the stored signing key is invalid: replace the webhook")]
    InvalidKey,
}

impl DeliveryError {
    /// Returns the delay that the receiver requested, or zero.
    pub(crate) fn retry_after(&self) -> Duration {
        match self {
            Self::Rejected { retry_after, .. } => *retry_after,
            _ => Duration::ZERO,
        }
    }

    fn classify(error: reqwest::Error) -> Self {
        let is_refused = iter::successors(error.source(), |&cause| cause.source())
            .filter_map(|cause| cause.downcast_ref::<io::Error>())
            .any(|cause| cause.kind() == io::ErrorKind::ConnectionRefused);
        if error.is_timeout() {
            Self::Timeout
        } else if is_refused {
            Self::Refused
        } else if error.is_connect() {
            Self::Connect
        } else {
            Self::Protocol
        }
    }
}

pub(crate) fn random_id() -> String {
    format!("msg_{}", uuid::Uuid::new_v4().simple())
}

/// Sends a notification of type `webhook.test`, without retries.
///
/// # Errors
///
/// Returns an error unless the receiver responds with a 2xx status.
pub async fn send_test(config: &WebhookConfig, namespace: &str) -> Result<(), DeliveryError> {
    let notification = StoredNotification {
        id: random_id(),
        time_ms: now_ms(),
        ..StoredNotification::default()
    };
    send(config, namespace, &notification).await
}

pub(crate) async fn send(
    config: &WebhookConfig,
    namespace: &str,
    notification: &StoredNotification,
) -> Result<(), DeliveryError> {
    let key = SigningKey::parse(&config.signing_key).ok_or(DeliveryError::InvalidKey)?;
    let body = payload::render(config.format(), namespace, notification);
    let timestamp = now_ms() / 1000;
    // This client follows no redirects and presents no client certificate.
    let request = client_for(&config.url)
        .post(&config.url)
        .timeout(REQUEST_TIMEOUT)
        .header(CONTENT_TYPE, "application/json")
        .header(USER_AGENT, concat!("anneal/", env!("CARGO_PKG_VERSION")))
        // The webhook URL could point at an Anneal member on this host, which may authenticate a
        // local request by the sender's Unix user. This header disables that authentication, so a
        // webhook cannot act with this process's permissions.
        .header(SANDBOX_HEADER, "1")
        .header("webhook-id", &notification.id)
        .header("webhook-timestamp", timestamp)
        .header(
            "webhook-signature",
            key.sign(&notification.id, timestamp, &body),
        )
        .body(body);
    let response = request.send().await.map_err(DeliveryError::classify)?;
    match response.status().as_u16() {
        200..300 => Ok(()),
        status @ 300..400 => Err(DeliveryError::Redirected(status)),
        status => {
            let header = response.headers().get(RETRY_AFTER);
            let seconds = header.and_then(|value| value.to_str().ok()?.parse().ok());
            let retry_after = Duration::from_secs(seconds.unwrap_or(0));
            Err(DeliveryError::Rejected {
                status,
                retry_after,
            })
        }
    }
}

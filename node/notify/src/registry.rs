//! Validates changes to a namespace's webhooks, and returns the `RecordWrite`s for the caller to
//! commit.

use anneal_proto::v1::{
    AddWebhookRequest, StoredOutbox, WebhookConfig, WebhookEvent, WebhookFormat, WebhookInfo,
};
use anneal_statemachine::{
    StateMachine,
    record::{RecordKind, RecordWrite},
};

use crate::{
    records::{self, WebhookId},
    signature::SigningKey,
};

/// Maximum number of webhooks per namespace. Limited because every member keeps each webhook's
/// queue in memory.
const MAX_WEBHOOKS: usize = 16;
const MAX_NAME_BYTES: usize = 63;
const MAX_URL_BYTES: usize = 2048;

pub(crate) const ALL_EVENTS: [i32; 6] = [
    WebhookEvent::Failed as i32,
    WebhookEvent::Drifted as i32,
    WebhookEvent::Held as i32,
    WebhookEvent::Unverified as i32,
    WebhookEvent::PlanPending as i32,
    WebhookEvent::Converged as i32,
];

/// A rejected request. The messages never repeat invalid input, which may be a secret.
#[derive(Debug, thiserror::Error)]
pub enum WebhookError {
    #[error("invalid webhook name: use 1 to {MAX_NAME_BYTES} letters, digits, `-` and `_`")]
    InvalidName,
    #[error(
        "invalid webhook URL: use one http:// or https:// URL of at most {MAX_URL_BYTES} bytes"
    )]
    InvalidUrl,
    #[error("invalid signing key: use `whsec_` followed by 24 to 64 bytes in base64")]
    InvalidKey,
    #[error("unknown webhook event or format: see `anneal webhook add --help`")]
    UnknownOption,
    #[error("webhook {name} already exists in namespace {namespace}: pass --replace to change it")]
    Exists { namespace: String, name: String },
    #[error("webhook {name} does not exist in namespace {namespace}: run `anneal webhook list`")]
    NotFound { namespace: String, name: String },
    #[error(
        "namespace {namespace} already has {MAX_WEBHOOKS} webhooks: run `anneal webhook remove`"
    )]
    TooMany { namespace: String },
}

/// Returns the writes that add a webhook for the events after log index `index`.
///
/// # Errors
///
/// Returns an error if the request is invalid, the name is taken, or the namespace is at its limit.
pub fn add(
    state: &StateMachine,
    index: u64,
    namespace: &str,
    request: &AddWebhookRequest,
) -> Result<Vec<RecordWrite>, WebhookError> {
    let id = parse_id(namespace, &request.name)?;
    let config = normalize(request.config.clone().unwrap_or_default())?;
    let version = records::version(state, &id.config_key());
    let write_config = records::put(id.config_key(), &config, Some(version));
    if version != 0 {
        return if request.replace {
            Ok(vec![write_config])
        } else {
            Err(WebhookError::Exists {
                namespace: namespace.into(),
                name: request.name.clone(),
            })
        };
    }
    if state.records(RecordKind::Webhook, Some(namespace)).count() >= MAX_WEBHOOKS {
        return Err(WebhookError::TooMany {
            namespace: namespace.into(),
        });
    }
    let reviews = records::reviews(state, namespace);
    let outbox = StoredOutbox {
        cursor: index,
        known_reviews: reviews.into_iter().map(|(id, _)| id).collect(),
        ..StoredOutbox::default()
    };
    Ok(vec![
        write_config,
        records::put(id.outbox_key(), &outbox, None),
    ])
}

/// Returns the writes that remove a webhook and its queue. Committing the writes fails if the queue
/// has changed in the meantime. Otherwise, a newly queued notification would be left behind.
///
/// # Errors
///
/// Returns an error if the webhook does not exist.
pub fn remove(
    state: &StateMachine,
    namespace: &str,
    name: &str,
) -> Result<Vec<RecordWrite>, WebhookError> {
    config(state, namespace, name)?;
    let id = WebhookId::new(namespace, name);
    let outbox = id.outbox(state).unwrap_or_default();
    let version = records::version(state, &id.outbox_key());
    Ok((outbox.head..outbox.tail)
        .map(|sequence| id.notification_key(sequence))
        .chain([id.config_key()])
        .map(|key| records::delete(key, None))
        .chain([records::delete(id.outbox_key(), Some(version))])
        .collect())
}

/// Returns a webhook's configuration. The result contains secrets, so never send it to a client.
///
/// # Errors
///
/// Returns an error if the webhook does not exist.
pub fn config(
    state: &StateMachine,
    namespace: &str,
    name: &str,
) -> Result<WebhookConfig, WebhookError> {
    let config = parse_id(namespace, name)?.config(state);
    config.ok_or_else(|| WebhookError::NotFound {
        namespace: namespace.into(),
        name: name.into(),
    })
}

/// Lists a namespace's webhooks with their delivery state.
pub fn list(state: &StateMachine, namespace: &str) -> Vec<WebhookInfo> {
    state
        .records(RecordKind::Webhook, Some(namespace))
        .filter_map(|(key, _)| {
            let id = WebhookId::new(namespace, &key.name);
            let (config, outbox) = (id.config(state)?, id.outbox(state)?);
            Some(WebhookInfo {
                name: key.name.to_string(),
                format: config.format,
                events: config.events,
                pending: outbox.tail - outbox.head,
                status: outbox.status,
            })
        })
        .collect()
}

fn parse_id(namespace: &str, name: &str) -> Result<WebhookId, WebhookError> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    if name.is_empty() || name.len() > MAX_NAME_BYTES || !name.chars().all(is_allowed) {
        return Err(WebhookError::InvalidName);
    }
    Ok(WebhookId::new(namespace, name))
}

fn normalize(mut config: WebhookConfig) -> Result<WebhookConfig, WebhookError> {
    let url = reqwest::Url::parse(&config.url);
    let is_http = url.is_ok_and(|url| matches!(url.scheme(), "http" | "https"));
    // Reject line breaks explicitly. The URL parser ignores them, so it would read a file with
    // several URLs as a single URL.
    if !is_http || config.url.len() > MAX_URL_BYTES || config.url.contains(char::is_whitespace) {
        return Err(WebhookError::InvalidUrl);
    }
    SigningKey::parse(&config.signing_key).ok_or(WebhookError::InvalidKey)?;
    let has_unknown_event = config
        .events
        .iter()
        .any(|event| !ALL_EVENTS.contains(event));
    if has_unknown_event || WebhookFormat::try_from(config.format).is_err() {
        return Err(WebhookError::UnknownOption);
    }
    let is_selected = |event: &i32| config.events.is_empty() || config.events.contains(event);
    config.events = ALL_EVENTS.into_iter().filter(is_selected).collect();
    Ok(config)
}

//! Tracks the caller of the current request for the audit log.
//!
//! The caller's identity is forwarded with the request to other members, and is recorded with every
//! change that the request causes.

use std::{
    future::Future,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
};

use tonic::{
    codegen::http::HeaderMap,
    metadata::{MetadataMap, MetadataValue},
};

/// Header that carries the caller's identity when a member forwards a request.
const CALLER_HEADER: &str = "anneal-asked-by-bin";

tokio::task_local! {
    static ATTRIBUTION: Arc<Attribution>;
}

/// The caller of the request that the current task is handling.
pub struct Attribution {
    /// The identity that this member authenticated, or that another member forwarded.
    authenticated: String,
    /// The name that the client gave as the author of the request, combined with the identity under
    /// which the client actually authenticated.
    claimed: Mutex<Option<String>>,
    source_ip: Option<String>,
}

impl Attribution {
    /// Attributes a request to a cluster member. Used for the member's own requests, not for client
    /// requests that it forwards.
    pub(crate) fn for_member(authenticated: String) -> Arc<Self> {
        Arc::new(Self {
            authenticated,
            claimed: Mutex::default(),
            source_ip: None,
        })
    }

    /// Identifies a caller that has no user identity, only a token for sending signals to a single
    /// resource. `from` is the caller's network address.
    pub fn signal_token(from: Option<SocketAddr>) -> Arc<Self> {
        Arc::new(Self {
            authenticated: "the resource's signal token".to_owned(),
            claimed: Mutex::default(),
            source_ip: from.map(|from| from.ip().to_string()),
        })
    }

    /// Records who sent an authenticated request.
    ///
    /// A member that forwards a request passes the original caller's identity in `headers`. That
    /// identity replaces `name`, but is trusted only if `is_member` is set.
    pub fn new(
        name: impl FnOnce() -> String,
        is_member: bool,
        from: Option<SocketAddr>,
        headers: &HeaderMap,
    ) -> Self {
        let forwarded = headers.get(CALLER_HEADER).filter(|_| is_member);
        let forwarded = forwarded.and_then(|value| {
            let mut single = HeaderMap::with_capacity(1);
            single.insert(CALLER_HEADER, value.clone());
            let single = MetadataMap::from_headers(single);
            let text = single.get_bin(CALLER_HEADER)?.to_bytes().ok()?;
            String::from_utf8(text.to_vec()).ok()
        });
        let claimed = Mutex::default();
        match forwarded {
            Some(authenticated) => Self {
                authenticated,
                claimed,
                source_ip: None,
            },
            None => Self {
                authenticated: name(),
                claimed,
                source_ip: from.map(|from| from.ip().to_string()),
            },
        }
    }
}

/// Runs `handler` with `attribution` stored in a task-local variable, so that code within the
/// handler can look up who sent the request.
pub fn with_attribution<F: Future>(
    attribution: Arc<Attribution>,
    handler: F,
) -> impl Future<Output = F::Output> {
    ATTRIBUTION.scope(attribution, handler)
}

/// Records the author name that the client supplied in the current request.
pub fn set_claimed_author(by: &str) {
    let _ = ATTRIBUTION.try_with(|attribution| {
        // Do not record the name for a forwarded request, which has no `source_ip`. The member that
        // forwarded the request has already included the name in the caller's identity.
        if attribution.source_ip.is_some() && !by.is_empty() {
            let mut claimed = attribution
                .claimed
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            *claimed = Some(by.to_owned());
        }
    });
}

/// Returns the name and address of the current caller, or `None` if the member is acting on its
/// own.
pub fn current_caller() -> Option<String> {
    let text = ATTRIBUTION.try_with(|attribution| {
        let claimed = attribution
            .claimed
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let name = claimed.as_ref().unwrap_or(&attribution.authenticated);
        match &attribution.source_ip {
            Some(from) => format!("{name}, from {from}"),
            None => name.clone(),
        }
    });
    text.ok()
}

/// Adds the current caller to the metadata of a request that is forwarded to another member.
pub fn propagate(metadata: &mut MetadataMap) {
    if let Some(by) = current_caller() {
        metadata.insert_bin(CALLER_HEADER, MetadataValue::from_bytes(by.as_bytes()));
    }
}

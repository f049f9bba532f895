//! Who asks, for the record. It goes along with a call, also to another member, and is written down with what is changed for it.

use std::{
    future::Future,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
};

use tonic::{
    codegen::http::HeaderMap,
    metadata::{MetadataMap, MetadataValue},
};

/// With this a member passes it on.
const HEADER: &str = "anneal-asked-by-bin";

tokio::task_local! {
    static ASKING: Arc<Asking>;
}

/// Who makes the call that is being answered.
pub struct Asking {
    /// What the member knows of them, or what another has passed on.
    known: String,
    /// What they say of themselves, signed with what is known.
    said: Mutex<Option<String>>,
    from: Option<String>,
}

impl Asking {
    /// A member that asks for something that is about itself.
    pub(crate) fn itself(known: String) -> Arc<Self> {
        Arc::new(Self {
            known,
            said: Mutex::default(),
            from: None,
        })
    }

    /// An unauthenticated caller who presents the signal token of a resource.
    pub fn signal_token(from: Option<SocketAddr>) -> Arc<Self> {
        Arc::new(Self {
            known: "the resource's signal token".to_owned(),
            said: Mutex::default(),
            from: from.map(|from| from.ip().to_string()),
        })
    }

    /// An authenticated caller. Only a member may forward another caller's identity in `headers`.
    pub fn new(
        name: impl FnOnce() -> String,
        is_member: bool,
        from: Option<SocketAddr>,
        headers: &HeaderMap,
    ) -> Self {
        let passed_on = headers.get(HEADER).filter(|_| is_member);
        let passed_on = passed_on.and_then(|value| {
            let mut alone = HeaderMap::with_capacity(1);
            alone.insert(HEADER, value.clone());
            let alone = MetadataMap::from_headers(alone);
            let text = alone.get_bin(HEADER)?.to_bytes().ok()?;
            String::from_utf8(text.to_vec()).ok()
        });
        let said = Mutex::default();
        match passed_on {
            Some(known) => Self {
                known,
                said,
                from: None,
            },
            None => Self {
                known: name(),
                said,
                from: from.map(|from| from.ip().to_string()),
            },
        }
    }
}

/// Answers a call for somebody.
pub fn answer<F: Future>(who: Arc<Asking>, answer: F) -> impl Future<Output = F::Output> {
    ASKING.scope(who, answer)
}

/// What the call that is being answered says of who makes it.
pub fn say(by: &str) {
    let _ = ASKING.try_with(|who| {
        // What was passed on is whole.
        if who.from.is_some() && !by.is_empty() {
            let mut said = who.said.lock().unwrap_or_else(PoisonError::into_inner);
            *said = Some(by.to_owned());
        }
    });
}

/// Who makes the call that is being answered, and from where; `None`: nobody does, the member acts by itself.
pub fn by() -> Option<String> {
    let text = ASKING.try_with(|who| {
        let said = who.said.lock().unwrap_or_else(PoisonError::into_inner);
        let name = said.as_ref().unwrap_or(&who.known);
        match &who.from {
            Some(from) => format!("{name}, from {from}"),
            None => name.clone(),
        }
    });
    text.ok()
}

/// Passes it on with a call to another member.
pub fn pass_on(metadata: &mut MetadataMap) {
    if let Some(by) = by() {
        metadata.insert_bin(HEADER, MetadataValue::from_bytes(by.as_bytes()));
    }
}

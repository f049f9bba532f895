//! The cloud's HTTP server. Objects are under `/objects`, and the harness's control API is under
//! `/control`.

use std::{
    collections::BTreeSet,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use axum::{
    Router,
    body::Bytes,
    extract::State,
    http::{HeaderMap, Method, StatusCode, Uri},
    response::{IntoResponse as _, Response},
    routing::any,
};
use serde_json::json;
use tokio::time::sleep;

use super::{
    Behaviour, Fault, Journal, World,
    journal::{Body, CallEffect, JournalEvent, Operation},
    world::{Call, Object},
};
use crate::SeededRng;

/// How long a hung call withholds its response. Longer than any caller's timeout.
const HANG_DURATION: Duration = Duration::from_secs(60);

/// Faults are injected at random, so a short run could miss a rare kind. After this many calls, the
/// cloud deliberately injects each enabled kind that has not occurred yet.
const CALLS_BEFORE_FORCING: u64 = 100;

struct Cloud {
    world: World,
    journal: Journal,
    behaviour: Behaviour,
    chance: SeededRng,
    calls: u64,
    injected: BTreeSet<Fault>,
}

impl Cloud {
    /// Applies a call and records its effect in the journal, as one atomic step.
    fn apply(&mut self, number: u64, call: &Call) -> (CallEffect, Vec<Object>) {
        let (keys, fences) = (self.behaviour.honours_keys, self.behaviour.fences);
        let (effect, objects) = self.world.apply(call, keys, fences);
        self.journal
            .append(number, JournalEvent::Effect(effect.clone()));
        (effect, objects)
    }
}

type Shared = Arc<Mutex<Cloud>>;

fn lock(cloud: &Shared) -> MutexGuard<'_, Cloud> {
    cloud.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Serves requests until the process exits.
///
/// # Errors
///
/// Returns an error if the journal cannot be opened or the listener fails.
pub async fn serve(listener: tokio::net::TcpListener, journal: &Path) -> std::io::Result<()> {
    let cloud = Arc::new(Mutex::new(Cloud {
        world: World::default(),
        journal: Journal::open(journal)?,
        behaviour: Behaviour::reliable(),
        chance: SeededRng::from_seed(0),
        calls: 0,
        injected: BTreeSet::new(),
    }));
    let router = Router::new()
        .route("/control/{what}", any(control))
        .fallback(any(handle_call))
        .with_state(cloud);
    axum::serve(listener, router).await
}

/// Serves requests on a background thread for the lifetime of this process, and returns the base
/// URL.
///
/// # Errors
///
/// Returns an error if the listener cannot be bound.
pub fn serve_in_background(journal: &Path) -> std::io::Result<String> {
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    listener.set_nonblocking(true)?;
    let url = format!("http://{}", listener.local_addr()?);
    let runtime = tokio::runtime::Runtime::new()?;
    let journal = journal.to_owned();
    std::thread::spawn(move || {
        runtime
            .block_on(async { serve(tokio::net::TcpListener::from_std(listener)?, &journal).await })
    });
    Ok(url)
}

fn header(headers: &HeaderMap, name: &str) -> Option<String> {
    Some(headers.get(name)?.to_str().ok()?.to_owned())
}

/// Parses an HTTP request into a call and the journal event for its arrival.
fn parse_call(
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
    body: &[u8],
) -> Option<(Call, JournalEvent)> {
    let id = uri.path().strip_prefix("/objects")?.strip_prefix('/');
    let operation = match (method.as_str(), id) {
        ("POST", None) => Operation::Create,
        ("GET", None) => Operation::Find,
        ("GET", Some(_)) => Operation::Read,
        ("PUT", Some(_)) => Operation::Update,
        ("DELETE", Some(_)) => Operation::Delete,
        _ => return None,
    };
    let fence = header(headers, "fencing-token").and_then(|token| token.parse().ok());
    let instance = header(headers, "x-instance");
    let (stack, name) = (header(headers, "x-stack"), header(headers, "x-name"));
    let (stack, name) = (stack.unwrap_or_default(), name.unwrap_or_default());
    let call = Call {
        operation,
        // Every call needs the `x-instance` header, except `Find`: a caller that looks up an object
        // by name may not know which instance owns the object.
        instance: instance.or_else(|| (operation == Operation::Find).then(String::new))?,
        resource: (stack.clone(), name.clone()),
        key: header(headers, "idempotency-key"),
        fence,
        id: id.map(str::to_owned),
        body: serde_json::from_slice::<Body>(body).ok(),
    };
    let unenforced_token = header(headers, "x-token").and_then(|token| token.parse().ok());
    let arrival = JournalEvent::In {
        operation,
        stack,
        name,
        instance: call.instance.clone(),
        key: call.key.clone(),
        token: fence.or(unenforced_token).unwrap_or(0),
        fencing: fence.is_some(),
        id: call.id.clone(),
        fault: None,
    };
    Some((call, arrival))
}

async fn handle_call(
    State(cloud): State<Shared>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let Some((call, arrival)) = parse_call(&method, &uri, &headers, &body) else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    // Run the call in its own task, so that it takes effect even if the caller disconnects.
    tokio::spawn(execute_call(cloud, call, arrival))
        .await
        .unwrap_or_else(|error| {
            (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response()
        })
}

async fn execute_call(cloud: Shared, call: Call, arrival: JournalEvent) -> Response {
    let (number, fault, wait, late) = admit_call(&cloud, &call, arrival);
    sleep(wait).await;
    let status = match fault {
        Some(Fault::Hang) => {
            sleep(HANG_DURATION).await;
            StatusCode::GATEWAY_TIMEOUT
        }
        Some(Fault::LandLate) => {
            sleep(late).await;
            lock(&cloud).apply(number, &call);
            sleep(HANG_DURATION).await;
            StatusCode::GATEWAY_TIMEOUT
        }
        Some(Fault::FailBefore) => StatusCode::INTERNAL_SERVER_ERROR,
        Some(Fault::Throttle) => StatusCode::TOO_MANY_REQUESTS,
        Some(Fault::FailAfter) => {
            lock(&cloud).apply(number, &call);
            StatusCode::INTERNAL_SERVER_ERROR
        }
        Some(Fault::Slow) | None => {
            let mut cloud = lock(&cloud);
            let (effect, objects) = cloud.apply(number, &call);
            let (status, text) = response_for(&call, &effect, &objects);
            let code = status.as_u16();
            cloud
                .journal
                .append(number, JournalEvent::Out { status: code });
            return (status, text).into_response();
        }
    };
    let code = status.as_u16();
    lock(&cloud)
        .journal
        .append(number, JournalEvent::Out { status: code });
    (status, "injected fault").into_response()
}

/// Records a call's arrival in the journal and decides which fault to inject, if any.
///
/// Returns `(sequence number, fault, latency, extra delay)`. The extra delay applies only to
/// `LandLate`, which applies the call after the caller has given up.
fn admit_call(
    cloud: &Shared,
    call: &Call,
    mut arrival: JournalEvent,
) -> (u64, Option<Fault>, Duration, Duration) {
    let mut cloud = lock(cloud);
    let cloud = &mut *cloud;
    let behaviour = &cloud.behaviour;
    cloud.calls += 1;
    let can_land_late = call.fence.is_some() && !call.operation.is_read_only();
    let applies = |fault: &Fault| *fault != Fault::LandLate || can_land_late;
    let mut drawn = behaviour.draw(&mut cloud.chance).filter(applies);
    if drawn.is_none() && cloud.calls > CALLS_BEFORE_FORCING {
        let enabled = behaviour.rates().into_iter().filter(|(_, rate)| *rate > 0);
        drawn = enabled
            .map(|(fault, _)| fault)
            .find(|fault| applies(fault) && !cloud.injected.contains(fault));
    }
    cloud.injected.extend(drawn);
    let mut wait_ms = behaviour.pace_ms;
    if drawn == Some(Fault::Slow) {
        wait_ms += cloud.chance.between(0, behaviour.slow_ms + 1);
    }
    if let JournalEvent::In { fault, .. } = &mut arrival {
        *fault = drawn;
    }
    cloud.journal.append(cloud.calls, arrival);
    let late = Duration::from_millis(behaviour.late_ms);
    (cloud.calls, drawn, Duration::from_millis(wait_ms), late)
}

fn response_for(call: &Call, effect: &CallEffect, objects: &[Object]) -> (StatusCode, String) {
    let object = || objects.first().map_or(json!({}), |object| json!(object));
    match effect {
        CallEffect::Created { .. } | CallEffect::Replayed { .. } => {
            (StatusCode::CREATED, object().to_string())
        }
        CallEffect::Looked { .. } if call.operation == Operation::Find => {
            (StatusCode::OK, json!({ "items": objects }).to_string())
        }
        CallEffect::Updated { .. } | CallEffect::Looked { .. } => {
            (StatusCode::OK, object().to_string())
        }
        CallEffect::Deleted { .. } => (StatusCode::NO_CONTENT, String::new()),
        CallEffect::Missing => (StatusCode::NOT_FOUND, "no such object".to_owned()),
        CallEffect::Fenced { seen } => (
            StatusCode::PRECONDITION_FAILED,
            format!("token {seen} was seen"),
        ),
        CallEffect::Refused => (StatusCode::BAD_REQUEST, "no body".to_owned()),
    }
}

async fn control(State(cloud): State<Shared>, uri: Uri, body: Bytes) -> Response {
    let mut cloud = lock(&cloud);
    let payload: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    let id = payload["id"].as_str().unwrap_or_default().to_owned();
    match uri.path().trim_start_matches("/control/") {
        "behave" => match serde_json::from_value::<Behaviour>(payload) {
            Ok(behaviour) => {
                cloud.chance = SeededRng::from_seed(behaviour.seed);
                cloud.behaviour = behaviour;
                StatusCode::OK.into_response()
            }
            Err(error) => (StatusCode::BAD_REQUEST, error.to_string()).into_response(),
        },
        "inventory" => (StatusCode::OK, json!(cloud.world.inventory()).to_string()).into_response(),
        "hide" => {
            cloud.world.set_hidden(&id, payload["hidden"] == true);
            StatusCode::OK.into_response()
        }
        "remove" => {
            let done = cloud.world.remove_by_hand(&id);
            if done {
                cloud.journal.append(0, JournalEvent::RemovedByHand { id });
            }
            (StatusCode::OK, done.to_string()).into_response()
        }
        "change" => {
            let value = payload["value"].as_u64().unwrap_or_default();
            let done = cloud.world.change_by_hand(&id, value);
            if done {
                cloud
                    .journal
                    .append(0, JournalEvent::ChangedByHand { id, value });
            }
            (StatusCode::OK, done.to_string()).into_response()
        }
        _ => StatusCode::NOT_FOUND.into_response(),
    }
}

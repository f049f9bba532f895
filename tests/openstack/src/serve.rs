//! HTTP: a request becomes a call of one service, faults have their say, and the journal gets a line.

use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use axum::{
    Router,
    body::{Body, Bytes},
    extract::{ConnectInfo, State},
    http::{HeaderMap, Method, Response, StatusCode, Uri, header},
};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    Entry, Fault,
    call::{Answer, Call, Outcome, decoded, pairs},
    connection::{Cut, Door},
    fault::spoil,
    world::{World, balancer, compute, identity, image, network, volume},
};

/// What all calls share.
#[derive(Debug)]
pub(crate) struct Stage {
    pub(crate) world: World,
    /// Additional regions by name, each served below `/NAME`. They use the Keystone of `world`.
    pub(crate) regions: BTreeMap<String, World>,
    pub(crate) faults: Vec<Fault>,
    pub(crate) journal: Vec<Entry>,
    pub(crate) latency: Duration,
}

pub(crate) type Shared = Arc<Mutex<Stage>>;

pub(crate) fn lock(stage: &Shared) -> MutexGuard<'_, Stage> {
    stage.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Serves until its runtime ends.
pub(crate) async fn serve(door: Door, stage: Shared) -> std::io::Result<()> {
    let router = Router::new().fallback(request).with_state(stage);
    axum::serve(door, router.into_make_service_with_connect_info::<Cut>()).await
}

async fn request(
    State(stage): State<Shared>,
    ConnectInfo(cut): ConnectInfo<Cut>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let whole = uri.path().trim_start_matches('/');
    let in_region = whole.split_once('/');
    let in_region = in_region.filter(|(name, _)| lock(&stage).regions.contains_key(*name));
    let region = in_region.map(|(name, _)| name.to_owned());
    let whole = in_region.map_or(whole, |(_, rest)| rest);
    let (service, path) = whole.split_once('/').unwrap_or((whole, ""));
    let service = service.to_owned();
    if let Some(answer) = control(&stage, &method, &service, &body) {
        return response(answer, &method);
    }
    let entry = Entry {
        service: service.clone(),
        method: method.to_string(),
        path: format!("/{path}"),
        query: uri.query().unwrap_or_default().to_owned(),
        body: serde_json::from_slice(&body).unwrap_or_default(),
        status: 0,
        time: SystemTime::now(),
    };
    let call = Call {
        method: entry.method.clone(),
        path: path
            .split('/')
            .filter(|part| !part.is_empty())
            .map(decoded)
            .collect(),
        query: pairs(&entry.query),
        headers,
        body: entry.body.clone(),
        ..Call::default()
    };
    // In a task of its own: a call whose caller has gone is carried out all the same.
    let carried = tokio::spawn(carry_out(stage, region, entry, call, cut)).await;
    let answer = carried.unwrap_or_else(|error| {
        Answer::new(500, json!({ "stand-in": { "message": error.to_string() } }))
    });
    response(answer, &method)
}

async fn carry_out(
    stage: Shared,
    region: Option<String>,
    mut entry: Entry,
    mut call: Call,
    cut: Cut,
) -> Answer {
    let (spoilt, latency) = {
        let mut stage = lock(&stage);
        let spoilt = spoil(
            &mut stage.faults,
            &entry.service,
            &entry.method,
            &entry.path,
        );
        (spoilt, stage.latency)
    };
    sleep(latency + spoilt.delay).await;
    if spoilt.ignores_filters {
        call.query
            .retain(|(name, _)| name == "limit" || name == "marker");
    }
    if let Some(size) = spoilt.page_size {
        call.query.retain(|(name, _)| name != "limit");
        call.query.push(("limit".to_owned(), size.to_string()));
    }
    let mut stage = lock(&stage);
    let mut answer = match (spoilt.before, spoilt.body) {
        (Some(status), Some(body)) => Answer::new(status, body),
        (Some(status), None) => out_of_order(status),
        (None, _) => stage.dispatch(region.as_deref(), &entry.service, call),
    };
    if let Some(status) = spoilt.after {
        answer = out_of_order(status);
    }
    if let Some(seconds) = spoilt.retry_after {
        answer = answer.with("retry-after", seconds.to_string());
    }
    if spoilt.cut {
        cut.now();
    } else {
        entry.status = answer.status;
    }
    stage.journal.push(entry);
    answer
}

fn out_of_order(status: u16) -> Answer {
    let text = "This call was told to go wrong.";
    Answer::new(
        status,
        json!({ "error": { "code": status, "message": text } }),
    )
}

fn carried_out(world: &mut World, service: &str, call: Call) -> Answer {
    world.catch_up();
    let outcome: Outcome = match service {
        "identity" => identity::answer(world, call),
        "compute" => compute::answer(world, call),
        "network" => network::answer(world, call),
        "volume" => volume::answer(world, call),
        "image" => image::answer(world, call),
        "load-balancer" => balancer::answer(world, call),
        _ => Ok(Answer::empty(404)),
    };
    outcome.unwrap_or_else(|refusal| *refusal)
}

/// What tests ask of the stand-in itself over HTTP.
fn control(stage: &Shared, method: &Method, path: &str, body: &[u8]) -> Option<Answer> {
    let answer = match (method.as_str(), path) {
        ("GET", "journal") => {
            let entries: Vec<Value> = lock(stage).journal.iter().map(Entry::to_json).collect();
            Answer::new(200, entries.into())
        }
        ("GET", "inventory") => {
            let mut stage = lock(stage);
            stage.world.catch_up();
            Answer::new(200, stage.world.inventory())
        }
        ("DELETE", "faults") => {
            lock(stage).forget_faults();
            Answer::empty(204)
        }
        ("POST", "faults") => {
            let said: Value = serde_json::from_slice(body).unwrap_or_default();
            match lock(stage).take_fault(&said) {
                Ok(()) => Answer::empty(204),
                Err(problem) => Answer::new(400, json!({ "message": problem })),
            }
        }
        _ => return None,
    };
    Some(answer)
}

impl Stage {
    /// Carries out a call in an additional region, or else in the first region.
    fn dispatch(&mut self, region: Option<&str>, service: &str, call: Call) -> Answer {
        let Some(world) = region.and_then(|name| self.regions.get_mut(name)) else {
            return carried_out(&mut self.world, service, call);
        };
        mem::swap(&mut world.identity, &mut self.world.identity);
        let answer = carried_out(world, service, call);
        mem::swap(&mut world.identity, &mut self.world.identity);
        answer
    }

    /// From now on, everything goes well again.
    pub(crate) fn forget_faults(&mut self) {
        self.faults.clear();
        self.world.failing.clear();
    }

    /// One fault, or `{"servers_fail": REGEX}`, or `{"expire_tokens": true}`.
    fn take_fault(&mut self, said: &Value) -> Result<(), String> {
        if said["expire_tokens"] == true {
            self.world.identity.expire_tokens();
        } else if let Some(name) = said["servers_fail"].as_str() {
            let name = regex::Regex::new(name).map_err(|error| error.to_string())?;
            self.world.failing.push(name);
        } else {
            self.faults.push(Fault::from_json(said)?);
        }
        Ok(())
    }
}

fn response(answer: Answer, method: &Method) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() =
        StatusCode::from_u16(answer.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    for (name, value) in answer.headers {
        if let Ok(value) = value.parse() {
            response.headers_mut().append(name, value);
        }
    }
    let (kind, body) = match answer.body {
        Value::Null => return response,
        // Keystone refuses unknown paths with a page.
        Value::String(page) => ("text/html; charset=UTF-8", page),
        body => ("application/json", body.to_string()),
    };
    let kind = header::HeaderValue::from_static(kind);
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    if method != Method::HEAD {
        *response.body_mut() = Body::from(body);
    }
    response
}

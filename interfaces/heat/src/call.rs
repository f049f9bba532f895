//! One request, read; and answers in JSON.

use std::time::Duration;

use anneal_proto::v1;
use axum::{
    body::to_bytes,
    extract::{FromRequest, FromRequestParts as _, Path, Request},
    http::{HeaderMap, StatusCode, header, request::Parts},
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use http_body::Body as _;
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use crate::{
    Heat, Secure,
    body::{MAX_VALUES, Slot, has_too_many_values},
    failure::Failure,
    member::Member,
    uid::Uids,
};

pub(crate) use crate::response::answer;

/// The largest body that is taken: as much as the templates of a member may have by default, with room for its files.
const BODY_LIMIT: usize = 64 << 20;
/// As much is taken of anybody, before it is known who it is: a signal may have so many bytes, and most bodies have far less.
const SMALL: usize = (1 << 20) + 1024;
/// A body has to be here within this: whoever sends it more slowly keeps room from others.
const BODY_WITHIN: Duration = Duration::from_secs(120);

const TOKEN: &str = "x-auth-token";

/// What a handler answers.
pub(crate) type Answer = Result<Response, Failure>;

/// A JSON object.
pub(crate) type Object = Map<String, Value>;

/// One request of a client.
pub(crate) struct Call {
    pub(crate) member: Member,
    pub(crate) uids: Uids,
    /// The project in the path, which is the namespace.
    pub(crate) project: String,
    /// Where the project begins: `http://HOST:PORT/v1/PROJECT`.
    pub(crate) base: String,
    /// The other names in the path.
    names: Vec<(String, String)>,
    query: Vec<(String, String)>,
    /// The header by which Heat's clients show a token.
    shown: String,
    body: Bytes,
    /// Held for a large body.
    _room: Option<Slot>,
}

impl FromRequest<Heat> for Call {
    type Rejection = Failure;

    async fn from_request(request: Request, heat: &Heat) -> Result<Self, Failure> {
        let (mut parts, body) = request.into_parts();
        let names = Path::<Vec<(String, String)>>::from_request_parts(&mut parts, heat).await;
        let Path(mut names) = names.map_err(|_| Failure::no_such_path())?;
        let project = match names.iter().position(|(name, _)| name == "project") {
            Some(place) => names.remove(place).1,
            None => String::new(),
        };
        let call = Self::new(heat, &parts, project);
        let bytes = body.size_hint().upper();
        let is_large = bytes.is_none_or(|bytes| bytes > SMALL as u64);
        let mut room = None;
        if is_large && let Ok(caller) = call.authenticate().await {
            room = heat.large_bodies.slot(&caller, &call.project).await;
        }
        let limit = if room.is_some() { BODY_LIMIT } else { SMALL };
        let body = timeout(BODY_WITHIN, to_bytes(body, limit)).await;
        let body = body.map_err(|_| Failure::bad_request("the body did not come in time"))?;
        Ok(Self {
            names,
            body: body.map_err(|_| too_large(limit))?,
            _room: room,
            ..call
        })
    }
}

fn too_large(limit: usize) -> Failure {
    let text = format!(
        "Request limit exceeded: JSON body size exceeds maximum allowed size ({limit} bytes)."
    );
    Failure::new(StatusCode::BAD_REQUEST, "RequestLimitExceeded", text)
}

/// `http://HOST:PORT`, as the client has written it.
pub(crate) fn origin(parts: &Parts) -> String {
    let scheme = match parts.extensions.get::<Secure>() {
        Some(Secure) => "https",
        None => "http",
    };
    let host = |headers: &HeaderMap| Some(headers.get(header::HOST)?.to_str().ok()?.to_owned());
    let authority = parts.uri.authority().map(ToString::to_string);
    let authority = authority
        .or_else(|| host(&parts.headers))
        .unwrap_or_default();
    format!("{scheme}://{authority}")
}

fn shown(headers: &HeaderMap) -> String {
    let shown = headers.get(TOKEN).and_then(|shown| shown.to_str().ok());
    shown.unwrap_or_default().to_owned()
}

fn query(parts: &Parts) -> Vec<(String, String)> {
    let query = parts.uri.query().unwrap_or_default();
    form_urlencoded::parse(query.as_bytes())
        .into_owned()
        .collect()
}

/// A part of a path as it stands in a link.
pub(crate) fn encode(part: &str) -> String {
    use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
    const KEPT: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(part, KEPT).to_string()
}

impl Call {
    /// A request of which only the head was read.
    pub(crate) fn new(heat: &Heat, parts: &Parts, project: String) -> Self {
        Self {
            member: Member::of(&heat.services, parts),
            uids: heat.uids,
            base: format!("{}/v1/{}", origin(parts), encode(&project)),
            query: query(parts),
            shown: shown(&parts.headers),
            project,
            names: Vec::new(),
            body: Bytes::new(),
            _room: None,
        }
    }

    /// What stands in the path under this name.
    pub(crate) fn name(&self, name: &str) -> &str {
        let found = self.names.iter().find(|(known, _)| known == name);
        found.map_or("", |(_, value)| value)
    }

    /// The token of a resource, in the path or else in a header.
    pub(crate) fn token(&self) -> &str {
        match self.name("token") {
            "" => &self.shown,
            token => token,
        }
    }

    /// What the query says under this name; the last counts.
    pub(crate) fn query(&self, name: &str) -> Option<&str> {
        let mut given = self.query.iter().rev();
        let (_, value) = given.find(|(known, _)| known == name)?;
        Some(value.as_str()).filter(|value| !value.is_empty())
    }

    /// All that the query says under this name.
    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let of = self.query.iter().filter(move |(known, _)| known == name);
        of.map(|(_, value)| value.as_str())
            .filter(|value| !value.is_empty())
    }

    /// The names in the query.
    pub(crate) fn asked(&self) -> impl Iterator<Item = &str> {
        self.query.iter().map(|(name, _)| name.as_str())
    }

    /// A yes or no in the query.
    ///
    /// # Errors
    /// It is neither.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, Failure> {
        let Some(text) = self.query(name) else {
            return Ok(false);
        };
        truth(text).ok_or_else(|| {
            Failure::bad_request(format!(
                "Unable to convert value {text:?} of {name} to a boolean: expected true or false"
            ))
        })
    }

    /// A whole number in the query.
    ///
    /// # Errors
    /// It is none, or negative.
    pub(crate) fn number(&self, name: &str) -> Result<Option<usize>, Failure> {
        let Some(text) = self.query(name) else {
            return Ok(None);
        };
        text.parse().map(Some).map_err(|_| {
            Failure::bad_request(format!(
                "Only integer is allowed by {name}, and none below 0: {text:?}"
            ))
        })
    }

    /// Whether a list is to begin with what is oldest.
    ///
    /// # Errors
    /// The query says neither.
    pub(crate) fn ascends(&self) -> Result<bool, Failure> {
        match self.query("sort_dir") {
            None | Some("desc") => Ok(false),
            Some("asc") => Ok(true),
            Some(other) => {
                let text = format!("Unknown sort direction, must be asc or desc: {other:?}");
                Err(Failure::bad_request(text))
            }
        }
    }

    /// The body; a client that has nothing to say sends none, or `null`.
    ///
    /// # Errors
    /// It is no JSON object.
    pub(crate) fn body(&self) -> Result<Object, Failure> {
        if self.body.trim_ascii().is_empty() {
            return Ok(Object::new());
        }
        if has_too_many_values(&self.body) {
            let text =
                format!("Request limit exceeded: JSON body has more than {MAX_VALUES} values.");
            return Err(Failure::new(
                StatusCode::BAD_REQUEST,
                "RequestLimitExceeded",
                text,
            ));
        }
        match serde_json::from_slice(&self.body) {
            Ok(Value::Object(body)) => Ok(body),
            Ok(Value::Null) => Ok(Object::new()),
            Ok(_) => Err(Failure::bad_request("the body is no JSON object")),
            Err(error) => Err(Failure::bad_request(format!("JSON parse error: {error}"))),
        }
    }

    /// Makes sure that somebody who may ask for anything asks, where no service is asked.
    ///
    /// # Errors
    /// Nobody knows who it is.
    pub(crate) async fn authenticate(&self) -> Result<v1::WhoAmIReply, Failure> {
        let who = self.member.access().who_am_i(v1::WhoAmIRequest {}).await;
        Ok(who?.into_inner())
    }

    /// Makes sure that whoever asks administers all projects.
    ///
    /// # Errors
    /// They do not: the refusal.
    pub(crate) async fn administers_all(&self, refusal: &str) -> Result<(), Failure> {
        let who = self.authenticate().await?;
        let is_admin = |grant: &v1::Grant| grant.role == "admin" && grant.namespace.is_none();
        match who.grants.iter().any(is_admin) {
            true => Ok(()),
            false => Err(Failure::new(StatusCode::FORBIDDEN, "Forbidden", refusal)),
        }
    }
}

/// Heat's words for yes and no.
pub(crate) fn truth(text: &str) -> Option<bool> {
    match &*text.to_ascii_lowercase() {
        "true" | "1" | "yes" | "on" | "t" | "y" => Some(true),
        "false" | "0" | "no" | "off" | "f" | "n" => Some(false),
        _ => None,
    }
}

/// 200 with one thing, or one list, under its name.
pub(crate) fn found(name: &str, value: impl Into<Value>) -> Answer {
    let value: Value = value.into();
    Ok(answer(StatusCode::OK, &json!({ name: value })))
}

/// An answer that only says that it is done.
pub(crate) fn done(status: StatusCode) -> Answer {
    Ok(match status {
        StatusCode::NO_CONTENT => status.into_response(),
        // Some clients look for a stack in it.
        StatusCode::ACCEPTED => answer(status, &json!({})),
        status => answer(status, &Value::Null),
    })
}

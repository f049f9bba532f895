//! The parsed properties of an `Anneal::Http`, and the expansion of placeholders in its requests.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::PropertyDigests;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::read_values::{
    boolean, from_private, given, optional_seconds, optional_text, text, text_map,
};
use anneal_provider_core::request::Values;
use anneal_provider_core::value::as_integer;

/// The request timeout if `timeout_seconds` is not set.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// The default JSON pointer to the object's id in a response.
pub(super) const DEFAULT_ID: &str = "/id";

/// The parsed properties of an `Anneal::Http`. Stored as the instance's private data, so that the
/// object can be read and deleted without the template.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct HttpSpec {
    pub(super) url: String,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: Option<Value>,
    pub(super) create: Option<RequestSpec>,
    pub(super) read: Option<RequestSpec>,
    pub(super) update: Option<RequestSpec>,
    pub(super) delete: Option<RequestSpec>,
    pub(super) find: Option<RequestSpec>,
    pub(super) find_items: String,
    pub(super) id: String,
    pub(super) attributes: Vec<(String, String)>,
    pub(super) idempotency_header: Option<String>,
    pub(super) fencing_header: Option<String>,
    pub(super) timeout: Duration,
    #[serde(default)]
    pub(super) adopt: bool,
    /// Whether the author has declared that the object's URL cannot be read until the object exists.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) read_needs_create: bool,
    /// The property `clear_removed_fields`, if it is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) clear_removed_fields: Option<bool>,
    /// The value of `clear_removed_fields` while the property is unset. `None` only in the data of
    /// releases that lacked the property; see [`Self::from_stored`].
    #[serde(default)]
    pub(super) clears_by_default: Option<bool>,
    /// Additional CA certificates, as a file path or inline PEM data.
    #[serde(default)]
    pub(super) ca_file: Option<String>,
    /// Digests of the last applied properties, used to detect template changes. `None` if Anneal
    /// cannot confirm that the properties were applied.
    pub(super) made_of: Option<PropertyDigests>,
    /// The fields of the template's body that the server echoed after the last write. If such a
    /// field disappears, the object has drifted.
    pub(super) seen_fields: Vec<String>,
    /// The undeclared top-level fields that `read` has returned. Unlike a key that only the create
    /// returns, such a field has been removed if a later `read` omits it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) readable_fields: BTreeSet<String>,
    /// The idempotency key of the create. Stored only if the `find` request contains `{key}`,
    /// because every later action has another key, with which `find` matches nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) create_key: Option<String>,
    /// When the service answered the create with status 202, if the object had not appeared yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) accepted_at: Option<SystemTime>,
    /// The request body of an interrupted create, with null for values that are no longer known.
    /// Used only to locate the field that holds the ownership tag, and never sent to the server.
    #[serde(skip)]
    pub(super) partial_body: Option<Value>,
    /// Whether the stored state shows that the service describes the managed object in JSON.
    #[serde(skip)]
    pub(super) has_returned_json: bool,
    /// Whether the last accepted response about the object was HTML or other markup.
    #[serde(skip)]
    pub(super) has_returned_markup: bool,
}

pub(super) const INVALID_POINTER: &str = "a JSON pointer must start with `/`";

pub(super) fn is_pointer(text: &str) -> bool {
    text.is_empty() || text.starts_with('/')
}

/// The configuration of a single request, such as `create` or `read`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct RequestSpec {
    pub(super) method: String,
    pub(super) path: String,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: Option<Value>,
    pub(super) expected: Vec<u16>,
}

impl HttpSpec {
    pub(super) fn parse(properties: &Values) -> Result<Self, Failure> {
        let action = |name: &str, method: &str| RequestSpec::parse(properties, name, method);
        let url = text(properties, "url")?;
        reqwest::Url::parse(&url)
            .map_err(|error| Failure::refused(format!("property `url`: {error}")))?;
        let find = given(properties, "find").and_then(Value::as_object);
        let spec = Self {
            url,
            headers: text_map(properties, "headers")?,
            body: given(properties, "body").cloned(),
            create: action("create", "POST")?,
            read: action("read", "GET")?,
            update: action("update", "PUT")?,
            delete: action("delete", "DELETE")?,
            find: action("find", "GET")?,
            find_items: find
                .map(|find| optional_text(find, "items"))
                .transpose()?
                .flatten()
                .unwrap_or_default(),
            id: optional_text(properties, "id")?.unwrap_or_else(|| DEFAULT_ID.to_owned()),
            attributes: text_map(properties, "attributes")?,
            idempotency_header: optional_text(properties, "idempotency_header")?,
            fencing_header: optional_text(properties, "fencing_header")?,
            timeout: optional_seconds(properties, "timeout_seconds")?.unwrap_or(DEFAULT_TIMEOUT),
            adopt: boolean(properties, "adopt", false)?,
            read_needs_create: boolean(properties, "read_needs_create", false)?,
            clear_removed_fields: given(properties, "clear_removed_fields")
                .map(|_| boolean(properties, "clear_removed_fields", false))
                .transpose()?,
            clears_by_default: Some(false),
            ca_file: optional_text(properties, "ca_file")?,
            made_of: Some(PropertyDigests::of(properties)),
            seen_fields: Vec::new(),
            readable_fields: BTreeSet::new(),
            create_key: None,
            accepted_at: None,
            partial_body: None,
            has_returned_json: false,
            has_returned_markup: false,
        };
        if spec.create.is_none() && spec.read.is_none() {
            return Err(Failure::refused(
                "at least one of `create` and `read` is required",
            ));
        }
        Ok(spec)
    }

    /// Decodes an instance's private data.
    ///
    /// Release 0.3.0 always cleared removed fields, and earlier releases never did. The data names
    /// no release, but only 0.3.0 wrote the three fields below. Without any of them, the release is
    /// unknown, and the choice that erases nothing applies.
    pub(super) fn from_stored(private: &[u8]) -> Option<Self> {
        let mut spec: Self = from_private(private)?;
        let is_from_0_3 = !spec.readable_fields.is_empty()
            || spec.create_key.is_some()
            || spec.accepted_at.is_some();
        spec.clears_by_default.get_or_insert(is_from_0_3);
        Some(spec)
    }

    /// Returns `true` if requests address the object by a server-assigned id.
    pub(super) fn needs_id(&self) -> bool {
        let actions = [&self.read, &self.update, &self.delete];
        actions.into_iter().flatten().any(RequestSpec::needs_id)
    }

    /// Checks that `id` and `find.items`, where used, are valid JSON pointers.
    pub(super) fn validate_id_pointers(&self) -> Result<(), Failure> {
        let id = ("id", &self.id, self.needs_id());
        let items = ("find.items", &self.find_items, self.find.is_some());
        let used = [id, items].into_iter().filter(|(.., used)| *used);
        for (name, pointer, _) in used {
            if !is_pointer(pointer) {
                let message = format!("property `{name}`: {INVALID_POINTER}");
                return Err(Failure::refused(message));
            }
        }
        Ok(())
    }

    /// Returns the request `update`. With `clear_removed_fields`, a PATCH has null for the fields
    /// that only `previous` declares.
    pub(super) fn clearing_removed_fields(
        &self,
        update: &RequestSpec,
        previous: Option<&Self>,
    ) -> RequestSpec {
        let mut update = update.clone();
        if update.method == "PATCH"
            && self.clear_removed_fields.or(self.clears_by_default) == Some(true)
            && let Some(before) = self.previous_body(previous)
        {
            update.body = update.body.or_else(|| self.body.clone());
            if let Some(body) = &mut update.body {
                super::fields::clear_removed(before, body);
            }
        }
        update
    }

    /// Returns the desired state of `previous`, if the fields that only it has were removed.
    pub(super) fn previous_body<'a>(&self, previous: Option<&'a Self>) -> Option<&'a Value> {
        // A new `update.body` omits the fields that only the create sets, without removing them.
        let source = |spec: &Self| spec.desired_request().map(|(name, _)| name);
        previous
            .filter(|previous| source(previous) == source(self))?
            .desired()
    }

    /// Returns `true` if the request body contains `{token}` and therefore differs between
    /// attempts.
    pub(super) fn body_varies(&self, action: &RequestSpec) -> bool {
        let body = action.body.as_ref().or(self.body.as_ref());
        body.is_some_and(|body| body.to_string().contains("\"{token}\""))
    }

    /// Returns the body that describes the desired state of the object, if any.
    pub(super) fn desired(&self) -> Option<&Value> {
        match self.desired_request() {
            Some((_, request)) => request.body.as_ref(),
            None => self.body.as_ref(),
        }
    }

    /// Returns the name and spec of the request whose body describes the object's desired state.
    ///
    /// The order of precedence is `update.body`, the top-level `body` property, and `create.body`.
    /// Returns `None` if the top-level `body` applies, or if no body is set.
    pub(super) fn desired_request(&self) -> Option<(&'static str, &RequestSpec)> {
        let update = self.update.as_ref().map(|request| ("update", request));
        let create = self.create.as_ref().filter(|_| self.body.is_none());
        let mut requests = update.into_iter().chain(create.map(|it| ("create", it)));
        requests.find(|(_, request)| request.body.is_some())
    }
}

impl RequestSpec {
    fn parse(properties: &Values, name: &str, method: &str) -> Result<Option<Self>, Failure> {
        let Some(action) = given(properties, name) else {
            return Ok(None);
        };
        let invalid = |problem: &str| Failure::refused(format!("property `{name}`: {problem}"));
        let action = action
            .as_object()
            .ok_or_else(|| invalid("a map expected"))?;
        let method = optional_text(action, "method")?
            .unwrap_or_else(|| method.to_owned())
            .to_ascii_uppercase();
        Method::from_bytes(method.as_bytes()).map_err(|_| invalid("invalid HTTP method"))?;
        let expected = match given(action, "expected") {
            None => Vec::new(),
            Some(Value::Array(statuses)) => {
                let status =
                    |value| as_integer(value).and_then(|status| u16::try_from(status).ok());
                let statuses: Option<Vec<u16>> = statuses.iter().map(status).collect();
                statuses.ok_or_else(|| invalid("`expected` must be a list of statuses"))?
            }
            Some(_) => return Err(invalid("`expected` must be a list of statuses")),
        };
        Ok(Some(Self {
            method,
            path: optional_text(action, "path")?.unwrap_or_default(),
            headers: text_map(action, "headers")?,
            body: given(action, "body").cloned(),
            expected,
        }))
    }

    pub(super) fn needs_id(&self) -> bool {
        self.path.contains("{id}")
    }

    /// Returns `true` if `status` indicates success for this request.
    pub(super) fn expects(&self, status: u16) -> bool {
        if self.expected.is_empty() {
            (200..300).contains(&status)
        } else {
            self.expected.contains(&status)
        }
    }
}

/// The values for the `{id}`, `{key}`, `{instance}` and `{token}` placeholders.
pub(super) struct Placeholders<'a> {
    pub(super) ctx: &'a CallContext,
    pub(super) id: Option<&'a str>,
}

impl Placeholders<'_> {
    fn all(&self) -> [(&'static str, String); 4] {
        [
            ("{id}", self.id.unwrap_or_default().to_owned()),
            ("{key}", self.ctx.idempotency_key.clone()),
            ("{instance}", self.ctx.instance_id.clone()),
            ("{token}", self.ctx.fencing_token.to_string()),
        ]
    }

    /// Expands the placeholders in a header value.
    pub(super) fn expand_text(&self, text: &str) -> String {
        self.all()
            .iter()
            .fold(text.to_owned(), |text, (name, value)| {
                text.replace(name, value)
            })
    }

    /// Expands the placeholders in a URL path, percent-encoding the values.
    pub(super) fn expand_path(&self, path: &str) -> String {
        self.all()
            .iter()
            .fold(path.to_owned(), |path, (name, value)| {
                path.replace(name, &escaped(value))
            })
    }

    /// Expands the placeholders in a JSON body. Only a string that consists entirely of a
    /// placeholder is replaced, so other braces are preserved.
    pub(super) fn expand_body(&self, body: &Value) -> Value {
        match body {
            Value::String(text) => {
                let found = self.all().into_iter().find(|(name, _)| name == text);
                found.map_or_else(|| body.clone(), |(_, value)| value.into())
            }
            Value::Array(items) => items.iter().map(|item| self.expand_body(item)).collect(),
            Value::Object(entries) => entries
                .iter()
                .map(|(name, value)| (name.clone(), self.expand_body(value)))
                .collect::<Values>()
                .into(),
            other => other.clone(),
        }
    }
}

fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => {
                escaped.push(char::from(byte))
            }
            other => escaped.push_str(&format!("%{other:02X}")),
        }
    }
    escaped
}

//! `OS::Heat::SwiftSignal`: polls Swift until a handle has received `count` signals.
//!
//! The type has no object in the cloud. The data of the signals is stored when the wait ends.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use anneal_provider_core::value::{as_integer, as_number, as_text};
use anneal_provider_core::{Failure, FailureClass, TypeSchema, Values, physical_name};
use async_trait::async_trait;
use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};

use super::CONTAINERS;
use super::temp_url::{self, ObjectLocation};
use crate::cloud::waiting::Poller;
use crate::object::descriptor::TypeDescriptor;
use crate::object::tag::TagLocation;
use crate::object::{Call, Leftovers, ObjectRecord, ResourceType, TYPE_DATA};

const DESCRIPTOR: TypeDescriptor =
    TypeDescriptor::plain("OS::Heat::SwiftSignal", CONTAINERS, TagLocation::None);

/// How long the engine lets a call for this type run. The call blocks while waiting for signals, so
/// this limit must exceed the maximum of the `timeout` property, twelve hours.
const CALL_TIMEOUT: Duration = Duration::from_secs(13 * 60 * 60);

/// Maximum total size of a handle's signals, because their data is stored in replicated state.
const SIGNALS_MAX_BYTES: u64 = 16 * 1024 * 1024;

/// The body that Heat writes to a handle's Swift object when creating the handle. An upload with
/// this body is not a signal.
const PLACEHOLDER: &[u8] = b"in progress";

const SUCCESS: &str = "SUCCESS";

pub(super) struct Signal;

/// A parsed signal, with Heat's defaults for missing fields.
struct ReceivedSignal {
    id: String,
    status: String,
    reason: String,
    data: Value,
}

/// Reads the signals of a handle, and caches their bodies by checksum.
struct SignalReader {
    location: ObjectLocation,
    bodies: BTreeMap<String, Bytes>,
}

impl SignalReader {
    /// Creates a reader for the Swift URL in the `handle` property, which must name the session's
    /// own account. The URL's host is ignored: requests always go to the session's Swift endpoint.
    fn new(call: &Call<'_>, properties: &Values) -> Result<Self, Failure> {
        let account = super::account_url(call)?;
        let url = properties.get("handle").and_then(Value::as_str);
        let location = url.and_then(temp_url::parse);
        let location = location.filter(|it| account.rsplit('/').next() == Some(&*it.account));
        let location = location.ok_or_else(|| {
            Failure::refused(
                "`handle` is not a valid SwiftSignalHandle in this project; refer to an \
                 OS::Heat::SwiftSignalHandle with `get_resource`",
            )
        })?;
        let bodies = BTreeMap::new();
        Ok(Self { location, bodies })
    }

    /// Lists the signals that were uploaded to the signal handle's Swift object, oldest first.
    async fn uploads(&self, call: &Call<'_>) -> Result<Vec<Value>, Failure> {
        let object = &self.location.object;
        let entries = super::list(call, &super::segment(&self.location.container)?).await?;
        let current = entries.iter().find(|it| it["name"] == *object).cloned();
        // Swift archives an object just before overwriting it, so a listing may briefly show both
        // the object and its archived copy. Skip that duplicate. The copy's name ends with the same
        // upload time as the current object.
        let uploaded_at = current.as_ref().and_then(|current| {
            let time = humantime::parse_rfc3339_weak(current["last_modified"].as_str()?).ok()?;
            Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs_f64())
        });
        let is_earlier_version = |entry: &Value| {
            let name = entry["name"].as_str().and_then(|it| it.rsplit_once('/'));
            name.is_some_and(|(prefix, time)| {
                let times = time.parse::<f64>().ok().zip(uploaded_at);
                prefix.get(3..) == Some(object) && times.is_none_or(|(a, b)| (a - b).abs() > 5e-6)
            })
        };
        let versions = entries.into_iter().filter(is_earlier_version);
        Ok(versions.chain(current).collect())
    }

    async fn read(&mut self, call: &Call<'_>) -> Result<Vec<ReceivedSignal>, Failure> {
        let uploads = self.uploads(call).await?;
        let sizes = uploads.iter().filter_map(|it| it["bytes"].as_u64());
        if sizes.sum::<u64>() > SIGNALS_MAX_BYTES {
            let message =
                format!("the data sent to the signal handle exceeds {SIGNALS_MAX_BYTES} bytes");
            return Err(Failure::refused(message));
        }
        let mut bodies = Vec::new();
        for upload in &uploads {
            let checksum = upload["hash"].as_str().unwrap_or_default();
            if !self.bodies.contains_key(checksum) {
                let name = upload["name"].as_str().unwrap_or_default();
                let path = super::object_path(&self.location.container, name)?;
                let response = super::send(call, Method::GET, &path, &[]).await?;
                if !response.status.is_success() {
                    return Err(response.failure());
                }
                let etag = response.headers.get("etag").and_then(|it| it.to_str().ok());
                let etag =
                    etag.map_or(checksum, |it| it.trim_start_matches("W/").trim_matches('"'));
                self.bodies.insert(etag.to_owned(), response.bytes.clone());
            }
            // Skip a signal whose body is not cached under the listed checksum. This happens if a
            // newer upload replaced the object between the listing and the download.
            bodies.extend(self.bodies.get(checksum).cloned());
        }
        parse(&bodies)
    }
}

/// Parses the bodies of the uploads. A signal replaces an earlier signal with the same ID.
fn parse(bodies: &[Bytes]) -> Result<Vec<ReceivedSignal>, Failure> {
    let mut signals: Vec<ReceivedSignal> = Vec::new();
    for (index, body) in bodies.iter().filter(|it| **it != PLACEHOLDER).enumerate() {
        let fields: Values = if body.is_empty() {
            Values::new()
        } else {
            serde_json::from_slice(body).map_err(|error| {
                Failure::refused(format!("Failed to parse JSON data of a signal: {error}"))
            })?
        };
        let text = |name: &str| fields.get(name).and_then(as_text);
        let id = text("id").unwrap_or_else(|| (index + 1).to_string());
        signals.retain(|earlier| earlier.id != id);
        signals.push(ReceivedSignal {
            status: text("status").unwrap_or_else(|| SUCCESS.to_owned()),
            reason: text("reason").unwrap_or_else(|| format!("Signal {id} received")),
            data: fields.get("data").cloned().unwrap_or_default(),
            id,
        });
    }
    Ok(signals)
}

fn reasons(signals: &[ReceivedSignal], status: &str) -> String {
    let signals = signals.iter().filter(|signal| signal.status == status);
    let reasons: Vec<&str> = signals.map(|signal| signal.reason.as_str()).collect();
    reasons.join(";")
}

fn require_success(signals: &[ReceivedSignal]) -> Result<(), Failure> {
    let Some(other) = signals.iter().find(|signal| signal.status != SUCCESS) else {
        return Ok(());
    };
    Err(Failure::refused(match other.status.as_str() {
        "FAILURE" => format!("SwiftSignalFailure: {}", reasons(signals, "FAILURE")),
        status => format!("Unknown status: {status}"),
    }))
}

/// Builds the JSON to persist once the wait has ended. Its `data` field becomes the `data`
/// attribute: a JSON string that maps each signal's ID to that signal's data.
fn type_data(signals: Vec<ReceivedSignal>) -> Value {
    let data: Values = signals.into_iter().map(|it| (it.id, it.data)).collect();
    json!({ "data": Value::Object(data).to_string() })
}

#[async_trait]
impl ResourceType for Signal {
    fn descriptor(&self) -> &TypeDescriptor {
        &DESCRIPTOR
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.stateful = false;
        schema.cancels_safely = true;
        schema.default_timeout = Some(CALL_TIMEOUT);
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let mut reader = SignalReader::new(call, properties)?;
        let count = properties.get("count").and_then(as_integer).unwrap_or(1);
        let count = usize::try_from(count).unwrap_or(1);
        let seconds = properties.get("timeout").and_then(as_number);
        let timeout = Duration::try_from_secs_f64(seconds.unwrap_or_default()).unwrap_or_default();
        let mut poller = Poller::begin(call.ctx);
        let mut signals = Vec::new();
        loop {
            match reader.read(call).await {
                Ok(current) => signals = current,
                Err(it) if matches!(it.class, FailureClass::Transient | FailureClass::Quota) => {}
                Err(failure) => return Err(failure),
            }
            require_success(&signals)?;
            if signals.len() >= count {
                return Ok(json!({ "id": physical_name(call.ctx), TYPE_DATA: type_data(signals) }));
            }
            if poller.has_lasted(timeout) {
                let (received, reasons) = (signals.len(), reasons(&signals, SUCCESS));
                let message =
                    format!("SwiftSignalTimeout: {received} of {count} received - {reasons}");
                return Err(Failure::refused(message.trim_end_matches(" - ")));
            }
            poller.pause().await;
        }
    }

    async fn delete(
        &self,
        _call: &Call<'_>,
        _id: &str,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        Ok(())
    }

    async fn read(&self, _call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        Ok(Some(json!({ "id": id })))
    }

    async fn find(
        &self,
        _call: &Call<'_>,
        _properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        // Creating this resource only waits for signals. After an interruption, report that no
        // object exists, so that the wait starts again. No signals are lost, because they stay in
        // Swift.
        Ok(None)
    }

    async fn attributes(
        &self,
        _call: &Call<'_>,
        _object: &Value,
        record: &ObjectRecord,
    ) -> Result<Values, Failure> {
        Ok(record.own.as_object().cloned().unwrap_or_default())
    }

    async fn annotate_import(
        &self,
        call: &Call<'_>,
        object: &mut Value,
        properties: &Values,
    ) -> Result<(), Failure> {
        let signals = SignalReader::new(call, properties)?.read(call).await?;
        object[TYPE_DATA] = type_data(signals);
        Ok(())
    }

    async fn leftovers(&self, _call: &Call<'_>, _: &Values) -> Result<Leftovers, Failure> {
        Ok(Leftovers::Identified(None))
    }
}

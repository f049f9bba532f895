//! `OS::Barbican::Secret`.
//!
//! Anneal marks its secrets with an ownership tag in their metadata. Writing metadata takes a
//! second request, so a new secret briefly has no tag. During that time, Anneal recognizes the
//! secret by its generated name.
//!
//! If the template chooses the name, Anneal needs another marker. The create request then stores
//! the tag in the secret's `mode` field, provided that the template leaves that field unset.

use std::collections::BTreeSet;

use anneal_provider_core::{Diagnostic, Failure, PropertyPath, TypeSchema, Values, physical_name};
use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::ACCEPT;
use http::{HeaderValue, StatusCode};
use serde_json::{Value, json};

use super::{SECRETS, declared, object_path, uuid_of};
use crate::cloud::exchange::ServiceRequest;
use crate::object::compare::{Comparison, Mismatch, by_fields};
use crate::object::descriptor::{TypeDescriptor, id};
use crate::object::tag::{KEY, TagLocation, format_tag, instance_in, require_properties};
use crate::object::{Call, Leftovers, ObjectRecord, ResourceType};

const DESCRIPTOR: TypeDescriptor =
    TypeDescriptor::plain("OS::Barbican::Secret", SECRETS, TagLocation::Metadata);

const PAYLOAD: &str = "payload";
const CONTENT_TYPE: &str = "payload_content_type";
const ENCODING: &str = "payload_content_encoding";
const DECRYPTED: &str = "decrypted_payload";
const BINARY: &str = "application/octet-stream";

pub(super) struct Secret;

/// Reads the metadata of a secret. Returns `None` if the secret is missing, or if policy hides its
/// metadata.
async fn metadata(call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
    let path = format!("{}/metadata", object_path(SECRETS, id)?);
    let request = ServiceRequest::get(SECRETS.service, path);
    let response = call.cloud.execute(call.ctx, request).await?;
    if response.status == StatusCode::FORBIDDEN {
        return Ok(None);
    }
    let body = response.into_optional_body()?;
    Ok(body.map(|body| body["metadata"].clone()))
}

/// Fetches a secret's metadata and adds it to the secret's JSON as `metadata`.
///
/// If the secret's `mode` field holds an ownership tag (see the module docs), moves the tag to
/// `metadata` in the returned JSON. A tag that is already in `metadata` takes precedence.
async fn with_metadata(call: &Call<'_>, mut secret: Value) -> Result<Value, Failure> {
    let metadata = metadata(call, id(&secret)?).await?.filter(Value::is_object);
    let mut metadata = metadata.unwrap_or_else(|| json!({}));
    if let Some(owner) = secret["mode"].as_str().and_then(instance_in) {
        if metadata[KEY].is_null() {
            metadata[KEY] = owner.into();
        }
        secret["mode"] = Value::Null;
    }
    secret["metadata"] = metadata;
    Ok(secret)
}

/// Reads the payload. Returns `None` if the secret has no payload, or if policy hides the payload.
async fn payload(call: &Call<'_>, secret: &Value) -> Result<Option<Bytes>, Failure> {
    let content_type = secret["content_types"]["default"].as_str();
    let Some(content_type) = content_type.and_then(|it| HeaderValue::from_str(it).ok()) else {
        return Ok(None);
    };
    let path = format!("{}/payload", object_path(SECRETS, id(secret)?)?);
    let mut request = ServiceRequest::get(SECRETS.service, path);
    request.headers.insert(ACCEPT, content_type);
    request.is_opaque = true;
    let response = call.cloud.execute(call.ctx, request).await?;
    match response.status {
        StatusCode::OK => Ok(Some(response.bytes)),
        StatusCode::FORBIDDEN => Ok(None),
        _ => Err(response.failure()),
    }
}

fn decode_base64(text: &str) -> Option<Vec<u8>> {
    let text: String = text.split_whitespace().collect();
    STANDARD.decode(text).ok()
}

/// Returns whether the payload of `secret` differs from the payload in the template.
async fn has_other_payload(
    call: &Call<'_>,
    secret: &Value,
    properties: &Values,
) -> Result<bool, Failure> {
    let Some(text) = declared(properties, PAYLOAD) else {
        return Ok(false);
    };
    // Ignore leading and trailing whitespace, because Barbican trims the payload when creating a
    // secret.
    let wanted = match declared(properties, ENCODING) {
        Some(_) => decode_base64(text).unwrap_or_default(),
        None => text.trim().into(),
    };
    Ok(match payload(call, secret).await? {
        Some(found) => found.trim_ascii() != wanted.trim_ascii(),
        None => secret["content_types"].is_null(),
    })
}

#[async_trait]
impl ResourceType for Secret {
    fn descriptor(&self) -> &TypeDescriptor {
        &DESCRIPTOR
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        for attribute in &mut schema.attributes {
            attribute.secret = attribute.name == DECRYPTED;
        }
    }

    fn check(&self, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        let is_unknown = |name| unknown.iter().any(|path| path.top() == Some(name));
        if is_unknown(CONTENT_TYPE) || is_unknown(ENCODING) {
            return Vec::new();
        }
        let payload = declared(properties, PAYLOAD);
        let content_type = declared(properties, CONTENT_TYPE);
        let is_encoded = declared(properties, ENCODING).is_some();
        let (name, message) = if content_type.is_some() && payload.is_none() && !is_unknown(PAYLOAD)
        {
            (
                CONTENT_TYPE,
                format!("`{CONTENT_TYPE}` requires `{PAYLOAD}`"),
            )
        } else if is_encoded != (content_type == Some(BINARY)) {
            let message = format!("set `{ENCODING}` if and only if `{CONTENT_TYPE}` is {BINARY}");
            (ENCODING, message)
        } else if is_encoded && payload.is_some_and(|text| decode_base64(text).is_none()) {
            (PAYLOAD, format!("`{PAYLOAD}` is not valid base64"))
        } else {
            return Vec::new();
        };
        let path = PropertyPath::property(name);
        vec![Diagnostic { message, path }]
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let mut body = self.fields(call, properties, None).await?;
        if body.contains_key(PAYLOAD) {
            body.entry(CONTENT_TYPE).or_insert("text/plain".into());
        }
        if body.contains_key("name") {
            body.entry("mode").or_insert(format_tag(call.ctx).into());
        }
        body.insert("name".to_owned(), super::name(call, properties).into());
        super::create(call, SECRETS, body).await
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        _properties: &Values,
        _changed: &BTreeSet<String>,
        before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        if before.is_some_and(|before| before.whole) {
            return Ok(None);
        }
        self.write_tag(call, object).await?;
        self.read(call, id(object)?).await
    }

    fn is_complete(&self, object: &Value, _properties: &Values) -> bool {
        object["metadata"][KEY].is_string()
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        super::delete(call, SECRETS, id).await
    }

    async fn read(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        match super::read(call, SECRETS, id).await? {
            Some(secret) => with_metadata(call, secret).await.map(Some),
            None => Ok(None),
        }
    }

    async fn tagged_objects(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Vec<Value>, Failure> {
        let name = super::name(call, properties.unwrap_or(&Values::new()));
        let mut tagged = Vec::new();
        for secret in super::list(call, SECRETS, Some(&name)).await? {
            let secret = with_metadata(call, secret).await?;
            let is_own = match DESCRIPTOR.tag.instance_on(&secret) {
                Some(owner) => owner == call.ctx.instance_id,
                None => name == physical_name(call.ctx),
            };
            tagged.extend(is_own.then_some(secret));
        }
        Ok(tagged)
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = require_properties(properties)?;
        let name = super::name(call, properties);
        let mut untagged = Vec::new();
        for secret in super::list(call, SECRETS, Some(&name)).await? {
            let secret = with_metadata(call, secret).await?;
            match DESCRIPTOR.tag.instance_on(&secret) {
                Some(owner) if owner != call.ctx.instance_id => {}
                None if name != physical_name(call.ctx) => untagged.push(secret),
                _ => return Ok(Some(id(&secret)?.to_owned())),
            }
        }
        // Until a new secret's metadata is written, Anneal recognizes the secret by a marker in its
        // `name` or `mode` field. If the template sets both fields, the secret has no marker. A
        // matching secret could then be left from an interrupted create, or could belong to someone
        // else. Fail, so that the operator decides.
        let mode = declared(properties, "mode");
        for secret in &untagged {
            if mode.is_some_and(|mode| secret["mode"] == mode)
                && super::is_created_by_caller(call, secret)
                && !has_other_payload(call, secret, properties).await?
            {
                return Err(super::unproven(secret));
            }
        }
        Ok(None)
    }

    async fn attributes(
        &self,
        call: &Call<'_>,
        object: &Value,
        _record: &ObjectRecord,
    ) -> Result<Values, Failure> {
        let text = payload(call, object).await?.map(|bytes| {
            String::from_utf8(bytes.to_vec()).unwrap_or_else(|_| STANDARD.encode(&bytes))
        });
        Ok(Values::from_iter([
            ("status".to_owned(), object["status"].clone()),
            (DECRYPTED.to_owned(), text.into()),
        ]))
    }

    fn is_import_alias(&self, given: &str, id: &str) -> bool {
        uuid_of(given) == uuid_of(id)
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        match name {
            // A mismatch is shown to the user, so report placeholders instead of the declared and
            // actual secret payloads.
            PAYLOAD => Ok(has_other_payload(call, object, properties)
                .await?
                .then(|| Mismatch {
                    desired: "a secret value".into(),
                    found: "another value".into(),
                })),
            // Do not compare the expiration, because Barbican converts the time to UTC and drops
            // the offset.
            "expiration" => Ok(None),
            _ => by_fields(self, call, object, properties, name).await,
        }
    }

    async fn write_tag(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        let id = id(object)?;
        let existing = metadata(call, id).await?.unwrap_or_default();
        let path = format!("{}/metadata", object_path(SECRETS, id)?);
        let body = json!({ "key": KEY, "value": call.ctx.instance_id });
        call.send(match existing[KEY].as_str() {
            Some(owner) if owner == call.ctx.instance_id => return Ok(()),
            Some(_) => ServiceRequest::put(SECRETS.service, format!("{path}/{KEY}"), &body),
            None => ServiceRequest::post(SECRETS.service, path, &body),
        })
        .await
        .map(drop)
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        let name = declared(properties, "name");
        let mut candidates = Vec::new();
        for secret in super::list(call, SECRETS, name).await? {
            let found = secret["name"].as_str().unwrap_or_default();
            if name.is_some() || anneal_provider_core::is_physical_name_of(call.ctx, found) {
                candidates.push(with_metadata(call, secret).await?);
            }
        }
        Ok(Leftovers::Candidates(candidates))
    }
}

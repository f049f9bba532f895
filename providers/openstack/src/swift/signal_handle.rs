//! `OS::Heat::SwiftSignalHandle`: a temporary URL to which a guest uploads signals.
//!
//! Each handle has its own container, whose name is the physical ID. The container has its own URL
//! key, and stores earlier signals as versions of the object. Heat instead shares a container among
//! the handles of a stack, so a handle that was adopted from Heat has the ID `CONTAINER/OBJECT`.

use anneal_provider_core::{Failure, ObjectState, Reference, TypeSchema, Values};
use async_trait::async_trait;
use http::Method;
use serde_json::{Value, json};

use super::{CONTAINERS, PRIVATE_HEADERS, temp_url};
use crate::object::descriptor::{TypeDescriptor, id};
use crate::object::tag::TagLocation;
use crate::object::{Call, Leftovers, ObjectRecord, ResourceType, TYPE_DATA};

const DESCRIPTOR: TypeDescriptor = TypeDescriptor::plain(
    "OS::Heat::SwiftSignalHandle",
    CONTAINERS,
    TagLocation::Metadata,
);

const KEY_HEADER: &str = "x-container-meta-temp-url-key";

/// The key under which the signal URL appears in the resource's attributes, in `ObjectRecord::own`,
/// and in the `resource_data` of a Heat stack export.
const ENDPOINT: &str = "endpoint";

pub(super) struct SignalHandle;

/// Returns the signal URL in the `resource_data` format of a Heat stack export. Returns `None`
/// unless `private` is the private data of a Swift signal handle.
pub(crate) fn resource_data(private: &[u8]) -> Option<Value> {
    let record = ObjectRecord::from_bytes(private)?;
    Some(json!({ ENDPOINT: record.own[ENDPOINT].as_str()? }))
}

fn attributes(endpoint: &str) -> Values {
    let quoted = endpoint.replace('\'', "%27");
    let curl = format!("curl -i -X PUT '{quoted}'");
    let pairs = [(ENDPOINT, endpoint), ("curl_cli", &curl), ("token", "")];
    let pairs = pairs.map(|(name, value)| (name.to_owned(), value.into()));
    Values::from_iter(pairs)
}

/// Computes the signed URL for uploading signals, and stores the URL in `container`. Does nothing
/// if the container has no key for signing temporary URLs.
fn with_endpoint(call: &Call<'_>, mut container: Value) -> Result<Value, Failure> {
    if let Some(key) = container[PRIVATE_HEADERS][KEY_HEADER].as_str() {
        let name = id(&container)?;
        let endpoint = temp_url::sign(&super::account_url(call)?, name, name, key);
        container[TYPE_DATA] = json!({ ENDPOINT: endpoint });
    }
    Ok(container)
}

#[async_trait]
impl ResourceType for SignalHandle {
    fn descriptor(&self) -> &TypeDescriptor {
        &DESCRIPTOR
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.stateful = false;
        schema.reference = Reference::Attribute(ENDPOINT.to_owned());
        for attribute in &mut schema.attributes {
            attribute.secret = [ENDPOINT, "curl_cli"].contains(&attribute.name.as_str());
        }
    }

    async fn create(&self, call: &Call<'_>, _properties: &Values) -> Result<Value, Failure> {
        let name = super::generated_name(call);
        let key = format!("{:032x}", rand::random::<u128>());
        let headers = vec![
            (KEY_HEADER.to_owned(), key),
            ("x-versions-location".to_owned(), name.clone()),
        ];
        let container = super::create_container(call, &name, headers).await?;
        with_endpoint(call, container)
            .map_err(|failure| Failure::unknown_outcome(failure.class, failure.message))
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        let Some((container, object)) = id.split_once('/') else {
            return super::purge(call, id).await;
        };
        while super::delete_object(call, container, object).await? {}
        // This handle was adopted from Heat, which uses the same container for all handles of a
        // stack. Delete the container only once no other handle has objects in it.
        super::delete_if_empty(call, container).await.map(drop)
    }

    async fn read(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let Some((container, object)) = id.split_once('/') else {
            let container = super::read_container(call, id).await?;
            return container.map(|it| with_endpoint(call, it)).transpose();
        };
        let path = super::object_path(container, object)?;
        let response = super::send(call, Method::HEAD, &path, &[]).await?;
        Ok(response.into_optional_body()?.map(|_| json!({ "id": id })))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        _properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        super::find_container(call, super::generated_name(call)).await
    }

    fn type_data(
        &self,
        object: &Value,
        _properties: &Values,
        before: Option<&ObjectRecord>,
    ) -> Value {
        // Keep the recorded signal URL even if the account's URL has changed, because guests
        // already use the recorded URL.
        let recorded = before.map(|it| &it.own).filter(|own| !own.is_null());
        recorded.unwrap_or(&object[TYPE_DATA]).clone()
    }

    async fn attributes(
        &self,
        _call: &Call<'_>,
        _object: &Value,
        record: &ObjectRecord,
    ) -> Result<Values, Failure> {
        Ok(attributes(
            record.own[ENDPOINT].as_str().unwrap_or_default(),
        ))
    }

    fn exported_id(&self, exported: &Values) -> Option<String> {
        let location = temp_url::parse(exported.get(ENDPOINT)?.as_str()?)?;
        Some(if location.container == location.object {
            location.container
        } else {
            format!("{}/{}", location.container, location.object)
        })
    }

    fn restore_exported(&self, state: &mut ObjectState, exported: &Values) {
        let endpoint = exported.get(ENDPOINT).and_then(Value::as_str);
        if let Some((endpoint, mut record)) = endpoint.zip(ObjectRecord::from_bytes(&state.private))
        {
            record.own = json!({ ENDPOINT: endpoint });
            state.private = record.to_bytes();
            state.attributes.extend(attributes(endpoint));
        }
    }

    async fn import_id(
        &self,
        call: &Call<'_>,
        given: &str,
        _properties: &Values,
    ) -> Result<Option<String>, Failure> {
        // Accept the ID only if it refers to a signal handle. If an ordinary container were
        // imported as a handle, deleting the resource would destroy the container's objects.
        let handle = self.read(call, given).await?;
        let is_handle = |it: &Value| {
            given.contains('/') || (it["x-versions-location"] == given && !it[TYPE_DATA].is_null())
        };
        Ok(handle.filter(is_handle).map(|_| given.to_owned()))
    }

    fn is_import_alias(&self, given: &str, id: &str) -> bool {
        id.split_once('/')
            .is_some_and(|(_, object)| object == given)
    }

    async fn write_tag(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        match id(object)? {
            shared if shared.contains('/') => Ok(()),
            container => super::write_tag(call, container).await,
        }
    }

    async fn leftovers(&self, call: &Call<'_>, _properties: &Values) -> Result<Leftovers, Failure> {
        let containers = super::generated_containers(call).await?;
        Ok(Leftovers::Candidates(containers))
    }
}

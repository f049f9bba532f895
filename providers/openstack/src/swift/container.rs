//! `OS::Swift::Container`. The physical ID is the container's name.
//!
//! Anyone can reuse a name, so every write first checks the ownership tag. Heat replaces a
//! container when its ACLs or metadata change, which destroys its objects. Anneal updates these
//! properties in place.

use std::collections::BTreeSet;

use anneal_provider_core::value::as_text;
use anneal_provider_core::{Diagnostic, Failure, PropertyPath, Values};
use async_trait::async_trait;
use http::{Method, StatusCode};
use reqwest::Url;
use serde_json::{Value, json};

use super::{CONTAINERS, PRIVATE_HEADERS, TAG_HEADER};
use crate::object::compare::{Comparison, mismatch};
use crate::object::descriptor::{TypeDescriptor, id, string_set};
use crate::object::tag::{TagLocation, require_properties};
use crate::object::{Call, Leftovers, ObjectRecord, ResourceType, UpdateOutcome};

const DESCRIPTOR: TypeDescriptor =
    TypeDescriptor::plain("OS::Swift::Container", CONTAINERS, TagLocation::Metadata);

const ACLS: [&str; 2] = ["X-Container-Read", "X-Container-Write"];
const CONTAINER_META: &str = "X-Container-Meta";
const ACCOUNT_META: &str = "X-Account-Meta";
const PURGE: &str = "PurgeOnDelete";

/// Key in `ObjectRecord::own` that remembers the instance ID in the container's ownership tag. This
/// is normally the current instance's ID. In a cluster restored from a backup, the tag may still
/// hold the ID from the original cluster.
const OWNER: &str = "owner";

pub(super) struct Container;

fn declared_name(properties: &Values) -> Option<&str> {
    let name = properties.get("name").and_then(Value::as_str);
    name.filter(|name| !name.is_empty())
}

fn name(call: &Call<'_>, properties: &Values) -> String {
    declared_name(properties).map_or_else(|| super::generated_name(call), str::to_owned)
}

fn header_name(property: &str, key: &str) -> String {
    format!("{property}-{key}").to_lowercase()
}

/// Returns the entries of a metadata property, with their values as text.
fn entries(properties: &Values, property: &str) -> Vec<(String, String)> {
    let map = properties.get(property).and_then(Value::as_object);
    let text = |value: &Value| as_text(value).unwrap_or_else(|| value.to_string());
    let entries = map.into_iter().flatten().filter(|it| !it.1.is_null());
    entries.map(|(key, it)| (key.clone(), text(it))).collect()
}

fn meta_headers(properties: &Values, property: &str) -> Vec<(String, String)> {
    let entries = entries(properties, property).into_iter();
    let headers = entries.map(|(key, value)| (header_name(property, &key), value));
    headers.collect()
}

/// Returns the container's current metadata values for `keys`. `property` selects the kind of
/// metadata: container or account.
fn found_entries(container: &Value, property: &str, keys: BTreeSet<String>) -> Value {
    let value = |key: &str| {
        let name = header_name(property, key);
        let value = container.get(&name);
        value.unwrap_or(&container[PRIVATE_HEADERS][&name]).clone()
    };
    let entries = keys.iter().map(|key| (key.clone(), value(key)));
    Value::Object(entries.collect())
}

fn is_own(call: &Call<'_>, container: &Value, record: Option<&ObjectRecord>) -> bool {
    DESCRIPTOR.tag.instance_on(container).is_some_and(|owner| {
        owner == call.ctx.instance_id || record.is_some_and(|record| record.own[OWNER] == owner)
    })
}

#[async_trait]
impl ResourceType for Container {
    fn descriptor(&self) -> &TypeDescriptor {
        &DESCRIPTOR
    }

    fn check(&self, properties: &Values, _unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        let mut errors = Vec::new();
        if declared_name(properties).is_some_and(|it| it.contains('/') || it == "." || it == "..") {
            let message = "a container name cannot contain `/`, or be `.` or `..`";
            errors.push(("name", message.to_owned()));
        }
        for property in [CONTAINER_META, ACCOUNT_META] {
            for (name, value) in meta_headers(properties, property) {
                errors.extend(super::header(&name, &value).err().map(|it| (property, it)));
                if name == TAG_HEADER {
                    let message = "the key `anneal` is reserved for the ownership tag";
                    errors.push((property, message.to_owned()));
                }
            }
        }
        let diagnostic = |(name, message): (&str, String)| Diagnostic {
            path: PropertyPath::property(name),
            message,
        };
        errors.into_iter().map(diagnostic).collect()
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        super::create_container(call, &name(call, properties), Vec::new()).await
    }

    async fn change(
        &self,
        _call: &Call<'_>,
        _object: &Value,
        _properties: &Values,
        _changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        // Send no request here. `complete` runs next and performs the update, because only
        // `complete` receives the previous record, which lists the metadata keys to remove.
        Ok(UpdateOutcome::Applied)
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        let name = id(object)?;
        if !is_own(call, object, before) {
            return Err(Failure::refused(format!(
                "container `{name}` lacks this resource's ownership tag, so it was left untouched; \
                 import the container, or choose another name"
            )));
        }
        let mut headers = Vec::new();
        for acl in ACLS.into_iter().filter(|acl| changed.contains(*acl)) {
            let value = properties.get(acl).and_then(as_text);
            headers.push((acl.to_owned(), value.unwrap_or_default()));
        }
        if changed.contains(CONTAINER_META) {
            // Swift removes a metadata key if its header is empty. Add an empty header for every
            // old key, followed by the template's headers. For a key that is in both lists, the
            // later header wins.
            let previous = string_set(before.map(|before| &before.own[CONTAINER_META]));
            let removal = |key: &String| (header_name(CONTAINER_META, key), String::new());
            headers.extend(previous.iter().map(removal));
            headers.extend(meta_headers(properties, CONTAINER_META));
        }
        if !headers.is_empty() {
            super::set_headers(call, name, &headers).await?;
        }
        // Only add or overwrite account metadata, and never remove an entry. The account is shared,
        // so other containers may rely on its metadata.
        let account = meta_headers(properties, ACCOUNT_META);
        if changed.contains(ACCOUNT_META) && !account.is_empty() {
            let response = super::send(call, Method::POST, "", &account).await?;
            response.into_body()?;
        }
        self.read(call, name).await
    }

    fn is_complete(&self, _object: &Value, _properties: &Values) -> bool {
        false
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        let Some(container) = super::read_container(call, id).await? else {
            return Ok(());
        };
        if !is_own(call, &container, record) {
            call.ctx.remark(&format!(
                "container `{id}` was removed from the state, but left in the cloud \
                 because it lacks this resource's ownership tag"
            ));
        } else if record.is_some_and(|record| record.own[PURGE] == true) {
            super::purge(call, id).await?;
        } else if !super::delete_if_empty(call, id).await? {
            return Err(Failure::refused(format!(
                "Deleting non-empty container ({id}) when {PURGE} is False is not supported; \
                 delete its objects, or set `{PURGE}: true`"
            )));
        }
        Ok(())
    }

    async fn read(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let Some(mut container) = super::read_container(call, id).await? else {
            return Ok(None);
        };
        let account = super::send(call, Method::HEAD, "", &[]).await?;
        // Tolerate a 403, because an ACL can give access to a container but not to its account.
        if !account.status.is_success() && account.status != StatusCode::FORBIDDEN {
            return Err(account.failure());
        }
        for (name, value) in super::header_values(&account.headers) {
            if name.starts_with("x-account-meta-") {
                container[PRIVATE_HEADERS][name] = value;
            }
        }
        Ok(Some(container))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        super::find_container(call, name(call, require_properties(properties)?)).await
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        let acl = || object[property.to_lowercase()].as_str().unwrap_or_default();
        ACLS.contains(&property).then(|| acl().into())
    }

    fn watched_value(&self, object: &Value, property: &str, own: &Value) -> Option<Value> {
        match property {
            CONTAINER_META | ACCOUNT_META => {
                let keys = string_set(own.get(property));
                Some(found_entries(object, property, keys))
            }
            _ => self.observed_value(object, property),
        }
    }

    async fn attributes(
        &self,
        call: &Call<'_>,
        object: &Value,
        _record: &ObjectRecord,
    ) -> Result<Values, Failure> {
        let account = super::account_url(call)?;
        let url = Url::parse(&account).ok();
        let mut headers = object.as_object().cloned().unwrap_or_default();
        headers.retain(|name, value| value.is_string() && name != "id" && name != "name");
        let attributes = json!({
            "DomainName": url.as_ref().and_then(Url::host_str),
            "WebsiteURL": format!("{account}/{}", id(object)?),
            "RootURL": account,
            // Heat also returns both counts as strings.
            "ObjectCount": object["x-container-object-count"],
            "BytesUsed": object["x-container-bytes-used"],
            "HeadContainer": headers,
        });
        Ok(attributes.as_object().cloned().unwrap_or_default())
    }

    fn type_data(
        &self,
        object: &Value,
        properties: &Values,
        _before: Option<&ObjectRecord>,
    ) -> Value {
        let keys = |property| -> Value {
            let entries = entries(properties, property).into_iter();
            entries.map(|(key, _)| key).collect()
        };
        json!({
            OWNER: DESCRIPTOR.tag.instance_on(object),
            PURGE: properties.get(PURGE),
            CONTAINER_META: keys(CONTAINER_META),
            ACCOUNT_META: keys(ACCOUNT_META),
        })
    }

    async fn compare(
        &self,
        _call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        let declared = properties.get(name).and_then(as_text);
        Ok(match name {
            "name" => {
                declared_name(properties).and_then(|it| mismatch(name, &it.into(), &object["name"]))
            }
            CONTAINER_META | ACCOUNT_META => {
                let entries = entries(properties, name).into_iter();
                let desired: Values = entries.map(|(key, it)| (key, it.into())).collect();
                let found = found_entries(object, name, desired.keys().cloned().collect());
                mismatch(name, &desired.into(), &found)
            }
            // Swift removes the spaces around the entries of an ACL.
            _ => declared
                .zip(self.observed_value(object, name))
                .and_then(|(acl, found)| {
                    let entries: Vec<&str> = acl.split(',').map(str::trim).collect();
                    mismatch(name, &entries.join(",").into(), &found)
                }),
        })
    }

    async fn write_tag(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        super::write_tag(call, id(object)?).await
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        Ok(Leftovers::Candidates(match declared_name(properties) {
            Some(name) => Vec::from_iter(super::read_container(call, name).await?),
            None => super::generated_containers(call).await?,
        }))
    }
}

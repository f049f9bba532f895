//! Resource types for Barbican containers. A container is a set of named secrets.
//!
//! Anneal normally tags an object with the resource that created it, but a container has no field
//! for a tag. The only proof of ownership is therefore a container name that Anneal generated for
//! the resource.

use std::collections::{BTreeMap, BTreeSet};

use anneal_provider_core::{Diagnostic, Failure, PropertyPath, Values, physical_name};
use async_trait::async_trait;
use serde_json::{Value, json};

use super::{CONTAINERS, declared, uuid_of};
use crate::object::compare::{Comparison, Mismatch, by_fields};
use crate::object::descriptor::{TypeDescriptor, id};
use crate::object::tag::{TagLocation, require_properties};
use crate::object::{Call, Leftovers, ObjectRecord, ResourceType};

/// Maps each resource type name to the container's `type` in the Barbican API.
const TYPES: [(&str, &str); 3] = [
    ("OS::Barbican::CertificateContainer", "certificate"),
    ("OS::Barbican::GenericContainer", "generic"),
    ("OS::Barbican::RSAContainer", "rsa"),
];

pub(super) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    let container = |(type_name, container_type)| -> Box<dyn ResourceType> {
        Box::new(Container {
            descriptor: TypeDescriptor::plain(type_name, CONTAINERS, TagLocation::None),
            container_type,
        })
    };
    TYPES.into_iter().map(container).collect()
}

struct Container {
    descriptor: TypeDescriptor,
    container_type: &'static str,
}

/// The URL of each secret in a container, keyed by the secret's name in the container.
type SecretRefs<'a> = BTreeMap<&'a str, &'a str>;

fn refs_in<'a>(list: Option<&'a Value>, url_field: &str) -> SecretRefs<'a> {
    let entries = list.and_then(Value::as_array).into_iter().flatten();
    let pair = |it: &'a Value| Some((it["name"].as_str()?, it[url_field].as_str()?));
    entries.filter_map(pair).collect()
}

/// Collects the secrets from the `secrets` list and from properties such as `certificate_ref`.
fn declared_refs(properties: &Values) -> SecretRefs<'_> {
    let mut refs = refs_in(properties.get("secrets"), "ref");
    let named = properties.keys();
    refs.extend(named.filter_map(|it| it.strip_suffix("_ref").zip(declared(properties, it))));
    refs
}

fn found_refs(container: &Value) -> SecretRefs<'_> {
    refs_in(container.get("secret_refs"), "secret_ref")
}

fn uuids(refs: SecretRefs<'_>) -> SecretRefs<'_> {
    let refs = refs.into_iter();
    refs.map(|(name, url)| (name, uuid_of(url))).collect()
}

impl Container {
    /// Lists the containers of this type that hold the secrets declared in `properties`. Also
    /// filters by `name`, if given.
    async fn matching(
        &self,
        call: &Call<'_>,
        name: Option<&str>,
        properties: &Values,
    ) -> Result<Vec<Value>, Failure> {
        let wanted = uuids(declared_refs(properties));
        let mut containers = super::list(call, CONTAINERS, name).await?;
        containers
            .retain(|it| it["type"] == self.container_type && uuids(found_refs(it)) == wanted);
        Ok(containers)
    }
}

#[async_trait]
impl ResourceType for Container {
    fn descriptor(&self) -> &TypeDescriptor {
        &self.descriptor
    }

    fn check(&self, properties: &Values, _unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        let mut seen = BTreeSet::new();
        let mut refs = declared_refs(properties).into_iter();
        let repeated = refs.find(|(_, url)| !seen.insert(*url));
        let diagnostic = repeated.map(|(name, _)| Diagnostic {
            message: format!(
                "Duplicate refs are not allowed: `{name}` refers to a secret that the container \
                 already lists"
            ),
            path: PropertyPath::property(&match self.container_type {
                "generic" => "secrets".to_owned(),
                _ => format!("{name}_ref"),
            }),
        });
        diagnostic.into_iter().collect()
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let refs = declared_refs(properties).into_iter();
        let refs = refs.map(|(name, url)| json!({ "name": name, "secret_ref": url }));
        let body = Values::from_iter([
            ("name".to_owned(), super::name(call, properties).into()),
            ("type".to_owned(), self.container_type.into()),
            ("secret_refs".to_owned(), refs.collect()),
        ]);
        super::create(call, CONTAINERS, body).await
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        _properties: &Values,
        _changed: &BTreeSet<String>,
        before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        match before {
            Some(_) => Ok(None),
            // Read the newly created container, because Barbican's create response contains only
            // its URL.
            None => self.read(call, id(object)?).await,
        }
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        super::delete(call, CONTAINERS, id).await
    }

    async fn read(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        super::read(call, CONTAINERS, id).await
    }

    async fn tagged_objects(
        &self,
        call: &Call<'_>,
        _properties: Option<&Values>,
    ) -> Result<Vec<Value>, Failure> {
        // A container has no tag. Only its generated name identifies the owner.
        super::list(call, CONTAINERS, Some(&physical_name(call.ctx))).await
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = require_properties(properties)?;
        let name = super::name(call, properties);
        if declared(properties, "name").is_none() {
            let found = super::list(call, CONTAINERS, Some(&name)).await?;
            return found.first().map(|it| Ok(id(it)?.to_owned())).transpose();
        }
        let similar = self.matching(call, Some(&name), properties).await?;
        let mut similar = similar.iter();
        match similar.find(|it| super::is_created_by_caller(call, it)) {
            Some(container) => Err(super::unproven(container)),
            None => Ok(None),
        }
    }

    async fn attributes(
        &self,
        _call: &Call<'_>,
        object: &Value,
        _record: &ObjectRecord,
    ) -> Result<Values, Failure> {
        let mut attributes = object.as_object().cloned().unwrap_or_default();
        attributes.insert("container_ref".to_owned(), object["id"].clone());
        attributes.insert("secret_refs".to_owned(), json!(found_refs(object)));
        Ok(attributes)
    }

    async fn import_id(
        &self,
        call: &Call<'_>,
        given: &str,
        _properties: &Values,
    ) -> Result<Option<String>, Failure> {
        let container = self.read(call, given).await?;
        let container = container.filter(|it| it["type"] == self.container_type);
        Ok(container.map(|_| given.to_owned()))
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
        if name == "name" {
            return by_fields(self, call, object, properties, name).await;
        }
        let [desired, found] = [declared_refs(properties), found_refs(object)].map(|refs| {
            let refs = uuids(refs);
            match name.strip_suffix("_ref") {
                Some(secret) => json!(refs.get(secret)),
                None => json!(refs),
            }
        });
        Ok((desired != found).then_some(Mismatch { desired, found }))
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        let found = self.matching(call, declared(properties, "name"), properties);
        found.await.map(Leftovers::Candidates)
    }
}

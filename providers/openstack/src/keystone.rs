//! Keystone (identity) resource types, which require the admin role.
//!
//! Types that map to a single REST object are defined in the table below.

mod grant;
mod principal;

use anneal_provider_core::{Failure, Values};
use async_trait::async_trait;
use serde_json::json;

use crate::cloud::Service;
use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::object::Leftovers;
use crate::object::descriptor::{Field, TypeDescriptor, resolve_ids};
use crate::object::tag;
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord, PlainType, ResourceType};

const fn row(
    type_name: &'static str,
    path: &'static str,
    key: &'static str,
    fields: &'static [Field],
) -> TypeDescriptor {
    TypeDescriptor {
        type_name,
        collection: Collection::plain(Service::Identity, path, key, path),
        tag: TagLocation::Description,
        status: None,
        fields,
        attributes: &[],
    }
}

const ROWS: &[TypeDescriptor] = &[
    row(
        "OS::Keystone::Project",
        "projects",
        "project",
        &[
            Field::id_of("domain", "domain_id", ReferenceKind::Domain),
            Field::id_of("parent", "parent_id", ReferenceKind::Project),
        ],
    ),
    row(
        "OS::Keystone::Region",
        "regions",
        "region",
        &[Field::id_of(
            "parent_region",
            "parent_region_id",
            ReferenceKind::Region,
        )],
    ),
    row("OS::Keystone::Service", "services", "service", &[]),
    row(
        "OS::Keystone::Endpoint",
        "endpoints",
        "endpoint",
        &[
            Field::id_of("region", "region_id", ReferenceKind::Region),
            Field::id_of("service", "service_id", ReferenceKind::Service),
        ],
    ),
];

const DOMAIN: TypeDescriptor = row("OS::Keystone::Domain", "domains", "domain", &[]);
const ROLE: TypeDescriptor = row(
    "OS::Keystone::Role",
    "roles",
    "role",
    &[Field::id_of("domain", "domain_id", ReferenceKind::Domain)],
);

/// Returns the Keystone resource types.
pub(crate) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    let plain =
        |row: &'static TypeDescriptor| -> Box<dyn ResourceType> { Box::new(PlainType(row)) };
    let mut kinds: Vec<_> = ROWS.iter().map(plain).collect();
    kinds.push(Box::new(Domain));
    kinds.push(Box::new(Role));
    kinds.extend(principal::resource_types());
    kinds.extend(grant::resource_types());
    kinds
}

/// The `OS::Keystone::Domain` type. Keystone requires a domain to be disabled before deletion.
struct Domain;

#[async_trait]
impl ResourceType for Domain {
    fn descriptor(&self) -> &TypeDescriptor {
        &DOMAIN
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        let path = DOMAIN.collection.object_path(id);
        let disable = json!({ "domain": { "enabled": false } });
        let request = ServiceRequest::partial_update(Service::Identity, path.clone(), &disable);
        if call
            .cloud
            .execute(call.ctx, request)
            .await?
            .into_optional_body()?
            .is_some()
        {
            let request = ServiceRequest::delete(Service::Identity, path);
            call.cloud
                .execute(call.ctx, request)
                .await?
                .into_optional_body()?;
        }
        Ok(())
    }
}

/// The `OS::Keystone::Role` type. Keystone lists domain-specific roles only if the query has a
/// `domain_id`.
struct Role;

#[async_trait]
impl ResourceType for Role {
    fn descriptor(&self) -> &TypeDescriptor {
        &ROLE
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let Some(domain) = properties.and_then(|properties| properties.get("domain")) else {
            return tag::find(self, call, properties).await;
        };
        let domain = resolve_ids(call, ReferenceKind::Domain, domain).await?;
        let query = format!(
            "domain_id={}",
            url_encode(domain.as_str().unwrap_or_default())
        );
        let roles = call.cloud.list_all(&ROLE.collection, &query).await?;
        tag::find_owned(self, call, properties, &roles).await
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        let domain = properties.get("domain").cloned().unwrap_or_default();
        let query = match resolve_ids(call, ReferenceKind::Domain, &domain)
            .await?
            .as_str()
        {
            None | Some("") => String::new(),
            Some(domain) => format!("domain_id={}", url_encode(domain)),
        };
        Ok(Leftovers::Candidates(
            call.cloud.list_all(&ROLE.collection, &query).await?,
        ))
    }
}

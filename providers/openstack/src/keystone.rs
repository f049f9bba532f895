//! Who may do what, and where the services are: for administrators. What is one REST object is a row here.

mod grant;
mod person;

use anneal_provider::{Failure, Values};
use async_trait::async_trait;
use serde_json::json;

use crate::cloud::Service;
use crate::cloud::exchange::{Ask, in_query};
use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::object::Leftovers;
use crate::object::mark;
use crate::object::mark::Mark;
use crate::object::row::{Field, Object, ids};
use crate::object::{Call, Kept, Plain, ResourceType};

const fn row(
    type_name: &'static str,
    path: &'static str,
    key: &'static str,
    fields: &'static [Field],
) -> Object {
    Object {
        type_name,
        collection: Collection::plain(Service::Identity, path, key, path),
        mark: Mark::Description,
        status: None,
        fields,
        attributes: &[],
    }
}

const ROWS: &[Object] = &[
    row(
        "OS::Keystone::Project",
        "projects",
        "project",
        &[
            Field::id_of("domain", "domain_id", Named::Domain),
            Field::id_of("parent", "parent_id", Named::Project),
        ],
    ),
    row(
        "OS::Keystone::Region",
        "regions",
        "region",
        &[Field::id_of(
            "parent_region",
            "parent_region_id",
            Named::Region,
        )],
    ),
    row("OS::Keystone::Service", "services", "service", &[]),
    row(
        "OS::Keystone::Endpoint",
        "endpoints",
        "endpoint",
        &[
            Field::id_of("region", "region_id", Named::Region),
            Field::id_of("service", "service_id", Named::Service),
        ],
    ),
];

const DOMAIN: Object = row("OS::Keystone::Domain", "domains", "domain", &[]);
const ROLE: Object = row(
    "OS::Keystone::Role",
    "roles",
    "role",
    &[Field::id_of("domain", "domain_id", Named::Domain)],
);

/// All types of Keystone.
pub(crate) fn kinds() -> Vec<Box<dyn ResourceType>> {
    let plain = |row: &'static Object| -> Box<dyn ResourceType> { Box::new(Plain(row)) };
    let mut kinds: Vec<_> = ROWS.iter().map(plain).collect();
    kinds.push(Box::new(Domain));
    kinds.push(Box::new(Role));
    kinds.extend(person::kinds());
    kinds.extend(grant::kinds());
    kinds
}

/// A domain. One that is enabled can't be deleted.
struct Domain;

#[async_trait]
impl ResourceType for Domain {
    fn object(&self) -> &Object {
        &DOMAIN
    }

    async fn delete(&self, call: &Call<'_>, id: &str, _kept: Option<&Kept>) -> Result<(), Failure> {
        let place = DOMAIN.collection.of(id);
        let off = json!({ "domain": { "enabled": false } });
        let ask = Ask::change(Service::Identity, place.clone(), &off);
        if call.cloud.ask(call.ctx, ask).await?.found()?.is_some() {
            let ask = Ask::delete(Service::Identity, place);
            call.cloud.ask(call.ctx, ask).await?.found()?;
        }
        Ok(())
    }
}

/// A role. Those of a domain are listed by themselves.
struct Role;

#[async_trait]
impl ResourceType for Role {
    fn object(&self) -> &Object {
        &ROLE
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let Some(domain) = properties.and_then(|properties| properties.get("domain")) else {
            return mark::find(self, call, properties).await;
        };
        let domain = ids(call, Named::Domain, domain).await?;
        let query = format!(
            "domain_id={}",
            in_query(domain.as_str().unwrap_or_default())
        );
        let roles = call.cloud.all(&ROLE.collection, &query).await?;
        mark::own(self, call, properties, &roles).await
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        let domain = properties.get("domain").cloned().unwrap_or_default();
        let query = match ids(call, Named::Domain, &domain).await?.as_str() {
            None | Some("") => String::new(),
            Some(domain) => format!("domain_id={}", in_query(domain)),
        };
        Ok(Leftovers::Among(
            call.cloud.all(&ROLE.collection, &query).await?,
        ))
    }
}

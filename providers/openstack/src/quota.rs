//! How much a project may have, by service. A project always has a quota: to delete one is to go back to what is usual.

use std::collections::BTreeSet;

use anneal_provider::{Failure, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::Ask;
use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::flow::names_only;
use crate::object::Leftovers;
use crate::object::mark::{Mark, known};
use crate::object::row::{Field, Object, fields, id, ids};
use crate::object::{Call, Change, ResourceType};

const FIELDS: &[Field] = &[Field::apart("project")];

const fn quota(
    type_name: &'static str,
    service: Service,
    path: &'static str,
    key: &'static str,
) -> Object {
    Object {
        type_name,
        collection: Collection::plain(service, path, key, ""),
        mark: Mark::None,
        status: None,
        fields: FIELDS,
        attributes: &[],
    }
}

const QUOTAS: &[Object] = &[
    quota(
        "OS::Nova::Quota",
        Service::Compute,
        "os-quota-sets",
        "quota_set",
    ),
    quota(
        "OS::Cinder::Quota",
        Service::Volume,
        "os-quota-sets",
        "quota_set",
    ),
    quota("OS::Neutron::Quota", Service::Network, "quotas", "quota"),
    quota(
        "OS::Octavia::Quota",
        Service::LoadBalancer,
        "lbaas/quotas",
        "quota",
    ),
];

/// The quotas of all services.
pub(crate) fn kinds() -> Vec<Box<dyn ResourceType>> {
    let kind = |row: &'static Object| -> Box<dyn ResourceType> { Box::new(Quota(row)) };
    QUOTAS.iter().map(kind).collect()
}

/// A project's quota of one service. Known as the project.
struct Quota(&'static Object);

impl Quota {
    async fn project(&self, call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
        let called = properties.get("project").cloned().unwrap_or_default();
        let project = ids(call, Named::Project, &called).await?;
        Ok(project.as_str().unwrap_or_default().to_owned())
    }

    async fn put(
        &self,
        call: &Call<'_>,
        project: &str,
        properties: &Values,
    ) -> Result<Value, Failure> {
        let collection = self.0.collection;
        let body = fields(call, self.0, properties, None).await?;
        let body = json!({ collection.key: body });
        let ask = Ask::put(collection.service, collection.of(project), &body);
        let mut quota = call.done(ask).await?[collection.key].take();
        quota["id"] = project.into();
        Ok(quota)
    }
}

#[async_trait]
impl ResourceType for Quota {
    fn object(&self) -> &Object {
        self.0
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let project = self.project(call, properties).await?;
        self.put(call, &project, properties).await
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<Change, Failure> {
        let project = id(object)?;
        if changed.iter().any(|name| !properties.contains_key(name)) {
            // What is not declared any more is as usual again.
            self.delete(call, project, None).await?;
        }
        self.put(call, project, properties).await?;
        Ok(Change::Made)
    }

    async fn look(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let collection = self.0.collection;
        let ask = Ask::get(collection.service, collection.of(id));
        let found = call.cloud.ask(call.ctx, ask).await?.found()?;
        Ok(found.map(|mut found| {
            let mut quota = found[collection.key].take();
            quota["id"] = id.into();
            quota
        }))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = known(properties)?;
        let project = self.project(call, properties).await?;
        let quota = self.look(call, &project).await?.unwrap_or_default();
        let wanted = fields(call, self.0, properties, None).await?;
        let is_so = wanted.iter().all(|(name, value)| quota[name] == *value);
        Ok(is_so.then_some(project))
    }

    fn is_import_alias(&self, given: &str, id: &str) -> bool {
        names_only(given, id)
    }

    async fn import_id(
        &self,
        call: &Call<'_>,
        given: &str,
        properties: &Values,
    ) -> Result<Option<String>, Failure> {
        // Heat exports a generated name.
        let project = self.project(call, properties).await?;
        Ok(names_only(given, &project).then_some(project))
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        Ok(Leftovers::Identified(
            self.find(call, Some(properties)).await?,
        ))
    }
}

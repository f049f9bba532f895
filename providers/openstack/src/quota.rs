//! Per-service project quotas. A project always has a quota, so deleting the resource restores the
//! defaults.

use std::collections::BTreeSet;

use anneal_provider_core::{Failure, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::flow::names_only;
use crate::object::Leftovers;
use crate::object::descriptor::{Field, TypeDescriptor, fields, id, resolve_ids};
use crate::object::tag::{TagLocation, require_properties};
use crate::object::{Call, ResourceType, UpdateOutcome};

const FIELDS: &[Field] = &[Field::custom("project")];

const fn quota(
    type_name: &'static str,
    service: Service,
    path: &'static str,
    key: &'static str,
) -> TypeDescriptor {
    TypeDescriptor {
        type_name,
        collection: Collection::plain(service, path, key, ""),
        tag: TagLocation::None,
        status: None,
        fields: FIELDS,
        attributes: &[],
    }
}

const QUOTAS: &[TypeDescriptor] = &[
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

/// Returns the quota resource types of all services.
pub(crate) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    let kind = |row: &'static TypeDescriptor| -> Box<dyn ResourceType> { Box::new(Quota(row)) };
    QUOTAS.iter().map(kind).collect()
}

/// A project's quota for a service. The physical ID is the project ID.
struct Quota(&'static TypeDescriptor);

impl Quota {
    async fn project(&self, call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
        let reference = properties.get("project").cloned().unwrap_or_default();
        let project = resolve_ids(call, ReferenceKind::Project, &reference).await?;
        Ok(project.as_str().unwrap_or_default().to_owned())
    }

    /// Returns the values that restore the defaults of the limits `names`. A `DELETE` would also
    /// reset the limits that an operator has set.
    async fn defaults(
        &self,
        call: &Call<'_>,
        project: &str,
        names: Vec<&String>,
    ) -> Result<Values, Failure> {
        let collection = self.0.collection;
        let mut defaults = Value::Null;
        // Octavia needs no request, because null stands for the default.
        if !names.is_empty() && collection.service != Service::LoadBalancer {
            let is_neutron = collection.service == Service::Network;
            let action = if is_neutron { "default" } else { "defaults" };
            let path = format!("{}/{action}", collection.object_path(project));
            let request = ServiceRequest::get(collection.service, path);
            defaults = call.send(request).await?[collection.key].take();
        }
        let default = |name: &String| (name.clone(), defaults[name].clone());
        Ok(names.into_iter().map(default).collect())
    }

    async fn put(&self, call: &Call<'_>, project: &str, limits: Values) -> Result<Value, Failure> {
        let collection = self.0.collection;
        let body = json!({ collection.key: limits });
        let request =
            ServiceRequest::put(collection.service, collection.object_path(project), &body);
        let mut quota = call.send(request).await?[collection.key].take();
        quota["id"] = project.into();
        Ok(quota)
    }
}

#[async_trait]
impl ResourceType for Quota {
    fn descriptor(&self) -> &TypeDescriptor {
        self.0
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let project = self.project(call, properties).await?;
        let limits = fields(call, self.0, properties, None).await?;
        self.put(call, &project, limits).await
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        let project = id(object)?;
        let removed = changed
            .iter()
            .filter(|name| !properties.contains_key(*name));
        let mut limits = self.defaults(call, project, removed.collect()).await?;
        limits.extend(fields(call, self.0, properties, None).await?);
        self.put(call, project, limits).await?;
        Ok(UpdateOutcome::Applied)
    }

    async fn read(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let collection = self.0.collection;
        let request = ServiceRequest::get(collection.service, collection.object_path(id));
        let found = call
            .cloud
            .execute(call.ctx, request)
            .await?
            .into_optional_body()?;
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
        let properties = require_properties(properties)?;
        let project = self.project(call, properties).await?;
        let quota = self.read(call, &project).await?.unwrap_or_default();
        let wanted = fields(call, self.0, properties, None).await?;
        let is_applied = wanted.iter().all(|(name, value)| quota[name] == *value);
        Ok(is_applied.then_some(project))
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
        // A quota's physical ID is the ID of its project. Heat exports a generated name instead, so
        // look up the project from the properties.
        let project = self.project(call, properties).await?;
        Ok(names_only(given, &project).then_some(project))
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        Ok(Leftovers::Identified(
            self.find(call, Some(properties)).await?,
        ))
    }
}

//! `OS::Keystone::User` and `OS::Keystone::Group`, including their role assignments and group
//! memberships.

use std::collections::BTreeSet;

use anneal_provider_core::{Diagnostic, Failure, PropertyPath, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use super::grant::{self, GROUP_ACTOR, Grants, RoleActor, USER_ACTOR};
use super::row;
use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::ReferenceKind;
use crate::link_set::{LinkSet, sync_links};
use crate::object::TYPE_DATA;
use crate::object::compare::{Comparison, by_fields, missing};
use crate::object::descriptor::{Field, TypeDescriptor, id, resolve_ids, string_set};
use crate::object::{Call, ObjectRecord, ResourceType};

const USER: TypeDescriptor = row(
    "OS::Keystone::User",
    "users",
    "user",
    &[
        Field::id_of("domain", "domain_id", ReferenceKind::Domain),
        Field::id_of(
            "default_project",
            "default_project_id",
            ReferenceKind::Project,
        ),
        Field::or_null("email"),
        Field::or_null("password"),
        Field::custom("groups"),
        Field::custom("roles"),
    ],
);

const GROUP: TypeDescriptor = row(
    "OS::Keystone::Group",
    "groups",
    "group",
    &[
        Field::id_of("domain", "domain_id", ReferenceKind::Domain),
        Field::custom("roles"),
    ],
);

/// Returns the user and group resource types.
pub(super) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    vec![
        Box::new(Principal(&USER, &USER_ACTOR)),
        Box::new(Principal(&GROUP, &GROUP_ACTOR)),
    ]
}

/// A user or a group.
struct Principal(&'static TypeDescriptor, &'static RoleActor);

/// The group memberships of a user.
struct Memberships;

#[async_trait]
impl LinkSet for Memberships {
    fn descriptor(&self) -> &TypeDescriptor {
        &USER
    }

    fn property(&self) -> &'static str {
        "groups"
    }

    async fn target(&self, _call: &Call<'_>, _properties: &Values) -> Result<String, Failure> {
        Err(Failure::refused(
            "group memberships must be set in the `groups` property of the user",
        ))
    }

    async fn declared_links(
        &self,
        call: &Call<'_>,
        properties: &Values,
    ) -> Result<BTreeSet<String>, Failure> {
        let declared = properties.get("groups").cloned().unwrap_or_default();
        Ok(string_set(Some(
            &resolve_ids(call, ReferenceKind::Group, &declared).await?,
        )))
    }

    async fn existing_links(
        &self,
        call: &Call<'_>,
        target: &str,
    ) -> Result<Option<BTreeSet<String>>, Failure> {
        let path = format!("{}/groups", USER.collection.object_path(target));
        let found = call
            .cloud
            .execute(call.ctx, ServiceRequest::get(Service::Identity, path))
            .await?
            .into_optional_body()?;
        Ok(found.map(|found| {
            let groups = found["groups"].as_array().into_iter().flatten();
            let id = |group: &Value| group["id"].as_str().map(str::to_owned);
            groups.filter_map(id).collect()
        }))
    }

    async fn add_link(&self, call: &Call<'_>, target: &str, group_id: &str) -> Result<(), Failure> {
        let path = format!("{}/users/{target}", GROUP.collection.object_path(group_id));
        call.send(ServiceRequest::put_empty(Service::Identity, path))
            .await
            .map(drop)
    }

    async fn remove_link(
        &self,
        call: &Call<'_>,
        target: &str,
        group_id: &str,
    ) -> Result<(), Failure> {
        let path = format!("{}/users/{target}", GROUP.collection.object_path(group_id));
        let request = ServiceRequest::delete(Service::Identity, path);
        call.cloud
            .execute(call.ctx, request)
            .await?
            .into_optional_body()
            .map(drop)
    }
}

#[async_trait]
impl ResourceType for Principal {
    fn descriptor(&self) -> &TypeDescriptor {
        self.0
    }

    fn check(&self, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        grant::check(properties, unknown)
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        let mut type_data = before.map(|record| record.own.clone()).unwrap_or_default();
        let kinds: [&dyn LinkSet; 2] = [&Grants(self.1), &Memberships];
        for link_set in kinds {
            let property = link_set.property();
            if changed.contains(property) {
                let wanted = link_set.declared_links(call, properties).await?;
                let before = string_set(type_data.get(property));
                sync_links(link_set, call, id(object)?, &wanted, &before).await?;
                type_data[property] = json!(wanted);
            }
        }
        let mut object = object.clone();
        object[TYPE_DATA] = type_data;
        Ok(Some(object))
    }

    fn is_complete(&self, _object: &Value, properties: &Values) -> bool {
        !properties.contains_key("roles") && !properties.contains_key("groups")
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        let kinds: [&dyn LinkSet; 2] = [&Grants(self.1), &Memberships];
        match kinds
            .into_iter()
            .find(|link_set| link_set.property() == name)
        {
            Some(link_set) if properties.contains_key(name) => {
                let present = link_set
                    .existing_links(call, id(object)?)
                    .await?
                    .unwrap_or_default();
                Ok(missing(
                    &link_set.declared_links(call, properties).await?,
                    &present,
                ))
            }
            _ => by_fields(self, call, object, properties, name).await,
        }
    }

    async fn annotate_import(
        &self,
        call: &Call<'_>,
        object: &mut Value,
        properties: &Values,
    ) -> Result<(), Failure> {
        let kinds: [&dyn LinkSet; 2] = [&Grants(self.1), &Memberships];
        for link_set in kinds {
            if properties.contains_key(link_set.property()) {
                object[TYPE_DATA][link_set.property()] =
                    json!(link_set.declared_links(call, properties).await?);
            }
        }
        Ok(())
    }
}

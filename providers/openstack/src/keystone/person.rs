//! Users and groups: objects with roles, and users with groups too.

use std::collections::BTreeSet;

use anneal_provider::{Diagnostic, Failure, PropertyPath, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use super::grant::{self, Grants, Holder, OF_GROUP, OF_USER};
use super::row;
use crate::cloud::Service;
use crate::cloud::exchange::Ask;
use crate::cloud::find::Named;
use crate::joined::{Joins, put};
use crate::object::OWN;
use crate::object::compare::{Compared, by_fields, missing};
use crate::object::row::{Field, Object, id, ids, texts};
use crate::object::{Call, Kept, ResourceType};

const USER: Object = row(
    "OS::Keystone::User",
    "users",
    "user",
    &[
        Field::id_of("domain", "domain_id", Named::Domain),
        Field::id_of("default_project", "default_project_id", Named::Project),
        Field::or_null("email"),
        Field::or_null("password"),
        Field::apart("groups"),
        Field::apart("roles"),
    ],
);

const GROUP: Object = row(
    "OS::Keystone::Group",
    "groups",
    "group",
    &[
        Field::id_of("domain", "domain_id", Named::Domain),
        Field::apart("roles"),
    ],
);

/// The types of this file.
pub(super) fn kinds() -> Vec<Box<dyn ResourceType>> {
    vec![
        Box::new(Person(&USER, &OF_USER)),
        Box::new(Person(&GROUP, &OF_GROUP)),
    ]
}

/// A user or a group.
struct Person(&'static Object, &'static Holder);

/// The groups of a user.
struct Memberships;

#[async_trait]
impl Joins for Memberships {
    fn object(&self) -> &Object {
        &USER
    }

    fn property(&self) -> &'static str {
        "groups"
    }

    async fn target(&self, _call: &Call<'_>, _properties: &Values) -> Result<String, Failure> {
        Err(Failure::refused("a user's groups are the user's"))
    }

    async fn wanted(
        &self,
        call: &Call<'_>,
        properties: &Values,
    ) -> Result<BTreeSet<String>, Failure> {
        let declared = properties.get("groups").cloned().unwrap_or_default();
        Ok(texts(Some(&ids(call, Named::Group, &declared).await?)))
    }

    async fn there(
        &self,
        call: &Call<'_>,
        target: &str,
    ) -> Result<Option<BTreeSet<String>>, Failure> {
        let path = format!("{}/groups", USER.collection.of(target));
        let found = call
            .cloud
            .ask(call.ctx, Ask::get(Service::Identity, path))
            .await?
            .found()?;
        Ok(found.map(|found| {
            let groups = found["groups"].as_array().into_iter().flatten();
            let id = |group: &Value| group["id"].as_str().map(str::to_owned);
            groups.filter_map(id).collect()
        }))
    }

    async fn join(&self, call: &Call<'_>, target: &str, one: &str) -> Result<(), Failure> {
        let path = format!("{}/users/{target}", GROUP.collection.of(one));
        call.done(Ask::put_alone(Service::Identity, path))
            .await
            .map(drop)
    }

    async fn part(&self, call: &Call<'_>, target: &str, one: &str) -> Result<(), Failure> {
        let path = format!("{}/users/{target}", GROUP.collection.of(one));
        let ask = Ask::delete(Service::Identity, path);
        call.cloud.ask(call.ctx, ask).await?.found().map(drop)
    }
}

#[async_trait]
impl ResourceType for Person {
    fn object(&self) -> &Object {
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
        before: Option<&Kept>,
    ) -> Result<Option<Value>, Failure> {
        let mut own = before.map(|kept| kept.own.clone()).unwrap_or_default();
        let kinds: [&dyn Joins; 2] = [&Grants(self.1), &Memberships];
        for joins in kinds {
            let property = joins.property();
            if changed.contains(property) {
                let wanted = joins.wanted(call, properties).await?;
                let before = texts(own.get(property));
                put(joins, call, id(object)?, &wanted, &before).await?;
                own[property] = json!(wanted);
            }
        }
        let mut object = object.clone();
        object[OWN] = own;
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
    ) -> Compared {
        let kinds: [&dyn Joins; 2] = [&Grants(self.1), &Memberships];
        match kinds.into_iter().find(|joins| joins.property() == name) {
            Some(joins) if properties.contains_key(name) => {
                let present = joins.there(call, id(object)?).await?.unwrap_or_default();
                Ok(missing(&joins.wanted(call, properties).await?, &present))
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
        let kinds: [&dyn Joins; 2] = [&Grants(self.1), &Memberships];
        for joins in kinds {
            if properties.contains_key(joins.property()) {
                object[OWN][joins.property()] = json!(joins.wanted(call, properties).await?);
            }
        }
        Ok(())
    }
}

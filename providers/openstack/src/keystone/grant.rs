//! Roles that users and groups have on projects and domains.

use std::collections::BTreeSet;

use anneal_provider::{Diagnostic, Failure, PropertyPath, Values};
use async_trait::async_trait;
use serde_json::Value;

use super::row;
use crate::cloud::Service;
use crate::cloud::exchange::{Ask, in_query};
use crate::cloud::find::Named;
use crate::joined::{Joined, Joins, TARGET};
use crate::object::row::{Field, Object, ids};
use crate::object::{Call, ResourceType};

/// The types of this file.
pub(super) fn kinds() -> Vec<Box<dyn ResourceType>> {
    vec![
        Box::new(Joined(Grants(&OF_USER))),
        Box::new(Joined(Grants(&OF_GROUP))),
    ]
}

/// Who has roles.
pub(super) struct Holder {
    object: Object,
    /// As a property, and in queries.
    word: &'static str,
    named: Named,
}

pub(super) const OF_USER: Holder = Holder {
    object: row(
        "OS::Keystone::UserRoleAssignment",
        "users",
        "user",
        &[Field::id_of("user", TARGET, Named::User)],
    ),
    word: "user",
    named: Named::User,
};

pub(super) const OF_GROUP: Holder = Holder {
    object: row(
        "OS::Keystone::GroupRoleAssignment",
        "groups",
        "group",
        &[Field::id_of("group", TARGET, Named::Group)],
    ),
    word: "group",
    named: Named::Group,
};

/// The roles of a user or a group. Each is told as `projects/PROJECT ROLE` or `domains/DOMAIN ROLE`.
pub(super) struct Grants(pub(super) &'static Holder);

impl Grants {
    fn path(&self, holder: &str, grant: &str) -> String {
        let (place, role) = grant.split_once(' ').unwrap_or((grant, ""));
        let holders = self.0.object.collection.path;
        format!("{place}/{holders}/{holder}/roles/{role}")
    }
}

/// What is wrong with the declared roles: each is on a project or on a domain.
pub(super) fn check(properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
    let roles = properties.get("roles").and_then(Value::as_array);
    let is_wrong = |(index, role): &(usize, &Value)| {
        let path = PropertyPath::property("roles").index(*index);
        // What refers to something that is yet to be made is declared, and not among the values.
        let has = |word| role.get(word).is_some() || unknown.contains(&path.name(word));
        // One that is not known as a whole is null, and may be either.
        role.is_object() && has("project") == has("domain")
    };
    let roles = roles.into_iter().flatten().enumerate();
    let wrong = roles.filter(is_wrong);
    let diagnostic = |(_, role): (usize, &Value)| Diagnostic {
        path: PropertyPath::property("roles"),
        message: format!(
            "role `{}` needs either a `project` or a `domain` on which it holds",
            role["role"].as_str().unwrap_or_default()
        ),
    };
    wrong.map(diagnostic).collect()
}

#[async_trait]
impl Joins for Grants {
    fn object(&self) -> &Object {
        &self.0.object
    }

    fn property(&self) -> &'static str {
        "roles"
    }

    fn check(&self, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        check(properties, unknown)
    }

    async fn target(&self, call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
        let called = properties.get(self.0.word).cloned().unwrap_or_default();
        let id = ids(call, self.0.named, &called).await?;
        Ok(id.as_str().unwrap_or_default().to_owned())
    }

    async fn wanted(
        &self,
        call: &Call<'_>,
        properties: &Values,
    ) -> Result<BTreeSet<String>, Failure> {
        let mut wanted = BTreeSet::new();
        let roles = properties.get("roles").and_then(Value::as_array);
        for declared in roles.into_iter().flatten() {
            let (places, named, called) = match declared.get("project") {
                Some(project) => ("projects", Named::Project, project),
                None => ("domains", Named::Domain, &declared["domain"]),
            };
            let place = ids(call, named, called).await?;
            let role = ids(call, Named::Role, &declared["role"]).await?;
            let text = |id: &Value| id.as_str().unwrap_or_default().to_owned();
            wanted.insert(format!("{places}/{} {}", text(&place), text(&role)));
        }
        Ok(wanted)
    }

    async fn there(
        &self,
        call: &Call<'_>,
        target: &str,
    ) -> Result<Option<BTreeSet<String>>, Failure> {
        if call
            .cloud
            .look(&self.0.object.collection, target)
            .await?
            .is_none()
        {
            return Ok(None);
        }
        let path = format!("role_assignments?{}.id={}", self.0.word, in_query(target));
        let granted = call.done(Ask::get(Service::Identity, path)).await?;
        let granted = granted["role_assignments"].as_array().into_iter().flatten();
        let granted = granted.filter(|grant| grant[self.0.word]["id"] == target);
        let told = |grant: &Value| {
            let role = grant["role"]["id"].as_str()?;
            let on = |scope: &str| grant["scope"][scope]["id"].as_str();
            match (on("project"), on("domain")) {
                (Some(project), _) => Some(format!("projects/{project} {role}")),
                (None, Some(domain)) => Some(format!("domains/{domain} {role}")),
                // One that holds on the whole cloud is nobody's here.
                (None, None) => None,
            }
        };
        Ok(Some(granted.filter_map(told).collect()))
    }

    async fn join(&self, call: &Call<'_>, target: &str, one: &str) -> Result<(), Failure> {
        let path = self.path(target, one);
        call.done(Ask::put_alone(Service::Identity, path))
            .await
            .map(drop)
    }

    async fn part(&self, call: &Call<'_>, target: &str, one: &str) -> Result<(), Failure> {
        let ask = Ask::delete(Service::Identity, self.path(target, one));
        call.cloud.ask(call.ctx, ask).await?.found().map(drop)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_role_may_hold_on_a_project_that_is_yet_to_be_made() {
        let roles = json!({"roles": [{"role": "member"}]});
        let roles = roles.as_object().expect("an object");
        let project = PropertyPath::property("roles").index(0).name("project");
        assert_eq!(check(roles, &[project]), []);
        assert_eq!(check(roles, &[]).len(), 1);
    }
}

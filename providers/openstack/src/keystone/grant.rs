//! Role assignments of users and groups on projects and domains.

use std::collections::BTreeSet;

use anneal_provider_core::{Diagnostic, Failure, PropertyPath, Values};
use async_trait::async_trait;
use serde_json::Value;

use super::row;
use crate::cloud::Service;
use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::cloud::find::ReferenceKind;
use crate::link_set::{LinkSet, LinkSetType, TARGET};
use crate::object::descriptor::{Field, TypeDescriptor, resolve_ids};
use crate::object::{Call, ResourceType};

/// Returns the role assignment resource types.
pub(super) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    vec![
        Box::new(LinkSetType(Grants(&USER_ACTOR))),
        Box::new(LinkSetType(Grants(&GROUP_ACTOR))),
    ]
}

/// The kind of actor that roles are assigned to: a user or a group.
pub(super) struct RoleActor {
    descriptor: TypeDescriptor,
    /// `user` or `group`, as used in property names and query parameters.
    key: &'static str,
    named: ReferenceKind,
}

pub(super) const USER_ACTOR: RoleActor = RoleActor {
    descriptor: row(
        "OS::Keystone::UserRoleAssignment",
        "users",
        "user",
        &[Field::id_of("user", TARGET, ReferenceKind::User)],
    ),
    key: "user",
    named: ReferenceKind::User,
};

pub(super) const GROUP_ACTOR: RoleActor = RoleActor {
    descriptor: row(
        "OS::Keystone::GroupRoleAssignment",
        "groups",
        "group",
        &[Field::id_of("group", TARGET, ReferenceKind::Group)],
    ),
    key: "group",
    named: ReferenceKind::Group,
};

/// The role assignments of a user or group. Each assignment is encoded as `projects/PROJECT ROLE`
/// or `domains/DOMAIN ROLE`.
pub(super) struct Grants(pub(super) &'static RoleActor);

impl Grants {
    fn path(&self, holder: &str, grant: &str) -> String {
        let (scope_path, role) = grant.split_once(' ').unwrap_or((grant, ""));
        let holders = self.0.descriptor.collection.path;
        format!("{scope_path}/{holders}/{holder}/roles/{role}")
    }
}

/// Checks that each declared role has exactly one of `project` and `domain`.
pub(super) fn check(properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
    let roles = properties.get("roles").and_then(Value::as_array);
    let is_wrong = |(index, role): &(usize, &Value)| {
        let path = PropertyPath::property("roles").index(*index);
        // A reference to a resource that does not exist yet appears in `unknown` instead of in the
        // values.
        let has = |word| role.get(word).is_some() || unknown.contains(&path.name(word));
        // Skip a `roles` entry that is not an object. An entry whose value is not known yet is
        // represented as null.
        role.is_object() && has("project") == has("domain")
    };
    let roles = roles.into_iter().flatten().enumerate();
    let wrong = roles.filter(is_wrong);
    let diagnostic = |(_, role): (usize, &Value)| Diagnostic {
        path: PropertyPath::property("roles"),
        message: format!(
            "role `{}` requires exactly one of `project` and `domain`",
            role["role"].as_str().unwrap_or_default()
        ),
    };
    wrong.map(diagnostic).collect()
}

#[async_trait]
impl LinkSet for Grants {
    fn descriptor(&self) -> &TypeDescriptor {
        &self.0.descriptor
    }

    fn property(&self) -> &'static str {
        "roles"
    }

    fn check(&self, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        check(properties, unknown)
    }

    async fn target(&self, call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
        let reference = properties.get(self.0.key).cloned().unwrap_or_default();
        let id = resolve_ids(call, self.0.named, &reference).await?;
        Ok(id.as_str().unwrap_or_default().to_owned())
    }

    async fn declared_links(
        &self,
        call: &Call<'_>,
        properties: &Values,
    ) -> Result<BTreeSet<String>, Failure> {
        let mut wanted = BTreeSet::new();
        let roles = properties.get("roles").and_then(Value::as_array);
        for declared in roles.into_iter().flatten() {
            let (scope_kind, named, reference) = match declared.get("project") {
                Some(project) => ("projects", ReferenceKind::Project, project),
                None => ("domains", ReferenceKind::Domain, &declared["domain"]),
            };
            let scope_path = resolve_ids(call, named, reference).await?;
            let role = resolve_ids(call, ReferenceKind::Role, &declared["role"]).await?;
            let text = |id: &Value| id.as_str().unwrap_or_default().to_owned();
            wanted.insert(format!(
                "{scope_kind}/{} {}",
                text(&scope_path),
                text(&role)
            ));
        }
        Ok(wanted)
    }

    async fn existing_links(
        &self,
        call: &Call<'_>,
        target: &str,
    ) -> Result<Option<BTreeSet<String>>, Failure> {
        if call
            .cloud
            .read(&self.0.descriptor.collection, target)
            .await?
            .is_none()
        {
            return Ok(None);
        }
        let path = format!("role_assignments?{}.id={}", self.0.key, url_encode(target));
        let granted = call
            .send(ServiceRequest::get(Service::Identity, path))
            .await?;
        let granted = granted["role_assignments"].as_array().into_iter().flatten();
        let granted = granted.filter(|grant| grant[self.0.key]["id"] == target);
        let encode = |grant: &Value| {
            let role = grant["role"]["id"].as_str()?;
            let on = |scope: &str| grant["scope"][scope]["id"].as_str();
            match (on("project"), on("domain")) {
                (Some(project), _) => Some(format!("projects/{project} {role}")),
                (None, Some(domain)) => Some(format!("domains/{domain} {role}")),
                // System-scoped assignments are not managed by these types.
                (None, None) => None,
            }
        };
        Ok(Some(granted.filter_map(encode).collect()))
    }

    async fn add_link(&self, call: &Call<'_>, target: &str, link: &str) -> Result<(), Failure> {
        let path = self.path(target, link);
        call.send(ServiceRequest::put_empty(Service::Identity, path))
            .await
            .map(drop)
    }

    async fn remove_link(&self, call: &Call<'_>, target: &str, link: &str) -> Result<(), Failure> {
        let request = ServiceRequest::delete(Service::Identity, self.path(target, link));
        call.cloud
            .execute(call.ctx, request)
            .await?
            .into_optional_body()
            .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn role_may_refer_to_project_that_does_not_exist_yet() {
        let roles = json!({"roles": [{"role": "member"}]});
        let roles = roles.as_object().expect("the literal is a JSON object");
        let project = PropertyPath::property("roles").index(0).name("project");
        assert_eq!(check(roles, &[project]), []);
        assert_eq!(check(roles, &[]).len(), 1);
    }
}

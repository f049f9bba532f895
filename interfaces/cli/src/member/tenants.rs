//! Authenticates users of Keystone, OpenStack's identity service, and maps their roles to Anneal
//! roles. A Keystone trust, which is a delegation of permissions, lets Anneal act on a user's
//! behalf.
//!
//! The Keystone protocol itself is implemented in the OpenStack provider.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use anneal_node::access::external_user::{ExternalIdentity, Grant, Identities, Role};
use anneal_openstack::{Keystone, TokenIdentity};
use anneal_template::Delegated;
use async_trait::async_trait;
use serde_json::{Value, json};

/// Keystone role that can grant administrative access to all projects.
const ADMIN_ROLE: &str = "admin";
/// Keystone roles that may change a project's stacks, as in Heat. Other roles get read-only access.
const OPERATOR_ROLES: [&str; 5] = ["admin", "manager", "member", "_member_", "heat_stack_owner"];
/// The Keystone role that OpenStack Heat gives to the accounts used by a stack's virtual machines.
/// Anneal grants this role no access.
const SERVER_ROLE: &str = "heat_stack_user";

/// Identity source for the users of an OpenStack cloud.
#[derive(Debug)]
pub(crate) struct KeystoneIdentities(pub Arc<Keystone>);

#[async_trait]
impl Identities for KeystoneIdentities {
    async fn whose(&self, token: &str) -> Result<Option<ExternalIdentity>, String> {
        Ok(self
            .0
            .validate_token(token)
            .await?
            .map(|holder| to_identity(&holder)))
    }

    async fn home_namespace(&self, token: &str) -> Result<Option<String>, String> {
        let holder = self.0.validate_token(token).await?;
        Ok(holder.map(|holder| holder.project))
    }

    async fn hand_on(&self, token: &str) -> Result<Delegated, String> {
        Ok(delegated(json!({ "trust": self.0.trust(token).await? })))
    }

    async fn credentials(
        &self,
        token: &str,
        stored: Option<&Delegated>,
        label: Option<&str>,
    ) -> Result<Delegated, String> {
        let stored = stored.map_or(&Value::Null, |stored| &stored.config);
        self.0
            .credentials(token, stored, label)
            .await
            .map(delegated)
    }

    async fn labels(&self) -> Result<BTreeMap<String, String>, String> {
        self.0.labels().await
    }

    async fn revoke(&self, id: &str) -> Result<(), String> {
        self.0.revoke(id).await
    }

    async fn covers(&self, token: &str, stored: &Delegated) -> Result<bool, String> {
        self.0.covers(token, &stored.config).await
    }

    async fn foreign_credentials(
        &self,
        token: &str,
        project: &str,
        stored: &Delegated,
    ) -> Result<Delegated, String> {
        let credentials = self.0.foreign_credentials(token, project, &stored.config);
        credentials.await.map(delegated)
    }
}

fn delegated(config: Value) -> Delegated {
    let source = "openstack".to_owned();
    Delegated { source, config }
}

fn to_identity(holder: &TokenIdentity) -> ExternalIdentity {
    // Compare role names case-insensitively, as Keystone and the policies of OpenStack services do.
    let roles = || holder.roles.iter().map(|(role, _)| role);
    let has = |name: &str| roles().any(|role| role.eq_ignore_ascii_case(name));
    let project_grant = |role| Grant {
        role,
        namespace: Some(holder.project.as_str().into()),
    };
    let grant = if has(ADMIN_ROLE) && holder.may_administer {
        Some(Grant {
            role: Role::Admin,
            namespace: None,
        })
    } else if OPERATOR_ROLES.iter().any(|name| has(name)) {
        Some(project_grant(Role::Operator))
    } else {
        let has_other_role = roles().any(|role| !role.eq_ignore_ascii_case(SERVER_ROLE));
        has_other_role.then(|| project_grant(Role::Viewer))
    };
    let expires = holder.expires.duration_since(UNIX_EPOCH);
    let expires = expires.unwrap_or_default().as_millis();
    ExternalIdentity {
        name: format!("{} of Keystone", holder.user),
        grants: grant.into_iter().collect(),
        expires_ms: u64::try_from(expires).unwrap_or(u64::MAX),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn grants(roles: &[&str], may_administer: bool) -> Vec<String> {
        let holder = TokenIdentity {
            roles: roles
                .iter()
                .map(|role| ((*role).to_owned(), String::new()))
                .collect(),
            may_administer,
            user: "ann".to_owned(),
            user_id: "u1".to_owned(),
            project: "p1".to_owned(),
            expires: UNIX_EPOCH + Duration::from_secs(1),
        };
        let known = to_identity(&holder);
        assert_eq!(known.expires_ms, 1_000);
        known.grants.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn keystone_roles_map_to_anneal_roles() {
        assert_eq!(grants(&["member", "reader"], true), ["operator/p1"]);
        assert_eq!(grants(&["reader"], true), ["viewer/p1"]);
        assert_eq!(grants(&["auditor"], true), ["viewer/p1"]);
        assert_eq!(grants(&["admin", "member", "reader"], true), ["admin"]);
        assert_eq!(grants(&["admin"], false), ["operator/p1"]);
        assert!(grants(&["heat_stack_user"], true).is_empty());
        assert!(grants(&[], true).is_empty());
    }

    #[test]
    fn role_names_are_case_insensitive() {
        assert_eq!(grants(&["Member"], true), ["operator/p1"]);
        assert_eq!(grants(&["ADMIN"], true), ["admin"]);
        assert!(grants(&["Heat_Stack_User"], true).is_empty());
    }
}

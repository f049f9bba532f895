//! People who show tokens of a cloud's Keystone: what they may do here, and how they hand on their rights.
//!
//! Knows Keystone's roles, and nothing of its protocol.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use anneal_node::access::visitor::{Grant, Identities, Known, Role};
use anneal_openstack::{Holder, Keystone};
use anneal_template::Delegated;
use async_trait::async_trait;
use serde_json::json;

/// Who may administer what there is of all projects.
const ADMINISTERS: &str = "admin";
/// Who may change what there is of a project, as in Heat. Everybody else who has a role there may look at it.
const CHANGES: [&str; 5] = ["admin", "manager", "member", "_member_", "heat_stack_owner"];
/// What Heat gives to servers, which may do nothing by themselves.
const OF_SERVERS: &str = "heat_stack_user";

/// The people of a cloud.
#[derive(Debug)]
pub(crate) struct Tenants(pub(crate) Arc<Keystone>);

#[async_trait]
impl Identities for Tenants {
    async fn whose(&self, token: &str) -> Result<Option<Known>, String> {
        Ok(self.0.whose(token).await?.map(|holder| known(&holder)))
    }

    async fn hand_on(&self, token: &str) -> Result<Delegated, String> {
        let trust = self.0.trust(token).await?;
        Ok(Delegated {
            source: "openstack".to_owned(),
            config: json!({ "trust": trust }),
        })
    }
}

fn known(holder: &Holder) -> Known {
    let has = |name: &str| holder.roles.iter().any(|(role, _)| role == name);
    let of_project = |role| Grant {
        role,
        namespace: Some(holder.project.as_str().into()),
    };
    let grant = if has(ADMINISTERS) && holder.may_administer {
        Some(Grant {
            role: Role::Admin,
            namespace: None,
        })
    } else if CHANGES.iter().any(|name| has(name)) {
        Some(of_project(Role::Operator))
    } else {
        let others = holder.roles.iter().any(|(role, _)| role != OF_SERVERS);
        others.then(|| of_project(Role::Viewer))
    };
    let expires = holder.expires.duration_since(UNIX_EPOCH);
    let expires = expires.unwrap_or_default().as_millis();
    Known {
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
        let holder = Holder {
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
        let known = known(&holder);
        assert_eq!(known.expires_ms, 1_000);
        known.grants.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn roles_of_keystone_are_roles_here() {
        assert_eq!(grants(&["member", "reader"], true), ["operator/p1"]);
        assert_eq!(grants(&["reader"], true), ["viewer/p1"]);
        assert_eq!(grants(&["auditor"], true), ["viewer/p1"]);
        assert_eq!(grants(&["admin", "member", "reader"], true), ["admin"]);
        assert_eq!(grants(&["admin"], false), ["operator/p1"]);
        assert!(grants(&["heat_stack_user"], true).is_empty());
        assert!(grants(&[], true).is_empty());
    }
}

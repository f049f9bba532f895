//! Obtains the provider credentials of a caller who signed in with an external identity service.
//!
//! Only the member that authenticates the caller has the caller's token. That member obtains the
//! credentials, and forwards them to the leader with the request.

use anneal_changes::submission::{StackReader as _, namespace, values::stored_delegation};
use anneal_definition::Delegated;
use anneal_proto::v1;
use anneal_statemachine::{access::Role, id::Text};
use tonic::{Request, Status, metadata::MetadataValue};

use super::{Api, reads::begin_read};
use crate::{
    access::{
        caller::{AuthMethod, Caller},
        external_user::{ExternalUser, Purpose},
        permit::{Permit, permission_denied},
        revocation::{Label, last_deleted},
    },
    status::to_status,
};

/// Header in which a member forwards the credentials for a deletion or a check.
const HEADER: &str = "anneal-caller-credentials-bin";
/// The Heat API stores a snapshot's backups in a separate stack. This tag marks such stacks.
const SNAPSHOT_DATA_TAG: &str = "snapshot";
/// Marks the stacks in which the Heat API stores a software config or deployment.
const SOFTWARE_TAG: &str = "software";

impl Api {
    /// Sets `header.delegated` to the caller's delegated credentials, if the caller is an external
    /// user. A value already in that field is discarded, unless the request comes from a cluster
    /// member.
    pub(super) async fn attach_delegation(
        &self,
        caller: &Caller,
        header: &mut v1::SubmitHeader,
    ) -> Result<(), Status> {
        if caller.is_member {
            return Ok(());
        }
        header.delegated.clear();
        let AuthMethod::ExternalUser(user) = &caller.auth_method else {
            return Ok(());
        };
        if header.configuration.is_some() {
            return Err(permission_denied(
                "a Terraform configuration runs programs on the cluster members, so it requires a \
                 token issued by this cluster",
            ));
        }
        let within = namespace(&header.namespace).map_err(to_status)?;
        if has_tag(header, SNAPSHOT_DATA_TAG)
            && self.replica.stack(within, &header.name).is_none()
            && user.is_foreign_to(within).await.map_err(refusal)?
        {
            return Err(permission_denied(
                "the stack belongs to another project, but the snapshot's backups would be \
                 created in yours; take the snapshot as a member of the stack's project",
            ));
        }
        if header.verb() == v1::Verb::Rollback {
            self.require_roles_of_stack(caller, (within, &header.name))
                .await?;
        }
        let stack = (within, &*header.name);
        let (purpose, label) = match header.verb() {
            v1::Verb::Delete => (Purpose::DeleteOrCheck, None),
            _ => (
                Purpose::Change,
                self.credentials_label(within, header).await?,
            ),
        };
        header.delegated = self
            .delegate(user, stack, purpose, label.as_deref())
            .await?;
        Ok(())
    }

    /// Identifies the stack in `header`, which may have no id yet. Returns `None` if the request
    /// stores no credentials for later work.
    async fn credentials_label(
        &self,
        within: &str,
        header: &v1::SubmitHeader,
    ) -> Result<Option<String>, Status> {
        if header.verb() == v1::Verb::Rollback
            || has_tag(header, SNAPSHOT_DATA_TAG)
            || has_tag(header, SOFTWARE_TAG)
        {
            return Ok(None);
        }
        // The label must differ from that of a deleted stack with the same name, whose credentials
        // may be about to be revoked.
        begin_read(&self.replica, false).await?;
        let name = &header.name;
        let label = Label {
            namespace: within,
            name,
            cluster: &self.replica.addressee().cluster_id,
            predecessor: self.replica.read(|state| last_deleted(state, within, name)),
        };
        Ok(Some(label.to_string()))
    }

    /// Returns the encoded credentials with which the caller deletes or checks `stack`. Authorize
    /// the request first.
    pub(super) async fn caller_credentials<M: Sync>(
        &self,
        request: &Request<M>,
        (within, name): (&str, &str),
    ) -> Result<Option<Text>, Status> {
        let caller = Permit::from_request(request)?.caller;
        if caller.is_member {
            let forwarded = request.metadata().get_bin(HEADER);
            let bytes = forwarded.and_then(|value| value.to_bytes().ok());
            return Ok(bytes.map(|bytes| (*String::from_utf8_lossy(&bytes)).into()));
        }
        let AuthMethod::ExternalUser(user) = &caller.auth_method else {
            return Ok(None);
        };
        let stack = (namespace(within).map_err(to_status)?, name);
        let credentials = self
            .delegate(user, stack, Purpose::DeleteOrCheck, None)
            .await?;
        Ok(Some(credentials.into()))
    }

    /// Guards a request that chooses what changes, but runs with the stack's stored credentials,
    /// such as a rollback. The caller must not gain the roles of the user who last updated the stack.
    pub(super) async fn require_roles_of_stack(
        &self,
        caller: &Caller,
        (within, name): (&str, &str),
    ) -> Result<(), Status> {
        let within = namespace(within).map_err(to_status)?;
        let AuthMethod::ExternalUser(user) = &caller.auth_method else {
            return Ok(());
        };
        // A caller without a role in the namespace is refused later, and learns nothing here.
        let stack = self.replica.stack(within, name);
        let stack = stack.filter(|_| caller.has_role(Role::Planner, Some(within)));
        let Some(stored) = stack.and_then(|stack| stored_delegation(&self.replica, stack.id))
        else {
            return Ok(());
        };
        if user.covers(&stored).await.map_err(refusal)? {
            return Ok(());
        }
        Err(permission_denied(
            "this request would use the roles of the user who last updated the stack, and you \
             lack some of them: first update the stack yourself",
        ))
    }

    async fn delegate(
        &self,
        user: &ExternalUser,
        (namespace, name): (&str, &str),
        purpose: Purpose,
        label: Option<&str>,
    ) -> Result<String, Status> {
        let stack = self.replica.stack(namespace, name);
        let stored = stack.and_then(|stack| stored_delegation(&self.replica, stack.id));
        let delegated = user.delegate(namespace, stored, purpose, label).await;
        let delegated = delegated.map_err(refusal)?;
        serde_json::to_string(&delegated).map_err(|error| Status::internal(error.to_string()))
    }

    /// Refuses to create a stack that would lose access to its objects when the caller's login
    /// expires. The Heat API's own stacks need no access after the request.
    pub(super) fn require_lasting_credentials(
        &self,
        header: &v1::SubmitHeader,
    ) -> Result<(), Status> {
        let delegated = serde_json::from_str::<Delegated>(&header.delegated);
        if delegated.is_ok_and(|delegated| delegated.is_temporary())
            && matches!(header.verb(), v1::Verb::Create | v1::Verb::Up)
            && !has_tag(header, SNAPSHOT_DATA_TAG)
            && !has_tag(header, SOFTWARE_TAG)
            && (self.replica.stack(&header.namespace, &header.name)).is_none()
        {
            return Err(permission_denied(
                "creating a stack requires a trust, but Keystone does not let this login create \
                 one: log in with a password instead of an application credential or a trust",
            ));
        }
        Ok(())
    }
}

/// Adds the result of [`Api::caller_credentials`] to a request for the leader.
pub(super) fn with_credentials<M>(
    mut request: Request<M>,
    credentials: Option<Text>,
) -> Request<M> {
    if let Some(credentials) = credentials {
        let value = MetadataValue::from_bytes(credentials.as_bytes());
        request.metadata_mut().insert_bin(HEADER, value);
    }
    request
}

fn has_tag(header: &v1::SubmitHeader, tag: &str) -> bool {
    let mut tags = header.tags.iter().flat_map(|tags| &tags.tags);
    tags.any(|given| given == tag)
}

fn refusal(reason: String) -> Status {
    permission_denied(&format!(
        "failed to delegate your credentials to the cluster: {reason}"
    ))
}

//! Decides which credentials belong to the same person, so that nobody can approve their own plan.
//!
//! Tokens and certificates are compared by name, so renewing a credential does not change the
//! identity.
//!
//! A token created by a namespace administrator counts as that administrator, and so cannot act as
//! a second approver. A cluster-wide administrator can create new identities, but gains nothing
//! from doing so: that role can already remove the approval policy.

use anneal_changes::configuration::CLUSTER;
use anneal_policy::Authorship;
use anneal_proto::v1;
use anneal_statemachine::access::Role;
use anneal_store::replica::Replica;
use prost::Message;
use tonic::{Request, Status, metadata::MetadataValue};

use super::{
    caller::{AuthMethod, Caller},
    credentials::unauthenticated,
    permit::Permit,
    stored_credential,
};

/// Header in which a member forwards the encoded [`Identity`] of its caller to the leader.
pub(crate) const FORWARDED_IDENTITY: &str = "anneal-identity-bin";

/// The identity of a caller, as established by authentication. Independent of the author name in a
/// request, which the client can choose freely.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Identity {
    /// A stable identifier for the user, which is the same whichever credential the user presents.
    /// Empty for an unauthenticated caller. This value is persisted.
    #[prost(string, tag = "1")]
    pub(crate) key: String,
    /// Describes the credential in listings and in the audit log.
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    /// When the caller's access token was created, in Unix milliseconds, or 0 without a token.
    #[prost(uint64, tag = "3")]
    pub(crate) token_created_ms: u64,
    #[prost(bool, tag = "4")]
    pub(crate) is_cluster_admin: bool,
    /// Absent if the cluster acts on its own, or on behalf of a review's author.
    #[prost(message, optional, boxed, tag = "5")]
    pub(crate) credential: Option<Box<v1::StoredCredential>>,
    /// See [`Caller::is_limited`].
    #[prost(bool, tag = "6")]
    pub(crate) is_limited: bool,
}

impl Identity {
    /// Returns the identity of the original caller, and stores the identity in the request for
    /// forwarding. A forwarded identity is trusted only if the request comes from a cluster member.
    pub(crate) fn attach<M>(replica: &Replica, request: &mut Request<M>) -> Result<Self, Status> {
        let caller = Permit::from_request(request)?.caller;
        let forwarded = request.metadata().get_bin(FORWARDED_IDENTITY);
        if let Some(forwarded) = forwarded.filter(|_| caller.is_member) {
            let decoded = forwarded
                .to_bytes()
                .ok()
                .and_then(|it| Self::decode(it).ok());
            return decoded.ok_or_else(|| unauthenticated("the forwarded identity is malformed"));
        }
        let identity = Self::of(replica, &caller)?;
        let value = MetadataValue::from_bytes(&identity.encode_to_vec());
        request.metadata_mut().insert_bin(FORWARDED_IDENTITY, value);
        Ok(identity)
    }

    /// Returns the roles of the caller's credential.
    pub(crate) fn grants(&self) -> &[v1::Grant] {
        self.credential.as_ref().map_or(&[], |it| &it.grants)
    }

    /// Returns the authorship of a stack that this caller returns to one of its earlier sources.
    pub(crate) fn authorship(&self) -> Authorship {
        if self.is_limited {
            Authorship::Limited
        } else {
            Authorship::Inherited
        }
    }

    /// Returns whom issued tokens name. Only the cluster's own key is that word.
    pub(crate) fn requested_by(&self) -> &str {
        if self.key == CLUSTER {
            CLUSTER
        } else {
            &self.name
        }
    }

    /// Tells another member only the name of the caller for whom this member sends `request`.
    pub(crate) fn forward_name<M>(name: &str, request: &mut Request<M>) {
        let identity = Self {
            name: name.to_owned(),
            ..Self::default()
        };
        let value = MetadataValue::from_bytes(&identity.encode_to_vec());
        request.metadata_mut().insert_bin(FORWARDED_IDENTITY, value);
    }

    fn of(replica: &Replica, caller: &Caller) -> Result<Self, Status> {
        let mut token_created_ms = 0;
        let key = match &caller.auth_method {
            AuthMethod::Oidc(user) => format!("oidc:{}", user.id()),
            AuthMethod::Anonymous => String::new(),
            AuthMethod::LocalUser(user) => format!("uid:{user}"),
            AuthMethod::Certificate { name, .. } => format!("name:{name}"),
            AuthMethod::Token { name, id } => {
                let token = replica.read(|state| state.token(id).cloned());
                let token = token.ok_or_else(|| unauthenticated("the access token was revoked"))?;
                token_created_ms = token.created_ms;
                token
                    .owner
                    .map_or_else(|| format!("name:{name}"), |it| it.to_string())
            }
            AuthMethod::ExternalUser(user) => format!("keystone:{}", user.identity.name),
        };
        Ok(Self {
            key,
            name: caller.name(),
            token_created_ms,
            is_cluster_admin: caller.has_role(Role::Admin, None),
            credential: Some(Box::new(stored_credential::describe(caller))),
            is_limited: caller.is_limited(),
        })
    }
}

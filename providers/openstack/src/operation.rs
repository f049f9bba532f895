//! Wraps the steps of `flow.rs` in the safety checks that every resource type needs.
//!
//! An operation verifies an object's location before any read, update or delete, and also verifies
//! ownership before a delete. The location is stored in each result.

use std::sync::Arc;

use anneal_provider_core::{
    Applied, CallContext, Failure, FailureClass, FailureEffect, ObjectState, Observed, Prior,
    PropertyPath, Reference, TypeSchema,
};
use serde_json::Value;

use crate::cloud::delegation::{self, Delegation};
use crate::cloud::{Cloud, Clouds, Service};
use crate::flow::Flow;
use crate::location::{self, Location, Mismatch};
use crate::nova::KeyPair;
use crate::object::{Call, ResourceType};
use crate::ownership;

/// The state of one provider call, such as a read or a delete: the cloud session, the resource
/// type, and the stored state and location of the object.
pub(crate) struct Operation<'a> {
    clouds: &'a Clouds,
    call: Call<'a>,
    kind: &'a dyn ResourceType,
    /// Used instead of `kind` for key pairs, because requests for a key pair must specify its
    /// owner.
    key_pair: Option<KeyPair>,
    prior: Prior<'a>,
    location: Location,
}

impl<'a> Operation<'a> {
    /// Connects to the cloud. `prior` is empty if the instance has no object yet.
    pub(crate) async fn begin(
        clouds: &'a Clouds,
        ctx: &'a CallContext,
        (kind, schema): (&'a dyn ResourceType, &'a TypeSchema),
        prior: Prior<'a>,
    ) -> Result<Self, Failure> {
        let mut cloud = clouds.cloud(&ctx.config).await?;
        let mut location = Location::of_session(&cloud, kind.descriptor().collection.service)?;
        let key_pair =
            (schema.name == KeyPair::TYPE_NAME).then(|| KeyPair::from_prior(&cloud, prior));
        if let Some(key_pair) = &key_pair {
            location.user = key_pair.owner();
            let stored = Location::stored(prior.private).and_then(|stored| stored.trust);
            let own = Delegation::of_config(&ctx.config);
            if location.user == cloud.session.catalog.user {
                location.trust = own.trust.filter(|_| own.token.is_none()).or(stored);
            } else if let Some(trust) = stored {
                location.trust = Some(trust.clone());
                // Reads have no fencing token, and assume that a hidden key pair is unchanged.
                if ctx.fencing_token != 0 {
                    cloud = as_owner(clouds, &ctx.config, cloud, trust).await?;
                }
            }
        }
        Ok(Self {
            clouds,
            call: Call { cloud, ctx, schema },
            kind,
            key_pair,
            prior,
            location,
        })
    }

    fn kind(&self) -> &dyn ResourceType {
        match &self.key_pair {
            Some(key_pair) => key_pair,
            None => self.kind,
        }
    }

    /// Returns the `Flow` that runs this operation's steps for its resource type.
    pub(crate) fn flow(&self) -> Flow<'_> {
        let call = Call {
            cloud: Arc::clone(&self.call.cloud),
            ctx: self.call.ctx,
            schema: self.call.schema,
        };
        let kind = self.kind();
        Flow { call, kind }
    }

    /// Fails if the session cannot tell whether the object exists. Swift and Designate show an
    /// administrator only the objects of the administrator's own project.
    fn require_reachable(&self) -> Result<(), Failure> {
        let (cloud, service) = (&self.call.cloud, self.kind.descriptor().collection.service);
        if matches!(service, Service::ObjectStore | Service::Dns)
            && cloud.owner != cloud.project_id()
        {
            return Err(Failure::refused(
                "only a member of the stack's project can reach this object. Repeat the request as \
                 a member, or leave the object in the cloud with `anneal resource resolve --absent`",
            ));
        }
        Ok(())
    }

    async fn mismatch(&self) -> Result<Option<Mismatch>, Failure> {
        self.require_reachable()?;
        let mismatch = location::locate(self.clouds, &self.call, self.kind(), self.prior).await?;
        if mismatch.is_none() {
            location::require_visible(&self.call, self.kind(), self.prior).await?;
        }
        Ok(mismatch)
    }

    /// Fails unless Anneal is logged in to the cloud, region and project that hold the object.
    pub(crate) async fn require_same_location(&self) -> Result<(), Failure> {
        match self.mismatch().await? {
            Some(mismatch) => Err(mismatch.failure),
            None => Ok(()),
        }
    }

    /// Checks whether the user has moved the stack to another cloud, region or project. A move
    /// replaces the object, so the result is the reason for the replacement: the path `provider`.
    ///
    /// Returns `None` if nothing has moved. Fails if Anneal is logged in to a different location,
    /// but the stack's configuration has not asked for a move.
    pub(crate) async fn declared_move(&self) -> Result<Option<Vec<PropertyPath>>, Failure> {
        match self.mismatch().await? {
            None => Ok(None),
            Some(it) if it.is_declared => Ok(Some(vec![PropertyPath::property("provider")])),
            Some(mismatch) => Err(mismatch.failure),
        }
    }

    /// Returns whether the object no longer belongs to this instance, or is a key pair that the
    /// user cannot reach. If so, reports the reason as a warning. Fails if the session is for
    /// another location.
    pub(crate) async fn is_foreign(&self) -> Result<bool, Failure> {
        self.require_same_location().await?;
        let mut objection = ownership::objection(&self.call, self.kind(), self.prior).await?;
        // A Keystone user cannot give the stack other credentials, so waiting would not help.
        if let (Some(key_pair), Some(id)) = (&self.key_pair, self.prior.physical_id)
            && objection.is_none()
            && self.call.ctx.config.get(delegation::KEY).is_some()
        {
            objection = key_pair.unreachable_reason(&self.call, id).await?;
        }
        if let Some(reason) = &objection {
            let id = self.prior.physical_id.unwrap_or_default();
            let remark =
                format!("{id} was removed from the state, but left in the cloud because {reason}");
            self.call.ctx.remark(&remark);
        }
        Ok(objection.is_some())
    }

    /// Adds the object's location (project, region and endpoints) to the private data in `object`.
    ///
    /// For some types, the template function `get_resource` returns an attribute instead of the ID.
    /// For those, also sets `reference_id` to that attribute.
    fn annotate(&self, object: &mut ObjectState) {
        self.location.store(object);
        if let Reference::Attribute(name) = &self.call.schema.reference {
            let value = object.attributes.get(name).and_then(|it| it.as_str());
            object.reference_id = value.map(str::to_owned);
        }
    }

    /// Stores the location in an object's private data.
    pub(crate) fn with_location(&self, mut object: ObjectState) -> ObjectState {
        self.annotate(&mut object);
        object
    }

    /// Records the object's project, region and endpoints in the result of a create or update. Also
    /// does so if the call failed and left a partially created object.
    pub(crate) fn applied(&self, mut result: Result<Applied, Failure>) -> Result<Applied, Failure> {
        match &mut result {
            Ok(Applied::Done(object)) => self.annotate(object),
            Err(Failure {
                verdict: FailureEffect::LeftBehind(object),
                ..
            }) => self.annotate(object),
            _ => {}
        }
        result
    }

    /// If a read found the object, records the object's project, region and endpoints in the
    /// returned state.
    pub(crate) fn observed(&self, mut observed: Observed) -> Observed {
        if let Observed::Present(found) = &mut observed {
            self.annotate(&mut found.made);
        }
        observed
    }
}

/// Returns a session of the user who created a key pair through `trust`. Returns `own` if that user
/// has left, or if the stack now uses another project.
async fn as_owner(
    clouds: &Clouds,
    config: &Value,
    own: Arc<Cloud>,
    trust: String,
) -> Result<Arc<Cloud>, Failure> {
    if config.get(delegation::KEY).is_none() || own.session.catalog.is_admin {
        return Ok(own);
    }
    let config = Delegation::of_trust(trust.clone()).replace_in(config);
    match clouds.cloud(&config).await {
        Ok(cloud) if cloud.owner == own.owner => Ok(cloud),
        Ok(_) => Ok(own),
        Err(_) if clouds.logins.is_dead_trust(&trust) => Ok(own),
        // Any other failure, such as a wrong trustee password, says nothing about the owner.
        Err(failure) => Err(Failure::nothing_done(
            FailureClass::Transient,
            failure.message,
        )),
    }
}

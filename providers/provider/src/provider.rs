//! The one interface to the outside world.

use std::path::Path;

use async_trait::async_trait;
use serde_json::Value;

use crate::call::{Attention, CallContext};
use crate::failure::Failure;
use crate::handover::HandoverRequest;
use crate::identity::{IdScope, IdScopeRequest, Occupant, OccupantRequest};
use crate::path::PropertyPath;
use crate::printed::{Logs, LogsRequest};
use crate::request::{
    Applied, ApplyRequest, Checked, Diagnostic, ImportRequest, LookUpRequest, Made, Observed, Plan,
    PlanRequest, Prior, ReadRequest, Values,
};
use crate::schema::TypeSchema;

/// The adapter to one kind of outside world.
///
/// What an implementation may rely on, and must hold to:
/// * Calls for one instance never overlap, as long as its engine keeps its lease; calls for different
///   instances do.
/// * A call may be dropped at any await point (lease over, shutdown). That is no verdict, so it must leave
///   things such that a later `look` finds out. Nothing that it started may go on for long after that.
/// * `plan` and `validate` have no effect outside. `read` and `look_up` change nothing that a user would notice. A
///   `look` may send the lost create again where idempotency keys are honoured: the outside world makes one effect of both.
/// * What can not be found out is no absence: a look that will never tell fails with [`Failure::cannot_tell`], and a
///   person decides.
/// * Values of secret properties appear in no message and no difference.
#[async_trait]
pub trait Provider: Send + Sync {
    /// The types it has. The same for as long as it lives.
    fn schemas(&self) -> &[TypeSchema];

    /// Everything that is wrong with these properties. Values at `unknown` paths are not known yet and are
    /// taken to be right.
    async fn validate(
        &self,
        type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        match self
            .schemas()
            .iter()
            .find(|schema| schema.name == type_name)
        {
            Some(schema) => schema.check(properties, unknown),
            None => Vec::new(),
        }
    }

    /// The custom constraints that it can check, such as `nova.flavor`.
    fn constraints(&self) -> &[&'static str] {
        &[]
    }

    /// Whether a value fulfils one of its custom constraints, by what there is outside now.
    async fn check_constraint(&self, _config: &Value, name: &str, _value: &Value) -> Checked {
        Checked::NotKnown(format!("nobody checks {name}"))
    }

    /// Whether what was made under one configuration is there under another too: another user or time limit changes nothing
    /// of that, another region does, and objects are then replaced. Both come without what is secret in them; null is none.
    fn is_same_place(&self, _made_under: &Value, _now: &Value) -> bool {
        true
    }

    /// What `apply` would do, without doing it; for previews.
    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure>;

    /// Carries out an action. Whatever can not be told by [`Applied`] is a [`Failure`], whose verdict says
    /// what is known afterwards.
    async fn apply(&self, ctx: &CallContext, request: ApplyRequest<'_>)
    -> Result<Applied, Failure>;

    /// What is there, of an instance whose physical id is known.
    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure>;

    /// Reads the object that a resource's `external_id` names. No instance owns that object, so
    /// ownership tags must be ignored, and required properties may be missing. The request has an
    /// aim during a create or update, and none during a refresh.
    async fn read_external(
        &self,
        ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Observed, Failure> {
        match request.aim {
            Some(_) => self.look(ctx, request).await,
            None => self.read(ctx, request).await,
        }
    }

    /// The physical id of what carries the mark or the idempotency key of this instance, if anything does.
    async fn look_up(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure>;

    /// The look that ends an `Unknown`: finds the physical id if it must, and reads.
    async fn look(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        if request.prior.physical_id.is_some() {
            return self.read(ctx, request).await;
        }
        let properties = request.aim.and_then(|aim| aim.properties);
        let sought = LookUpRequest {
            type_name: request.type_name,
            properties,
        };
        match self.look_up(ctx, sought).await? {
            None => Ok(Observed::absent()),
            Some(found) => {
                let prior = Prior {
                    physical_id: Some(&found),
                    ..request.prior
                };
                self.read(ctx, ReadRequest { prior, ..request }).await
            }
        }
    }

    /// The physical id of what a cluster that is lost has made for the same resource, if that is still there: what carries
    /// another cluster's mark; where there are no marks, what is in the resource's place. More than one is a failure that names
    /// them. Changes nothing.
    async fn left_by_another_cluster(
        &self,
        _ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        Ok(None)
    }

    /// Why [`left_by_another_cluster`](Self::left_by_another_cluster) may miss the object of a
    /// resource with these properties, so that a create would duplicate the object. `None` if the
    /// search is reliable. Previews show the reason. Values that are not known yet are null.
    fn duplicate_risk(&self, type_name: &str, _properties: &Values) -> Option<String> {
        Some(format!(
            "the provider of {type_name} cannot reliably find an object without its id"
        ))
    }

    /// Where the physical id of an instance is unique. Must not block.
    fn id_scope(&self, _request: IdScopeRequest<'_>) -> IdScope {
        IdScope::Type
    }

    /// The existing object that a create with these properties would overwrite or take over. The
    /// engine refuses the create if another live resource owns that object. Changes nothing.
    async fn occupant(
        &self,
        _ctx: &CallContext,
        _request: OccupantRequest<'_>,
    ) -> Result<Option<Occupant>, Failure> {
        Ok(None)
    }

    /// What it keeps of an object, in the form in which [`import`](Self::import) takes it in another cluster. None: the id says all.
    /// Secrets may be in it.
    fn handed_on(&self, _private: &[u8]) -> Option<Value> {
        None
    }

    /// What tells an object from others of its type that have the same id, by what was [handed on](Self::handed_on) of it. Empty: its
    /// id does.
    fn identity(&self, _known: &[u8]) -> String {
        String::new()
    }

    /// Takes over an object that exists already.
    async fn import(
        &self,
        _ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<Made, Failure> {
        Err(Failure::refused(format!(
            "{} cannot be imported",
            request.type_name
        )))
    }

    /// Whether `given` is another spelling that [`import`](Self::import) accepts for the object with
    /// this physical id. Repeating an import with such an id changes nothing. Must not block.
    fn is_import_alias(&self, _type_name: &str, _given: &str, _physical_id: &str) -> bool {
        false
    }

    /// Moves exclusive attachments between an object and its replacement. The engine calls this during
    /// a create, delete or probe of either object.
    async fn hand_over(
        &self,
        _ctx: &CallContext,
        _request: HandoverRequest<'_>,
    ) -> Result<(), Failure> {
        Ok(())
    }

    /// Runs beside an engine for as long as that does, and says which instances are to be looked at now: what has ended by
    /// itself is not left to be found by the next observation. What happened while no engine ran is told first. `host_dir` is
    /// that of every call. Who has nothing to say returns at once; to wait must cost nothing, however much there is.
    async fn watch(&self, _host_dir: &Path, _attention: &dyn Attention) {}

    /// Stops what runs for an instance and starts it again, as it is; false: nothing of this type runs.
    async fn restart(&self, _ctx: &CallContext, _prior: Prior<'_>) -> Result<bool, Failure> {
        Ok(false)
    }

    /// What an instance has printed on this host, for people; none if nothing is kept. Secrets may be in it.
    async fn logs(
        &self,
        _ctx: &CallContext,
        _request: LogsRequest<'_>,
    ) -> Result<Option<Logs>, Failure> {
        Ok(None)
    }
}

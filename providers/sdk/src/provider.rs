//! The [`Provider`] trait, through which engines manage all external objects.

use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::Value;

use crate::call::{CallContext, ChangeListener};
use crate::failure::Failure;
use crate::handover::HandoverRequest;
use crate::identity::{Duplicate, IdScope, IdScopeRequest, Occupant, OccupantRequest};
use crate::ignore::{AcceptRequest, Accepted};
use crate::log_file::{Logs, LogsRequest};
use crate::path::PropertyPath;
use crate::request::{
    Applied, ApplyRequest, ConstraintCheck, ContinueDeleteRequest, Diagnostic, ImportRequest,
    LookUpRequest, ObjectState, Observed, PlanRequest, PlanResponse, Prior, ReadRequest, Values,
};
use crate::schema::TypeSchema;

/// Lets a later declaration correct how an object is deleted. An object that is about to be deleted
/// gets no update, which would otherwise store the correction.
pub trait DeleteEditor: Sync {
    /// Compares an object's private data with the properties that its resource now declares. Returns
    /// `None` if the deletion is unaffected. Must not block.
    fn edit(&self, private: &[u8], is_tainted: bool, declared: &Values) -> Option<EditedDelete>;
}

/// The result of [`DeleteEditor::edit`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct EditedDelete {
    /// The private data to pass to the delete.
    pub private: bytes::Bytes,
    /// Whether the delete follows an edit, or `None` if the declaration has no edit.
    pub follows_edit: Option<bool>,
}

impl EditedDelete {
    /// Creates a result from its fields.
    pub fn new(private: bytes::Bytes, follows_edit: Option<bool>) -> Self {
        Self {
            private,
            follows_edit,
        }
    }
}

/// Creates, reads, updates and deletes the objects of one or more resource types.
///
/// Three methods inspect an object. `read` fetches it by physical id, `look_up` searches for its
/// id, and `look` determines its state after an interrupted call.
///
/// # Contract
///
/// * Calls for the same instance never overlap while the engine holds its lease. Calls for
///   different instances may run concurrently.
/// * A call may be dropped at any await point, for example on lease expiry or shutdown. The outcome
///   is then unknown, so a later `look` must be able to determine the state. Work started by the
///   call must stop soon afterwards.
/// * `plan` and `validate` must have no side effects. `read` and `look_up` must not make
///   user-visible changes. `look` may resend a lost create if the external system deduplicates
///   requests by idempotency key.
/// * An object whose state cannot be determined must not be reported as absent. If retrying cannot
///   help, return [`Failure::cannot_tell`] so that an operator decides.
/// * Messages and differences must not contain the values of secret properties.
#[async_trait]
pub trait Provider: Send + Sync {
    /// Returns the schemas of the types that this provider implements. The result must not change
    /// during the provider's lifetime.
    fn schemas(&self) -> &[TypeSchema];

    /// Validates the properties and returns all errors. Values at `unknown` paths are not known yet
    /// and are assumed to be valid.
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

    /// Returns the names of the custom constraints that this provider can check, such as
    /// `nova.flavor`.
    fn constraints(&self) -> &[&'static str] {
        &[]
    }

    /// Checks a value against a custom constraint by querying the external system.
    async fn check_constraint(
        &self,
        _config: &Value,
        name: &str,
        _value: &Value,
    ) -> ConstraintCheck {
        ConstraintCheck::NotKnown(format!("no provider can check the constraint {name}"))
    }

    /// Returns `true` if objects created under the previous provider configuration are still
    /// reachable under the new one. If not, the objects are replaced. For example, changing the
    /// user or a timeout keeps them reachable, but changing the region does not.
    ///
    /// Both configurations are passed with secrets removed, and are null if the stack has none.
    fn is_same_place(&self, _previous: &Value, _now: &Value) -> bool {
        true
    }

    /// Returns whether the provider can use partly known properties to check the outcome of an
    /// interrupted call.
    ///
    /// For example, one entry of a map may refer to a value that is no longer available. If this
    /// method returns `true`, [`PartialProperties`](crate::PartialProperties) includes the map,
    /// with null for that entry. Otherwise the whole property is omitted.
    fn probes_with_partial_values(&self) -> bool {
        false
    }

    /// Returns whether an update or a delete reaches the right object although parts of the applied
    /// value of `property` are no longer known.
    fn locates_object_without(&self, _property: &str) -> bool {
        false
    }

    /// Returns the action that `apply` would take, without side effects. Used for previews.
    async fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure>;

    /// Like [`Self::plan`], for an engine that is running an action. The context identifies the
    /// resource, so that arguments which are never stored can be added to the request.
    async fn plan_for_call(
        &self,
        _ctx: &CallContext,
        request: PlanRequest<'_>,
    ) -> Result<PlanResponse, Failure> {
        self.plan(request).await
    }

    /// Returns a warning for the plan if updating the `changed` properties in place erases data.
    /// Property values that are not known yet are null.
    fn data_loss_risk(
        &self,
        _type_name: &str,
        _properties: &Values,
        _changed: &[String],
    ) -> Option<String> {
        None
    }

    /// Returns whether the replacement with `properties` should be created before the object is
    /// deleted, although [`TypeSchema::may_share_name`] is set.
    fn creates_replacement_first(
        &self,
        _type_name: &str,
        _prior: Prior<'_>,
        _properties: &Values,
    ) -> bool {
        false
    }

    /// Runs a create, update or delete. Outcomes that [`Applied`] does not cover are returned as a
    /// [`Failure`], whose `verdict` states whether the call may have had side effects.
    async fn apply(&self, ctx: &CallContext, request: ApplyRequest<'_>)
    -> Result<Applied, Failure>;

    /// Continues a delete that returned [`Applied::Waits`], after a signal has arrived or the
    /// timeout has elapsed. Returns `Waits` again to keep waiting, with a new timeout.
    async fn continue_delete(
        &self,
        _ctx: &CallContext,
        _request: ContinueDeleteRequest<'_>,
    ) -> Result<Applied, Failure> {
        Ok(Applied::Deleted)
    }

    /// Reads the current state of an instance whose physical id is known.
    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure>;

    /// Implements `ignore_changes` by accepting an object's actual values at the ignored paths.
    /// Must have no side effects.
    ///
    /// Reads the object, and returns a copy of the stored state that records those values as
    /// applied. The engine passes the copy to the next update or read, so the values are neither
    /// reverted nor reported as drift.
    ///
    /// Returns `None` if the object is absent or the provider cannot read such values. In that
    /// case, the engine falls back to the last applied values for the ignored paths.
    async fn accept_changes(
        &self,
        _ctx: &CallContext,
        _request: AcceptRequest<'_>,
    ) -> Result<Option<Accepted>, Failure> {
        Ok(None)
    }

    /// Reads the object identified by a resource's `external_id`.
    ///
    /// No instance owns this object, so ownership tags must be ignored, and required properties may
    /// be missing. `request.aim` describes the create or update in progress, and is `None` during a
    /// refresh.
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

    /// Returns the physical id of the object that carries this instance's ownership tag or
    /// idempotency key, if any.
    async fn look_up(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure>;

    /// Finds out the actual state of an object after a call whose outcome is unknown. The default
    /// implementation calls `read`, preceded by `look_up` if the physical id is unknown.
    async fn look(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        if request.prior.physical_id.is_some() {
            return self.read(ctx, request).await;
        }
        let properties = request.aim.and_then(|aim| aim.properties);
        let lookup = LookUpRequest {
            type_name: request.type_name,
            properties,
        };
        match self.look_up(ctx, lookup).await? {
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

    /// Returns how long the external system may keep working on a create request whose response was
    /// lost. Until that time has passed, the engine keeps probing instead of repeating the create.
    ///
    /// `request` is the probe that found no object. Unlike the schema's `lag`, the result may
    /// depend on the resource's properties and on the provider's configuration.
    async fn request_timeout(
        &self,
        _ctx: &CallContext,
        _request: ReadRequest<'_>,
    ) -> Result<Duration, Failure> {
        Ok(Duration::ZERO)
    }

    /// Returns the objects other than the instance's own that carry the instance's ownership tag.
    /// Must have no side effects.
    ///
    /// The engine asks only about instances that had a call with an unknown outcome. A drift check
    /// reports the duplicates. Before deleting the instance's object, the engine deletes each
    /// proven duplicate with an [`ApplyRequest::Delete`] that has `half_made` set.
    async fn duplicates(
        &self,
        _ctx: &CallContext,
        _request: ReadRequest<'_>,
    ) -> Result<Vec<Duplicate>, Failure> {
        Ok(Vec::new())
    }

    /// Returns the ids of the objects that carry the token of a create which was given up as lost.
    /// `ctx.idempotency_key` is the key of that create, and `request` describes the object that has
    /// taken its place. Must have no side effects.
    #[doc(hidden)]
    async fn late_duplicates(
        &self,
        _ctx: &CallContext,
        _request: ReadRequest<'_>,
    ) -> Result<Vec<String>, Failure> {
        Ok(Vec::new())
    }

    /// Returns the physical id of an object that another cluster created for the same resource.
    /// Used to adopt existing objects after a cluster's state was lost.
    ///
    /// The object is recognized by the other cluster's ownership tag or, for types without tags, by
    /// its location. If several objects match, the method must fail and list them. Must have no
    /// side effects.
    async fn left_by_another_cluster(
        &self,
        _ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        Ok(None)
    }

    /// Returns a warning for the plan if Anneal might create a duplicate of an object that is left
    /// over from another cluster.
    ///
    /// Returns `None` if [`left_by_another_cluster`](Self::left_by_another_cluster) reliably finds
    /// such objects. Property values that are not known yet are null.
    fn duplicate_risk(&self, type_name: &str, _properties: &Values) -> Option<String> {
        Some(format!(
            "the provider of {type_name} cannot reliably find an object without its id"
        ))
    }

    /// Returns a key for the location at which a create with these properties puts its object, or
    /// `None` if every create yields a separate object. If a change removes a resource and adds
    /// another with the same key, the added resource takes over the object.
    ///
    /// A property that references another resource is passed as its encoded expression. Types that
    /// use names as ids need not implement this method.
    fn object_address(&self, _type_name: &str, _properties: &Values) -> Option<String> {
        None
    }

    /// Returns the scope in which the instance's physical id is unique. The scope determines
    /// whether two instances with the same id refer to the same object. By default, an id is unique
    /// among all objects of its type. Must not block.
    fn id_scope(&self, _request: IdScopeRequest<'_>) -> IdScope {
        IdScope::Type
    }

    /// Returns the existing object that a create with these properties would overwrite or adopt.
    /// The engine rejects the create if another live resource owns that object. Must have no side
    /// effects.
    async fn occupant(
        &self,
        _ctx: &CallContext,
        _request: OccupantRequest<'_>,
    ) -> Result<Option<Occupant>, Failure> {
        Ok(None)
    }

    /// Returns the path of a local file that the object was built from, and that has changed since.
    /// Anneal does not repair the drift of such an object by itself, because the repair would deploy
    /// the newer file. Files that only a create reads count if the object `may_be_recreated`.
    async fn edited_file(
        &self,
        _ctx: &CallContext,
        _prior: Prior<'_>,
        _may_be_recreated: bool,
    ) -> Result<Option<String>, Failure> {
        Ok(None)
    }

    /// Exports an object's private data in the form that [`import`](Self::import) accepts in
    /// another cluster. Returns `None` if the physical id is sufficient. The result may contain
    /// secrets.
    fn handed_on(&self, _private: &[u8]) -> Option<Value> {
        None
    }

    /// Returns an extra key that tells objects apart when their type and physical id are equal. The
    /// default, an empty string, suits providers whose ids are unique.
    ///
    /// `_known` is the provider's data about the object in a stack export, as produced by
    /// [`handed_on`](Self::handed_on).
    fn identity(&self, _known: &[u8]) -> String {
        String::new()
    }

    /// Imports an existing object, which the instance manages from then on.
    async fn import(
        &self,
        _ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        Err(Failure::refused(format!(
            "{} cannot be imported",
            request.type_name
        )))
    }

    /// Returns `true` if [`import`](Self::import) accepts `given` as an alternative id for the
    /// object with this physical id. Importing the object again under such an alias has no effect.
    /// Must not block.
    fn is_import_alias(&self, _type_name: &str, _given: &str, _physical_id: &str) -> bool {
        false
    }

    /// Returns an object's private data without the provider's own record of a failed create. Called
    /// after an operator has marked the object as healthy.
    fn untaint(&self, private: bytes::Bytes) -> bytes::Bytes {
        private
    }

    /// Returns an editor if the provider's objects are deleted in a way that users write themselves.
    fn delete_editor(&self) -> Option<&dyn DeleteEditor> {
        None
    }

    /// Returns an object's private data with the way of reading it that `declared` gives. Returns
    /// `None` if that way is unchanged, or if the declaration may name another object.
    fn with_edited_read(&self, _private: &[u8], _declared: &Values) -> Option<bytes::Bytes> {
        None
    }

    /// Transfers attachments that only one object can hold at a time, such as a server's ports,
    /// between an object and its replacement. The engine calls this during a create, delete or
    /// probe of either object.
    async fn hand_over(
        &self,
        _ctx: &CallContext,
        _request: HandoverRequest<'_>,
    ) -> Result<(), Failure> {
        Ok(())
    }

    /// Watches for external changes for the lifetime of the engine, and requests an immediate
    /// refresh of the affected instances. Changes that happened while no engine was running are
    /// reported first.
    ///
    /// `host_dir` is the same as [`CallContext::host_dir`]. A provider that cannot detect changes
    /// returns immediately. An idle watch must use no CPU time, regardless of the number of
    /// instances.
    async fn watch(&self, _host_dir: &Path, _listener: &dyn ChangeListener) {}

    /// Restarts the instance's process without changing its configuration. Returns `false` if the
    /// type does not support restarts.
    async fn restart(&self, _ctx: &CallContext, _prior: Prior<'_>) -> Result<bool, Failure> {
        Ok(false)
    }

    /// Returns the output that an instance produced on this host, or `None` if the instance has no
    /// log. The output may contain secrets.
    async fn logs(
        &self,
        _ctx: &CallContext,
        _request: LogsRequest<'_>,
    ) -> Result<Option<Logs>, Failure> {
        Ok(None)
    }
}

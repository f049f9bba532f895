//! Runs every call of a provider in the sandbox of a namespace.

use std::path::Path;
use std::sync::Arc;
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
use crate::provider::{DeleteEditor, Provider};
use crate::request::{
    Applied, ApplyRequest, ConstraintCheck, ContinueDeleteRequest, Diagnostic, ImportRequest,
    LookUpRequest, ObjectState, Observed, PlanRequest, PlanResponse, Prior, ReadRequest, Values,
};
use crate::sandbox::Sandbox;
use crate::schema::TypeSchema;
use crate::scrub;

impl Sandbox {
    /// Returns a provider whose calls run in this sandbox, and whose messages do not contain the
    /// namespace's secrets. The default sandbox returns `provider` itself.
    pub fn wrap(&self, provider: &Arc<dyn Provider>) -> Arc<dyn Provider> {
        let inner = Arc::clone(provider);
        if self.namespace().is_none() && self.run().is_none() {
            return inner;
        }
        let sandbox = self.clone();
        Arc::new(SandboxedProvider { sandbox, inner })
    }
}

struct SandboxedProvider {
    sandbox: Sandbox,
    inner: Arc<dyn Provider>,
}

impl SandboxedProvider {
    fn mask(&self, message: &mut String) {
        *message = self.sandbox.mask(message);
    }

    async fn call<T>(&self, call: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        self.sandbox.scope(call).await.map_err(|mut failure| {
            self.mask(&mut failure.message);
            failure
        })
    }

    async fn observe(
        &self,
        read: impl Future<Output = Result<Observed, Failure>>,
    ) -> Result<Observed, Failure> {
        let mut observed = self.call(read).await?;
        match &mut observed {
            Observed::Absent { because } => because.iter_mut().for_each(|text| self.mask(text)),
            Observed::Present(found) if found.differences.is_empty() => {}
            Observed::Present(found) => {
                let secrets = self.sandbox.secret_set();
                for difference in &mut found.differences {
                    scrub::json(&secrets, &mut difference.desired);
                    scrub::json(&secrets, &mut difference.found);
                }
            }
        }
        Ok(observed)
    }
}

// This wrapper must forward every `Provider` method, which `missing_trait_methods` enforces. An
// omitted method would silently use the trait's default instead of the wrapped provider's
// implementation.
#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl Provider for SandboxedProvider {
    fn schemas(&self) -> &[TypeSchema] {
        self.inner.schemas()
    }

    async fn validate(
        &self,
        type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        let mut diagnostics = self
            .sandbox
            .scope(self.inner.validate(type_name, properties, unknown))
            .await;
        for diagnostic in &mut diagnostics {
            self.mask(&mut diagnostic.message);
        }
        diagnostics
    }

    fn constraints(&self) -> &[&'static str] {
        self.inner.constraints()
    }

    async fn check_constraint(&self, config: &Value, name: &str, value: &Value) -> ConstraintCheck {
        let mut check = self
            .sandbox
            .scope(self.inner.check_constraint(config, name, value))
            .await;
        if let ConstraintCheck::Refused(message) | ConstraintCheck::NotKnown(message) = &mut check {
            self.mask(message);
        }
        check
    }

    fn untaint(&self, private: bytes::Bytes) -> bytes::Bytes {
        self.inner.untaint(private)
    }

    fn delete_editor(&self) -> Option<&dyn DeleteEditor> {
        self.inner.delete_editor()
    }

    fn with_edited_read(&self, private: &[u8], declared: &Values) -> Option<bytes::Bytes> {
        self.inner.with_edited_read(private, declared)
    }

    fn is_same_place(&self, previous: &Value, now: &Value) -> bool {
        self.inner.is_same_place(previous, now)
    }

    fn locates_object_without(&self, property: &str) -> bool {
        self.inner.locates_object_without(property)
    }

    fn probes_with_partial_values(&self) -> bool {
        self.inner.probes_with_partial_values()
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        self.call(self.inner.plan(request)).await
    }

    async fn plan_for_call(
        &self,
        ctx: &CallContext,
        request: PlanRequest<'_>,
    ) -> Result<PlanResponse, Failure> {
        self.call(self.inner.plan_for_call(ctx, request)).await
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        self.call(self.inner.apply(ctx, request)).await
    }

    async fn continue_delete(
        &self,
        ctx: &CallContext,
        request: ContinueDeleteRequest<'_>,
    ) -> Result<Applied, Failure> {
        self.call(self.inner.continue_delete(ctx, request)).await
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        self.observe(self.inner.read(ctx, request)).await
    }

    async fn accept_changes(
        &self,
        ctx: &CallContext,
        request: AcceptRequest<'_>,
    ) -> Result<Option<Accepted>, Failure> {
        self.call(self.inner.accept_changes(ctx, request)).await
    }

    async fn read_external(
        &self,
        ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Observed, Failure> {
        self.observe(self.inner.read_external(ctx, request)).await
    }

    async fn look_up(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        self.call(self.inner.look_up(ctx, request)).await
    }

    async fn look(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        self.observe(self.inner.look(ctx, request)).await
    }

    async fn request_timeout(
        &self,
        ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Duration, Failure> {
        self.call(self.inner.request_timeout(ctx, request)).await
    }

    async fn duplicates(
        &self,
        ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Vec<Duplicate>, Failure> {
        self.call(self.inner.duplicates(ctx, request)).await
    }

    async fn late_duplicates(
        &self,
        ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Vec<String>, Failure> {
        self.call(self.inner.late_duplicates(ctx, request)).await
    }

    async fn left_by_another_cluster(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        self.call(self.inner.left_by_another_cluster(ctx, request))
            .await
    }

    fn data_loss_risk(
        &self,
        type_name: &str,
        properties: &Values,
        changed: &[String],
    ) -> Option<String> {
        self.inner.data_loss_risk(type_name, properties, changed)
    }

    fn creates_replacement_first(
        &self,
        type_name: &str,
        prior: Prior<'_>,
        properties: &Values,
    ) -> bool {
        self.inner
            .creates_replacement_first(type_name, prior, properties)
    }

    fn duplicate_risk(&self, type_name: &str, properties: &Values) -> Option<String> {
        self.inner.duplicate_risk(type_name, properties)
    }

    fn object_address(&self, type_name: &str, properties: &Values) -> Option<String> {
        self.inner.object_address(type_name, properties)
    }

    fn id_scope(&self, request: IdScopeRequest<'_>) -> IdScope {
        self.inner.id_scope(request)
    }

    async fn occupant(
        &self,
        ctx: &CallContext,
        request: OccupantRequest<'_>,
    ) -> Result<Option<Occupant>, Failure> {
        self.call(self.inner.occupant(ctx, request)).await
    }

    async fn edited_file(
        &self,
        ctx: &CallContext,
        prior: Prior<'_>,
        may_be_recreated: bool,
    ) -> Result<Option<String>, Failure> {
        self.call(self.inner.edited_file(ctx, prior, may_be_recreated))
            .await
    }

    fn handed_on(&self, private: &[u8]) -> Option<Value> {
        self.inner.handed_on(private)
    }

    fn identity(&self, known: &[u8]) -> String {
        self.inner.identity(known)
    }

    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        self.call(self.inner.import(ctx, request)).await
    }

    fn is_import_alias(&self, type_name: &str, given: &str, physical_id: &str) -> bool {
        self.inner.is_import_alias(type_name, given, physical_id)
    }

    async fn hand_over(
        &self,
        ctx: &CallContext,
        request: HandoverRequest<'_>,
    ) -> Result<(), Failure> {
        self.call(self.inner.hand_over(ctx, request)).await
    }

    async fn watch(&self, host_dir: &Path, listener: &dyn ChangeListener) {
        self.inner.watch(host_dir, listener).await;
    }

    async fn restart(&self, ctx: &CallContext, prior: Prior<'_>) -> Result<bool, Failure> {
        self.call(self.inner.restart(ctx, prior)).await
    }

    async fn logs(
        &self,
        ctx: &CallContext,
        request: LogsRequest<'_>,
    ) -> Result<Option<Logs>, Failure> {
        self.call(self.inner.logs(ctx, request)).await
    }
}

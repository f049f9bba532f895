//! The parts of [`Provider`] that are the same for all types without an external object.

use async_trait::async_trait;
use serde::de::DeserializeOwned;

use crate::call::CallContext;
use crate::compare::{Comparison, PropertyDigests};
use crate::failure::Failure;
use crate::name::physical_name;
use crate::path::PropertyPath;
use crate::provider::Provider;
use crate::read_values::from_private;
use crate::request::{
    ActionKind, Applied, ApplyRequest, ContinueDeleteRequest, Diagnostic, Found, ImportRequest,
    LookUpRequest, ObjectState, Observed, PlanRequest, PlanResponse, Prior, ReadRequest, Values,
};
use crate::schema::{OnChange, TypeSchema};

/// A provider whose objects exist only in the cluster's state. The methods have the same contracts
/// as the methods of [`Provider`], which every `InternalProvider` implements.
#[async_trait]
#[expect(missing_docs, reason = "`Provider` documents the methods")]
pub trait InternalProvider: Send + Sync {
    fn schemas(&self) -> &[TypeSchema];

    fn validate(
        &self,
        type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        let schema = self.schemas().iter().find(|it| it.name == type_name);
        schema.map_or_else(Vec::new, |schema| schema.check(properties, unknown))
    }

    fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure>;

    async fn apply(&self, ctx: &CallContext, request: ApplyRequest<'_>)
    -> Result<Applied, Failure>;

    async fn continue_delete(
        &self,
        _ctx: &CallContext,
        _request: ContinueDeleteRequest<'_>,
    ) -> Result<Applied, Failure> {
        Ok(Applied::Deleted)
    }

    /// Returns the value of `get_resource` for a stored object, if that is not the physical id.
    fn reference_id(&self, _ctx: &CallContext, _prior: Prior<'_>) -> Option<String> {
        None
    }

    /// Imports a resource. By default, computes the same state as a create would, but with the
    /// imported physical id. That is correct for a type whose state depends only on its properties.
    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let create = ApplyRequest::Create {
            type_name: request.type_name,
            properties: request.properties,
        };
        match self.apply(ctx, create).await? {
            Applied::Done(object) => Ok(ObjectState {
                physical_id: imported_id(ctx, &request),
                ..object
            }),
            _ => Err(Failure::refused(
                "cannot import a resource that must wait for a signal or a delay",
            )),
        }
    }
}

#[async_trait]
impl<T: InternalProvider> Provider for T {
    fn schemas(&self) -> &[TypeSchema] {
        InternalProvider::schemas(self)
    }

    async fn validate(
        &self,
        type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        InternalProvider::validate(self, type_name, properties, unknown)
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        InternalProvider::plan(self, request)
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        InternalProvider::apply(self, ctx, request).await
    }

    async fn continue_delete(
        &self,
        ctx: &CallContext,
        request: ContinueDeleteRequest<'_>,
    ) -> Result<Applied, Failure> {
        InternalProvider::continue_delete(self, ctx, request).await
    }

    /// Returns the stored state, because these types have no external object to read.
    ///
    /// Only a completed call changes the stored state. An interrupted update or delete is therefore
    /// reported as having had no effect.
    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        let prior = request.prior;
        let Some(physical_id) = prior.physical_id else {
            return Ok(Observed::absent());
        };
        let object = ObjectState {
            physical_id: physical_id.to_owned(),
            reference_id: self.reference_id(ctx, prior),
            attributes: prior.attributes.cloned().unwrap_or_default(),
            private: bytes::Bytes::copy_from_slice(prior.private),
            ..ObjectState::default()
        };
        let as_aimed = request
            .aim
            .is_none_or(|aim| aim.action == ActionKind::Create);
        Ok(Observed::Present(Box::new(Found {
            made: object,
            as_aimed,
            differences: Vec::new(),
        })))
    }

    /// Always returns `None`. These resource types have no external object, so an interrupted
    /// create leaves no object to find.
    async fn look_up(
        &self,
        _ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        Ok(None)
    }

    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        InternalProvider::import(self, ctx, request).await
    }
}

/// Plans a resource by comparing its properties with the digests of the last applied properties.
/// The `digests` callback extracts those digests from the stored state.
///
/// Plans a create if the resource does not exist yet, and the action `on_change` (update or
/// replace) if any property differs.
pub fn plan_by_digests<State: DeserializeOwned>(
    request: &PlanRequest<'_>,
    schema: &TypeSchema,
    on_change: OnChange,
    digests: impl FnOnce(State) -> PropertyDigests,
) -> PlanResponse {
    let Some(prior) = request.prior else {
        return PlanResponse::create();
    };
    let mut comparison = Comparison::new(request);
    if let Some(state) = from_private(prior.private) {
        comparison.recorded(&digests(state), schema, request.properties, |_| on_change);
    }
    comparison.into_plan()
}

/// Returns the physical id for an imported resource, normally the id in `request`.
///
/// If the resource had no physical id, `request` holds the resource's name as a placeholder. In
/// that case, generates an id.
pub fn imported_id(ctx: &CallContext, request: &ImportRequest<'_>) -> String {
    if *request.physical_id == *ctx.resource {
        physical_name(ctx)
    } else {
        request.physical_id.to_owned()
    }
}

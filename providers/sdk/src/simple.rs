//! A simplified API for custom providers whose objects are only created, found and deleted.

use async_trait::async_trait;

use crate::{
    call::CallContext,
    compare::PropertyDigests,
    failure::Failure,
    provider::Provider,
    read_values::{from_private, to_private},
    request::{
        Applied, ApplyRequest, LookUpRequest, ObjectState, Observed, PlanRequest, PlanResponse,
        PlannedAction, Prior, ReadRequest, Values,
    },
    schema::{OnChange, TypeSchema},
};

/// The create, find and delete operations of a resource type. Any property change replaces the
/// object.
///
/// Implementations must follow the contract of [`Provider`]. Store [`CallContext::instance_id`] in
/// the object's name or in a tag, so that `find` can locate the object.
#[async_trait]
pub trait Objects: Send + Sync {
    /// Creates an object with the given properties.
    async fn make(&self, ctx: &CallContext, wanted: &Values) -> Result<ObjectState, Failure>;

    /// Returns the object that belongs to the resource instance in `ctx`, if the object exists.
    async fn find(&self, ctx: &CallContext) -> Result<Option<ObjectState>, Failure>;

    /// Deletes the object that belongs to the resource instance in `ctx`. Must succeed if the
    /// object does not exist.
    async fn delete(&self, ctx: &CallContext) -> Result<(), Failure>;
}

/// A [`Provider`] for a single type, implemented by an [`Objects`] value.
pub struct SimpleProvider<T> {
    schema: [TypeSchema; 1],
    objects: T,
}

impl<T: Objects> SimpleProvider<T> {
    /// Creates a provider for the type described by `schema`. All properties are marked as forcing
    /// a replacement.
    pub fn new(mut schema: TypeSchema, objects: T) -> Self {
        for property in &mut schema.properties {
            property.update = OnChange::Replace;
        }
        Self {
            schema: [schema],
            objects,
        }
    }

    /// Stores digests of the applied properties as private data, so that later changes can be
    /// detected.
    fn with_digests(object: ObjectState, properties: &Values) -> ObjectState {
        ObjectState {
            private: to_private(&PropertyDigests::of(properties)),
            ..object
        }
    }

    fn plan_action(&self, prior: Prior<'_>, wanted: &Values) -> PlannedAction {
        let digests: PropertyDigests = from_private(prior.private).unwrap_or_default();
        let because = digests.changed(&self.schema[0], wanted);
        if because.is_empty() {
            PlannedAction::Nothing
        } else {
            PlannedAction::Replace { because }
        }
    }
}

#[async_trait]
impl<T: Objects> Provider for SimpleProvider<T> {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schema
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let Some(prior) = request.prior else {
            return Ok(PlanResponse::create());
        };
        let action = match self.plan_action(prior, request.properties) {
            PlannedAction::Nothing if !request.unknown.is_empty() => PlannedAction::Replace {
                because: request.unknown.to_vec(),
            },
            action => action,
        };
        Ok(PlanResponse {
            action,
            attributes: Values::new(),
        })
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        match request {
            ApplyRequest::Create { properties, .. } => {
                let object = self.objects.make(ctx, properties).await?;
                Ok(Applied::Done(Self::with_digests(object, properties)))
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => match self.plan_action(prior, properties) {
                PlannedAction::Replace { because } => Ok(Applied::NeedsReplace { because }),
                _ => Ok(match self.objects.find(ctx).await? {
                    Some(found) => Applied::Done(Self::with_digests(found, properties)),
                    None => Applied::Gone,
                }),
            },
            ApplyRequest::Delete { .. } => {
                self.objects.delete(ctx).await?;
                Ok(Applied::Deleted)
            }
        }
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        let Some(found) = self.objects.find(ctx).await? else {
            return Ok(Observed::absent());
        };
        let aim = request.aim.and_then(|aim| aim.properties);
        let found = match aim.filter(|_| request.prior.private.is_empty()) {
            Some(aim) => Self::with_digests(found, aim),
            None => ObjectState {
                private: bytes::Bytes::copy_from_slice(request.prior.private),
                ..found
            },
        };
        Ok(Observed::present(found, Vec::new()))
    }

    async fn look_up(
        &self,
        ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let found = self.objects.find(ctx).await?;
        Ok(found.map(|found| found.physical_id))
    }
}

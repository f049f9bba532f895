//! Types that are only made, found and deleted: a provider of one's own in three functions.

use async_trait::async_trait;

use crate::{
    call::CallContext,
    compare::Recorded,
    failure::Failure,
    provider::Provider,
    read_values::{from_private, to_private},
    request::{
        Applied, ApplyRequest, LookUpRequest, Made, Observed, Plan, PlanRequest, PlannedAction,
        Prior, ReadRequest, Values,
    },
    schema::{OnChange, TypeSchema},
};

/// How objects of one type are made, found and deleted. A changed resource gets a new object, and the old one is deleted.
///
/// What they must hold to is said at [`Provider`]. To be found again, an object carries [`CallContext::instance_id`], as its name or
/// its mark.
#[async_trait]
pub trait Objects: Send + Sync {
    /// Makes one.
    async fn make(&self, ctx: &CallContext, wanted: &Values) -> Result<Made, Failure>;

    /// The object that the call is about, if it is there.
    async fn find(&self, ctx: &CallContext) -> Result<Option<Made>, Failure>;

    /// Deletes it, if it is there.
    async fn delete(&self, ctx: &CallContext) -> Result<(), Failure>;
}

/// The provider of such a type.
pub struct SimpleProvider<T> {
    schema: [TypeSchema; 1],
    objects: T,
}

impl<T: Objects> SimpleProvider<T> {
    /// A type that looks like this to templates, and whose objects are these.
    pub fn new(mut schema: TypeSchema, objects: T) -> Self {
        for property in &mut schema.properties {
            property.update = OnChange::Replace;
        }
        Self {
            schema: [schema],
            objects,
        }
    }

    /// Notes what it was made of. Nobody else knows it after a call was lost.
    fn noted(made: Made, of: &Values) -> Made {
        Made {
            private: to_private(&Recorded::of(of)),
            ..made
        }
    }

    fn planned(&self, prior: Prior<'_>, wanted: &Values) -> PlannedAction {
        let before: Recorded = from_private(prior.private).unwrap_or_default();
        let because = before.changed(&self.schema[0], wanted);
        match because.is_empty() {
            true => PlannedAction::Nothing,
            false => PlannedAction::Replace { because },
        }
    }
}

#[async_trait]
impl<T: Objects> Provider for SimpleProvider<T> {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schema
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let Some(prior) = request.prior else {
            return Ok(Plan::create());
        };
        let action = match self.planned(prior, request.properties) {
            PlannedAction::Nothing if !request.unknown.is_empty() => PlannedAction::Replace {
                because: request.unknown.to_vec(),
            },
            action => action,
        };
        Ok(Plan {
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
                let made = self.objects.make(ctx, properties).await?;
                Ok(Applied::Done(Self::noted(made, properties)))
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => match self.planned(prior, properties) {
                PlannedAction::Replace { because } => Ok(Applied::NeedsReplace { because }),
                _ => Ok(match self.objects.find(ctx).await? {
                    Some(found) => Applied::Done(Self::noted(found, properties)),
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
            Some(aim) => Self::noted(found, aim),
            None => Made {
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

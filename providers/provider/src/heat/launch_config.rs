//! `AWS::AutoScaling::LaunchConfiguration`: the member definition of an instance group. The compiler
//! copies the properties into the members, so the provider only issues a name.

use async_trait::async_trait;

use super::{id_of, import_by_create, last_reported_state, mark_internal};
use crate::call::CallContext;
use crate::compare::{Comparison, PropertyDigests};
use crate::failure::Failure;
use crate::provider::Provider;
use crate::read_values::{from_private, to_private};
use crate::request::{
    Applied, ApplyRequest, ImportRequest, LookUpRequest, ObjectState, Observed, Plan, PlanRequest,
    ReadRequest,
};
use crate::schema::{Kind, OnChange, PropertySchema, TypeSchema};

/// The provider of `AWS::AutoScaling::LaunchConfiguration`.
pub struct LaunchConfigProvider {
    schemas: [TypeSchema; 1],
}

impl Default for LaunchConfigProvider {
    fn default() -> Self {
        let mut schema = TypeSchema::new(
            "AWS::AutoScaling::LaunchConfiguration",
            "The properties of each member of an instance group.",
        );
        let of = |name: &str, kind: Kind, description: &str| {
            PropertySchema::new(name, &[kind], description).on_change(OnChange::Replace)
        };
        schema.properties = vec![
            of("ImageId", Kind::String, "The name or id of the image.").required(),
            of("InstanceType", Kind::String, "The flavor.").required(),
            of("KeyName", Kind::String, "The name of the key pair."),
            of("UserData", Kind::String, "The user data."),
            of("SecurityGroups", Kind::List, "The security groups."),
            of("KernelId", Kind::String, "The id of the kernel."),
            of("RamDiskId", Kind::String, "The id of the RAM disk."),
            of("BlockDeviceMappings", Kind::List, "The volumes to attach."),
            of("NovaSchedulerHints", Kind::List, "The scheduler hints."),
        ];
        mark_internal(&mut schema);
        Self { schemas: [schema] }
    }
}

#[async_trait]
impl Provider for LaunchConfigProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let Some(prior) = request.prior else {
            return Ok(Plan::create());
        };
        let mut comparison = Comparison::new(&request);
        if let Some(digests) = from_private::<PropertyDigests>(prior.private) {
            comparison.recorded(&digests, &self.schemas[0], request.properties, |_| {
                OnChange::Replace
            });
        }
        Ok(comparison.into_plan())
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let (prior, properties) = match request {
            ApplyRequest::Delete { .. } => return Ok(Applied::Deleted),
            ApplyRequest::Create { properties, .. } => (None, properties),
            ApplyRequest::Update {
                prior, properties, ..
            } => (Some(prior), properties),
        };
        let digests = prior.and_then(|prior| from_private::<PropertyDigests>(prior.private));
        let because = digests.map(|it| it.changed(&self.schemas[0], properties));
        Ok(match because.filter(|because| !because.is_empty()) {
            Some(because) => Applied::NeedsReplace { because },
            None => Applied::Done(ObjectState {
                physical_id: id_of(ctx, prior),
                private: to_private(&PropertyDigests::of(properties)),
                ..ObjectState::default()
            }),
        })
    }

    async fn read(
        &self,
        _ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Observed, Failure> {
        Ok(last_reported_state(request, None))
    }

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
        import_by_create(self, ctx, request).await
    }
}

//! `AWS::AutoScaling::LaunchConfiguration`: the settings for the servers in an instance group. The
//! template compiler copies these settings to each server, so the provider only has to generate a
//! name for the resource.

use std::convert::identity;

use async_trait::async_trait;

use super::internal::{InternalProvider, plan_by_digests};
use super::{id_of, mark_internal};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::PropertyDigests;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::read_values::{from_private, to_private};
use anneal_provider_core::request::{
    Applied, ApplyRequest, ObjectState, PlanRequest, PlanResponse,
};
use anneal_provider_core::schema::{Kind, OnChange, PropertySchema, TypeSchema};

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
impl InternalProvider for LaunchConfigProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        Ok(plan_by_digests(
            &request,
            &self.schemas[0],
            OnChange::Replace,
            identity,
        ))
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
}

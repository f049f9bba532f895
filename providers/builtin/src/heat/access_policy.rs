//! `OS::Heat::AccessPolicy`: lists the resources whose metadata a stack's CloudFormation users may
//! read. Anneal has no such users and gives every agent a token for its own server, so the policy
//! grants nothing.

use std::convert::identity;

use async_trait::async_trait;

use super::internal::{InternalProvider, plan_by_digests};
use super::{id_of, mark_internal};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::PropertyDigests;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::read_values::{from_private, to_private};
use anneal_provider_core::request::{
    Applied, ApplyRequest, ImportRequest, ObjectState, PlanRequest, PlanResponse, Prior, Values,
};
use anneal_provider_core::schema::{Kind, OnChange, PropertySchema, TypeSchema};

/// The provider of `OS::Heat::AccessPolicy`.
pub(super) struct AccessPolicyProvider {
    schemas: [TypeSchema; 1],
}

impl Default for AccessPolicyProvider {
    fn default() -> Self {
        let mut schema = TypeSchema::new(
            "OS::Heat::AccessPolicy",
            "Accepted for compatibility with Heat templates. The policy grants no access in \
             Anneal.",
        );
        let description = "The names of resources in the same template.";
        schema.properties = vec![
            PropertySchema::new("AllowedResources", &[Kind::List], description)
                .required()
                .on_change(OnChange::Replace),
        ];
        schema.known_elsewhere = true;
        mark_internal(&mut schema);
        Self { schemas: [schema] }
    }
}

/// Returns the value of `get_resource`: the resource's name without its nesting path, such as
/// `policy` for `app/policy`.
fn reference_id(ctx: &CallContext) -> Option<String> {
    ctx.resource.rsplit('/').next().map(str::to_owned)
}

fn policy(ctx: &CallContext, physical_id: String, properties: &Values) -> ObjectState {
    ObjectState {
        physical_id,
        reference_id: reference_id(ctx),
        private: to_private(&PropertyDigests::of(properties)),
        ..ObjectState::default()
    }
}

#[async_trait]
impl InternalProvider for AccessPolicyProvider {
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
        Ok(match request {
            ApplyRequest::Create { properties, .. } => {
                Applied::Done(policy(ctx, id_of(ctx, None), properties))
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => {
                let applied: PropertyDigests = from_private(prior.private).unwrap_or_default();
                let because = applied.changes_forcing_replacement(&self.schemas[0], properties);
                if because.is_empty() {
                    Applied::Done(policy(ctx, id_of(ctx, Some(prior)), properties))
                } else {
                    Applied::NeedsReplace { because }
                }
            }
            ApplyRequest::Delete { .. } => Applied::Deleted,
        })
    }

    fn reference_id(&self, ctx: &CallContext, _prior: Prior<'_>) -> Option<String> {
        reference_id(ctx)
    }

    /// Imports the policy under a generated id, because Heat gives a policy no physical id.
    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        Ok(policy(ctx, id_of(ctx, None), request.properties))
    }
}

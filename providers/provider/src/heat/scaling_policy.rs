//! `OS::Heat::ScalingPolicy`: a signal URL that resizes a group. The provider only issues the URL,
//! and the cluster handles the signals.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{id_of, import_by_create, last_reported_state, mark_internal};
use crate::call::CallContext;
use crate::compare::{Comparison, PropertyDigests};
use crate::failure::Failure;
use crate::provider::Provider;
use crate::read_values::{from_private, to_private};
use crate::request::{
    Applied, ApplyRequest, ImportRequest, LookUpRequest, ObjectState, Observed, Plan, PlanRequest,
    ReadRequest, Values,
};
use crate::schema::{AttributeSchema, Constraint, Kind, OnChange, PropertySchema, TypeSchema};
use crate::signal_token::{SIGNAL_PATH, signal_token};

const ADJUSTMENT_TYPES: [&str; 3] = [
    "change_in_capacity",
    "exact_capacity",
    "percent_change_in_capacity",
];

/// The provider of `OS::Heat::ScalingPolicy`.
pub struct ScalingPolicyProvider {
    schemas: Vec<TypeSchema>,
}

impl Default for ScalingPolicyProvider {
    fn default() -> Self {
        let mut schema = TypeSchema::new(
            "OS::Heat::ScalingPolicy",
            "Resizes an AutoScalingGroup each time the policy is signalled.",
        );
        let number =
            |name: &str, description: &str| PropertySchema::new(name, &[Kind::Number], description);
        schema.properties = vec![
            PropertySchema::new(
                "auto_scaling_group_id",
                &[Kind::String],
                "The group to resize, referenced with `get_resource`.",
            )
            .required(),
            PropertySchema::new(
                "adjustment_type",
                &[Kind::String],
                "How `scaling_adjustment` is interpreted.",
            )
            .required()
            .words(&ADJUSTMENT_TYPES),
            number(
                "scaling_adjustment",
                "The change in size, the exact size or the percentage change, depending on \
                 `adjustment_type`.",
            )
            .required(),
            number(
                "cooldown",
                "Seconds after scaling ends in which signals are ignored. Defaults to the group's cooldown.",
            ),
            number(
                "min_adjustment_step",
                "The minimum number of members to add or remove in a percentage change.",
            )
            .constraint(Constraint::Range {
                min: Some(0.0),
                max: None,
            }),
        ];
        let url = |name: &str| {
            AttributeSchema::new(
                name,
                Kind::String,
                "The URL that triggers the policy on a POST request.",
            )
            .secret()
        };
        schema.attributes = vec![url("alarm_url"), url("signal_url")];
        schema.takes_signals = true;
        schema.known_elsewhere = true;
        mark_internal(&mut schema);
        Self {
            schemas: vec![schema],
        }
    }
}

#[derive(Serialize, Deserialize)]
struct ScalingPolicyState {
    url: String,
    token: String,
    made_of: PropertyDigests,
}

fn applied(physical_id: String, state: &ScalingPolicyState) -> Applied {
    let attributes = json!({"alarm_url": state.url, "signal_url": state.url, "token": state.token});
    Applied::Done(ObjectState {
        physical_id,
        attributes: attributes.as_object().cloned().unwrap_or_default(),
        // The token is part of the secret URL, so it must be secret too.
        secret_attributes: vec!["token".to_owned()],
        private: to_private(state),
        ..ObjectState::default()
    })
}

#[async_trait]
impl Provider for ScalingPolicyProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let Some(prior) = request.prior else {
            return Ok(Plan::create());
        };
        let mut comparison = Comparison::new(&request);
        if let Some(state) = from_private::<ScalingPolicyState>(prior.private) {
            comparison.recorded(&state.made_of, &self.schemas[0], request.properties, |_| {
                OnChange::InPlace
            });
        }
        Ok(comparison.into_plan())
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let (prior, properties): (_, &Values) = match request {
            ApplyRequest::Delete { .. } => return Ok(Applied::Deleted),
            ApplyRequest::Create { properties, .. } => (None, properties),
            ApplyRequest::Update {
                prior, properties, ..
            } => (Some(prior), properties),
        };
        let digests = PropertyDigests::of(properties);
        let state = match prior.and_then(|prior| from_private::<ScalingPolicyState>(prior.private))
        {
            // Keep the URL and token, because clients already use them.
            Some(state) => ScalingPolicyState {
                made_of: digests,
                ..state
            },
            None => {
                let token = signal_token(ctx);
                let url = format!("{}{SIGNAL_PATH}/{token}", ctx.signal_url);
                ScalingPolicyState {
                    url,
                    token,
                    made_of: digests,
                }
            }
        };
        Ok(applied(id_of(ctx, prior), &state))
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

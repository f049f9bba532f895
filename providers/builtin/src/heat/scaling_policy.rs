//! `OS::Heat::ScalingPolicy`: a signal URL that resizes a group. The provider only issues the URL,
//! and the cluster handles the signals.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::internal::{InternalProvider, plan_by_digests};
use super::{id_of, mark_internal};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::PropertyDigests;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::read_values::{from_private, to_private};
use anneal_provider_core::request::{
    Applied, ApplyRequest, ObjectState, PlanRequest, PlanResponse, Values,
};
use anneal_provider_core::schema::{
    AttributeSchema, Constraint, Kind, OnChange, PropertySchema, TypeSchema,
};
use anneal_provider_core::signal_token::{SIGNAL_PATH, signal_token};

/// The provider of `OS::Heat::ScalingPolicy` and `AWS::AutoScaling::ScalingPolicy`.
pub struct ScalingPolicyProvider {
    schemas: Vec<TypeSchema>,
}

/// The names of a scaling policy's properties, allowed values and attributes. The Heat and AWS
/// resource types spell these differently.
struct Dialect {
    type_name: &'static str,
    group: &'static str,
    adjustment_type: &'static str,
    adjustment_types: [&'static str; 3],
    adjustment: &'static str,
    cooldown: &'static str,
    min_step: &'static str,
    urls: &'static [&'static str],
}

const HEAT: Dialect = Dialect {
    type_name: "OS::Heat::ScalingPolicy",
    group: "auto_scaling_group_id",
    adjustment_type: "adjustment_type",
    adjustment_types: [
        "change_in_capacity",
        "exact_capacity",
        "percent_change_in_capacity",
    ],
    adjustment: "scaling_adjustment",
    cooldown: "cooldown",
    min_step: "min_adjustment_step",
    urls: &["alarm_url", "signal_url"],
};

const AWS: Dialect = Dialect {
    type_name: "AWS::AutoScaling::ScalingPolicy",
    group: "AutoScalingGroupName",
    adjustment_type: "AdjustmentType",
    adjustment_types: [
        "ChangeInCapacity",
        "ExactCapacity",
        "PercentChangeInCapacity",
    ],
    adjustment: "ScalingAdjustment",
    cooldown: "Cooldown",
    min_step: "MinAdjustmentStep",
    urls: &["AlarmUrl"],
};

impl Dialect {
    fn schema(&self) -> TypeSchema {
        let mut schema = TypeSchema::new(
            self.type_name,
            "Resizes an AutoScalingGroup each time the policy is signalled.",
        );
        let of = |name, kind, description: &str| PropertySchema::new(name, &[kind], description);
        let group = "The auto scaling group to resize, referenced with `get_resource`.";
        let meaning = format!("How `{}` is interpreted.", self.adjustment);
        let adjustment = format!(
            "The change in size, the exact size or the percentage change, depending on `{}`.",
            self.adjustment_type
        );
        let cooldown = "How long to ignore scaling signals after the group is resized, in \
                        seconds. Defaults to the group's cooldown.";
        let min_step = "The minimum number of members to add or remove when the group is resized \
                        by a percentage.";
        schema.properties = vec![
            of(self.group, Kind::String, group).required(),
            of(self.adjustment_type, Kind::String, &meaning)
                .required()
                .words(&self.adjustment_types),
            of(self.adjustment, Kind::Number, &adjustment).required(),
            of(self.cooldown, Kind::Number, cooldown),
            of(self.min_step, Kind::Number, min_step).constraint(Constraint::Range {
                min: Some(0.0),
                max: None,
            }),
        ];
        let url = |name: &&str| {
            let description = "The URL that triggers the policy on a POST request.";
            AttributeSchema::new(name, Kind::String, description).secret()
        };
        schema.attributes = self.urls.iter().map(url).collect();
        schema.takes_signals = true;
        schema.known_elsewhere = true;
        mark_internal(&mut schema);
        schema
    }
}

impl Default for ScalingPolicyProvider {
    fn default() -> Self {
        Self {
            schemas: vec![HEAT.schema(), AWS.schema()],
        }
    }
}

#[derive(Serialize, Deserialize)]
struct ScalingPolicyState {
    url: String,
    token: String,
    made_of: PropertyDigests,
}

fn applied(type_name: &str, physical_id: String, state: &ScalingPolicyState) -> Applied {
    let attributes = if type_name == AWS.type_name {
        json!({"AlarmUrl": state.url, "token": state.token})
    } else {
        json!({"alarm_url": state.url, "signal_url": state.url, "token": state.token})
    };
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
impl InternalProvider for ScalingPolicyProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let schema = &self.schemas[usize::from(request.type_name == AWS.type_name)];
        Ok(plan_by_digests(
            &request,
            schema,
            OnChange::InPlace,
            |state: ScalingPolicyState| state.made_of,
        ))
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let type_name = request.type_name();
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
            // On update, keep the existing signal URL and token, because clients already use them.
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
        Ok(applied(type_name, id_of(ctx, prior), &state))
    }
}

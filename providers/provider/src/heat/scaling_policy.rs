//! `OS::Heat::ScalingPolicy`: a URL that makes a group larger or smaller. What a signal does is the cluster's business.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{as_reported, id_of, made_elsewhere, without_outside};
use crate::call::CallContext;
use crate::compare::{Comparison, Recorded};
use crate::failure::Failure;
use crate::provider::Provider;
use crate::read_values::{from_private, to_private};
use crate::request::{
    Applied, ApplyRequest, ImportRequest, LookUpRequest, Made, Observed, Plan, PlanRequest,
    ReadRequest, Values,
};
use crate::schema::{AttributeSchema, Constraint, Kind, OnChange, PropertySchema, TypeSchema};
use crate::signal_token::{SIGNAL_PATH, signal_token};

const KINDS: [&str; 3] = [
    "change_in_capacity",
    "exact_capacity",
    "percent_change_in_capacity",
];

/// The provider of scaling policies.
pub struct ScalingPolicyProvider {
    schemas: Vec<TypeSchema>,
}

impl Default for ScalingPolicyProvider {
    fn default() -> Self {
        let mut schema = TypeSchema::new(
            "OS::Heat::ScalingPolicy",
            "Makes an AutoScalingGroup larger or smaller whenever it is signalled.",
        );
        let number =
            |name: &str, description: &str| PropertySchema::new(name, &[Kind::Number], description);
        schema.properties = vec![
            PropertySchema::new(
                "auto_scaling_group_id",
                &[Kind::String],
                "The group: `get_resource` of it.",
            )
            .required(),
            PropertySchema::new(
                "adjustment_type",
                &[Kind::String],
                "What the adjustment means.",
            )
            .required()
            .words(&KINDS),
            number(
                "scaling_adjustment",
                "By so much, to so many, or by so many percent.",
            )
            .required(),
            number(
                "cooldown",
                "Seconds after scaling ends in which signals are ignored. Defaults to the group's cooldown.",
            ),
            number(
                "min_adjustment_step",
                "A change by percent is one of so many at least.",
            )
            .constraint(Constraint::Range {
                min: Some(0.0),
                max: None,
            }),
        ];
        let url = |name: &str| {
            AttributeSchema::new(name, Kind::String, "The URL to send a signal to, by POST.")
                .secret()
        };
        schema.attributes = vec![url("alarm_url"), url("signal_url")];
        schema.takes_signals = true;
        schema.known_elsewhere = true;
        without_outside(&mut schema);
        Self {
            schemas: vec![schema],
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Kept {
    url: String,
    token: String,
    made_of: Recorded,
}

fn made(physical_id: String, kept: &Kept) -> Applied {
    let attributes = json!({"alarm_url": kept.url, "signal_url": kept.url, "token": kept.token});
    Applied::Done(Made {
        physical_id,
        attributes: attributes.as_object().cloned().unwrap_or_default(),
        // The URL has it too.
        secret_attributes: vec!["token".to_owned()],
        private: to_private(kept),
        ..Made::default()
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
        let mut compared = Comparison::new(&request);
        if let Some(kept) = from_private::<Kept>(prior.private) {
            compared.recorded(&kept.made_of, &self.schemas[0], request.properties, |_| {
                OnChange::InPlace
            });
        }
        Ok(compared.into_plan())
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
        let made_of = Recorded::of(properties);
        let kept = match prior.and_then(|prior| from_private::<Kept>(prior.private)) {
            // What was handed out goes on to hold.
            Some(kept) => Kept { made_of, ..kept },
            None => {
                let token = signal_token(ctx);
                let url = format!("{}{SIGNAL_PATH}/{token}", ctx.signal_url);
                Kept {
                    url,
                    token,
                    made_of,
                }
            }
        };
        Ok(made(id_of(ctx, prior), &kept))
    }

    async fn read(
        &self,
        _ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Observed, Failure> {
        Ok(as_reported(request, None))
    }

    async fn look_up(
        &self,
        _ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        Ok(None)
    }

    async fn import(&self, ctx: &CallContext, request: ImportRequest<'_>) -> Result<Made, Failure> {
        made_elsewhere(self, ctx, request).await
    }
}

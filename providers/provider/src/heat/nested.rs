//! `Anneal::Nested`: a nested template or a group, where something refers to it. It has what is asked of it as attributes, and waits for
//! all that it stands for.

use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{as_reported, id_of, without_outside};
use crate::call::CallContext;
use crate::compare::{Comparison, Recorded};
use crate::failure::Failure;
use crate::provider::Provider;
use crate::read_values::{from_private, optional_seconds, optional_text, to_private};
use crate::request::{
    Applied, ApplyRequest, Heard, LookUpRequest, Made, Observed, Plan, PlanRequest, Prior,
    ReadRequest, Values,
};
use crate::schema::{Kind, OnChange, PropertySchema, TypeSchema};
use crate::wait::wait_seconds;

/// The type.
pub(crate) const NESTED: &str = "Anneal::Nested";

/// The provider of `Anneal::Nested`.
pub struct NestedProvider {
    schemas: Vec<TypeSchema>,
}

impl Default for NestedProvider {
    fn default() -> Self {
        let mut schema = TypeSchema::new(
            NESTED,
            "Stands for a nested template or a group that others refer to. No template declares it.",
        );
        schema.properties = vec![
            PropertySchema::new("attributes", &[Kind::Map], "Its attributes."),
            PropertySchema::new("reference_id", &[Kind::String], "What get_resource gives."),
            PropertySchema::new("known", &[Kind::Any], "Values that say what it stands for."),
            PropertySchema::new("used", &[Kind::Any], "Those that this was worked out with."),
            PropertySchema::new("refused", &[Kind::String], "Why they can't be used."),
            PropertySchema::new(
                "pause",
                &[Kind::Number],
                "It is there after so many seconds.",
            ),
            PropertySchema::new("round", &[Kind::String], "The pause is made once in each."),
        ];
        schema.any_attribute = true;
        without_outside(&mut schema);
        Self {
            schemas: vec![schema],
        }
    }
}

/// What is kept with it.
#[derive(Serialize, Deserialize)]
struct Kept {
    made_of: Recorded,
    reference_id: Option<String>,
    /// What `get_resource` gives if nothing is said of that. None: its physical id, as in the first releases; who uses that shall not be
    /// changed for it.
    #[serde(default)]
    nested_id: Option<String>,
}

impl Kept {
    fn get_resource(&self) -> Option<String> {
        self.reference_id.clone().or(self.nested_id.clone())
    }
}

fn attributes(properties: &Values) -> Values {
    match properties.get("attributes") {
        Some(Value::Object(attributes)) => attributes.clone(),
        _ => Values::new(),
    }
}

fn made(ctx: &CallContext, prior: Option<Prior<'_>>, properties: &Values) -> Result<Made, Failure> {
    let kept = Kept {
        made_of: Recorded::of(properties),
        reference_id: optional_text(properties, "reference_id")?,
        nested_id: match prior {
            None => ctx.nested_id.clone(),
            Some(prior) => from_private::<Kept>(prior.private).and_then(|it| it.nested_id),
        },
    };
    Ok(Made {
        physical_id: id_of(ctx, prior),
        attributes: attributes(properties),
        private: to_private(&kept),
        reference_id: kept.get_resource(),
        ..Made::default()
    })
}

/// How long it is still to wait with what was made, if it is a pause. The cluster's clock tells when that is over, and nobody works meanwhile.
fn pause(
    properties: &Values,
    prior: Option<Prior<'_>>,
    heard: Option<Heard<'_>>,
) -> Result<Option<Duration>, Failure> {
    let pause = optional_seconds(properties, "pause")?.filter(|pause| !pause.is_zero());
    let was = prior.and_then(|prior| from_private::<Kept>(prior.private));
    let is_the_same = was.is_some_and(|was| was.made_of == Recorded::of(properties));
    let is_over = is_the_same && heard.is_some_and(|heard| heard.time_is_over);
    Ok(pause.filter(|_| !is_over))
}

#[async_trait]
impl Provider for NestedProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let mut plan = match request.prior {
            None => Plan::create(),
            Some(prior) => {
                let mut compared = Comparison::new(&request);
                if let Some(was) = from_private::<Kept>(prior.private) {
                    compared.recorded(&was.made_of, &self.schemas[0], request.properties, |_| {
                        OnChange::InPlace
                    });
                }
                compared.into_plan()
            }
        };
        if request.unknown.is_empty() {
            plan.attributes = attributes(request.properties);
        }
        Ok(plan)
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        if let ApplyRequest::Create { properties, .. } | ApplyRequest::Update { properties, .. } =
            &request
            && let Some(known) = properties.get("known")
            && properties.get("used") != Some(known)
        {
            if let Some(why) = optional_text(properties, "refused")? {
                return Err(Failure::refused(why));
            }
            // The revision that is worked out with them cuts this off.
            wait_seconds(ctx, -1.0).await?;
        }
        let (prior, properties, heard) = match request {
            ApplyRequest::Delete { .. } => return Ok(Applied::Deleted),
            ApplyRequest::Create { properties, .. } => (None, properties, None),
            ApplyRequest::Update {
                prior,
                properties,
                heard,
                ..
            } => (Some(prior), properties, heard),
        };
        let made = made(ctx, prior, properties)?;
        Ok(match pause(properties, prior, heard)? {
            Some(pause) => Applied::Waits {
                made,
                longest: Some(pause),
            },
            None => Applied::Done(made),
        })
    }

    async fn read(
        &self,
        _ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Observed, Failure> {
        let kept = from_private::<Kept>(request.prior.private);
        Ok(as_reported(
            request,
            kept.and_then(|kept| kept.get_resource()),
        ))
    }

    async fn look_up(
        &self,
        _ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        Ok(None)
    }
}

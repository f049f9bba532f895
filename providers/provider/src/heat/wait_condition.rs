//! `OS::Heat::WaitCondition` and its older kin: there once its handle was signalled as often as it says.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{as_reported, id_elsewhere, id_of, single, without_outside};
use crate::call::CallContext;
use crate::compare::{Comparison, Recorded};
use crate::failure::Failure;
use crate::provider::Provider;
use crate::read_values::{from_private, number, optional_seconds, to_private};
use crate::request::{
    Applied, ApplyRequest, Heard, ImportRequest, LookUpRequest, Made, Observed, Plan, PlanRequest,
    ReadRequest, Signal,
};
use crate::schema::{AttributeSchema, Constraint, Kind, OnChange, PropertySchema, TypeSchema};

// FROZEN: these prefixes are a storage format. The state machine decodes them into the codes
// `wait_condition_failed` and `wait_condition_timed_out`.
const FAILED_PREFIX: &str = "Signalled as failed: ";
const TIMED_OUT_PREFIX: &str = "Timed out: ";

/// Heat's bound of `timeout`, in seconds.
const TIMEOUT_MAX: f64 = 43_200.0;
const SUCCESS: &str = "SUCCESS";

/// How a type calls its properties and its attribute.
struct Words {
    type_name: &'static str,
    handle: &'static str,
    timeout: &'static str,
    count: &'static str,
    data: &'static str,
}

const HEAT: Words = Words {
    type_name: "OS::Heat::WaitCondition",
    handle: "handle",
    timeout: "timeout",
    count: "count",
    data: "data",
};
const AWS: Words = Words {
    type_name: "AWS::CloudFormation::WaitCondition",
    handle: "Handle",
    timeout: "Timeout",
    count: "Count",
    data: "Data",
};

/// The provider of wait conditions.
pub struct WaitConditionProvider {
    schemas: Vec<TypeSchema>,
}

impl Default for WaitConditionProvider {
    fn default() -> Self {
        Self {
            schemas: vec![schema(&HEAT), schema(&AWS)],
        }
    }
}

fn schema(words: &Words) -> TypeSchema {
    let mut schema = TypeSchema::new(
        words.type_name,
        "There once its handle was signalled so often; what depends on it waits.",
    );
    schema.properties = vec![
        PropertySchema::new(
            words.handle,
            &[Kind::String],
            "The handle that is signalled: `get_resource` of it.",
        )
        .required()
        .on_change(OnChange::Replace),
        PropertySchema::new(
            words.timeout,
            &[Kind::Number],
            "After so many seconds it has failed.",
        )
        .required()
        .constraint(Constraint::Range {
            min: Some(1.0),
            max: Some(TIMEOUT_MAX),
        })
        .on_change(OnChange::Replace),
        PropertySchema::new(
            words.count,
            &[Kind::Integer],
            "How many signals it waits for.",
        )
        .default(1)
        .at_least(1.0),
    ];
    let data = "What the signals said, by their ids: JSON text.";
    schema.attributes = vec![AttributeSchema::new(words.data, Kind::String, data)];
    schema.known_elsewhere = true;
    without_outside(&mut schema);
    schema
}

#[derive(Serialize, Deserialize)]
struct Kept {
    made_of: Recorded,
    /// Failures with smaller numbers belong to an earlier attempt.
    since: u64,
}

/// One signal as a condition understands it.
struct Said {
    status: String,
    reason: String,
    data: Value,
}

impl Said {
    /// What is missing is as Heat takes it. The older types begin their keys with capitals.
    fn of(signal: &Signal) -> Self {
        let said = |name: &str, older: &str| {
            let value = signal.said.get(name).or_else(|| signal.said.get(older));
            value.filter(|value| !value.is_null()).cloned()
        };
        let text = |value: Option<Value>| match value {
            Some(Value::String(text)) => Some(text),
            other => other.map(|other| other.to_string()),
        };
        Self {
            status: text(said("status", "Status")).unwrap_or_else(|| SUCCESS.to_owned()),
            reason: text(said("reason", "Reason"))
                .unwrap_or_else(|| format!("Signal {} received", signal.id)),
            data: said("data", "Data").unwrap_or_default(),
        }
    }
}

/// What has come of a wait.
enum Come {
    Enough(Value),
    NotYet,
}

fn judge(heard: Heard<'_>, count: usize, since: u64) -> Result<Come, Failure> {
    let said = heard
        .signals
        .iter()
        .map(|signal| (signal, Said::of(signal)));
    let (good, bad): (Vec<_>, Vec<_>) = said.partition(|(_, said)| said.status == SUCCESS);
    let reasons = |all: &[(&Signal, Said)]| {
        let reasons: Vec<&str> = all.iter().map(|(_, said)| said.reason.as_str()).collect();
        reasons.join("; ")
    };
    let bad: Vec<_> = bad
        .into_iter()
        .filter(|(signal, _)| signal.number > since)
        .collect();
    if !bad.is_empty() {
        let message = format!("{FAILED_PREFIX}{}", reasons(&bad));
        return Err(Failure::refused(message));
    }
    if good.len() >= count {
        let data: BTreeMap<&str, &Value> = good
            .iter()
            .map(|(signal, said)| (signal.id.as_str(), &said.data))
            .collect();
        let data = serde_json::to_string(&data).expect("its keys are texts");
        return Ok(Come::Enough(data.into()));
    }
    if !heard.time_is_over {
        return Ok(Come::NotYet);
    }
    let received = format!("{TIMED_OUT_PREFIX}{} of {count} received", good.len());
    Err(Failure::refused(match good.is_empty() {
        true => received,
        false => format!("{received} - {}", reasons(&good)),
    }))
}

impl WaitConditionProvider {
    fn of(&self, type_name: &str) -> (&'static Words, &TypeSchema) {
        match type_name == AWS.type_name {
            true => (&AWS, &self.schemas[1]),
            false => (&HEAT, &self.schemas[0]),
        }
    }
}

#[async_trait]
impl Provider for WaitConditionProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let Some(prior) = request.prior else {
            return Ok(Plan::create());
        };
        let (_, schema) = self.of(request.type_name);
        let mut compared = Comparison::new(&request);
        if let Some(kept) = from_private::<Kept>(prior.private) {
            compared.recorded(&kept.made_of, schema, request.properties, |name| {
                schema.change_of(name)
            });
        }
        Ok(compared.into_plan())
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let (words, schema) = self.of(request.type_name());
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
        let before = prior.and_then(|prior| from_private::<Kept>(prior.private));
        if let Some(before) = &before {
            let because = before.made_of.replaced(schema, properties);
            if !because.is_empty() {
                return Ok(Applied::NeedsReplace { because });
            }
        }
        if let (Some(before), None) = (&before, heard)
            && before.made_of.changed(schema, properties).is_empty()
            && let Some(data) = prior.and_then(|prior| prior.attributes?.get(words.data))
            && !data.is_null()
        {
            // It has had its signals.
            return Ok(Applied::Done(Made {
                physical_id: id_of(ctx, prior),
                attributes: single(words.data, data.clone()),
                private: to_private(before),
                ..Made::default()
            }));
        }
        let since = match (&before, heard) {
            (Some(before), Some(_)) => before.since,
            // It waits once more: who failed before has had his say.
            (Some(_), None) => ctx.fencing_token,
            (None, _) => 0,
        };
        let kept = Kept {
            made_of: Recorded::of(properties),
            since,
        };
        let made = |data: Value| Made {
            physical_id: id_of(ctx, prior),
            attributes: single(words.data, data),
            private: to_private(&kept),
            ..Made::default()
        };
        let count = number(properties, words.count, 1.0)? as usize;
        let come = match heard {
            Some(heard) => judge(heard, count, since)?,
            None => Come::NotYet,
        };
        Ok(match come {
            Come::Enough(data) => Applied::Done(made(data)),
            Come::NotYet => Applied::Waits {
                made: made(Value::Null),
                longest: optional_seconds(properties, words.timeout)?
                    .or(Some(Duration::from_secs(1))),
            },
        })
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

    /// Elsewhere it has had its signals. What they said is not known.
    async fn import(&self, ctx: &CallContext, request: ImportRequest<'_>) -> Result<Made, Failure> {
        let (words, _) = self.of(request.type_name);
        let kept = Kept {
            made_of: Recorded::of(request.properties),
            since: ctx.fencing_token,
        };
        Ok(Made {
            physical_id: id_elsewhere(ctx, &request),
            attributes: single(words.data, "{}".into()),
            private: to_private(&kept),
            ..Made::default()
        })
    }
}

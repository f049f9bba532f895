//! `OS::Heat::WaitCondition` and its CloudFormation equivalent: complete once the handle has
//! received `count` signals.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::internal::InternalProvider;
use super::{id_of, imported_id, mark_internal, single_attribute};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::{Comparison, PropertyDigests};
use anneal_provider_core::failure::Failure;
use anneal_provider_core::read_values::{from_private, number, optional_seconds, to_private};
use anneal_provider_core::request::{
    Applied, ApplyRequest, ImportRequest, ObjectState, PlanRequest, PlanResponse, ReceivedSignals,
    Signal, Values,
};
use anneal_provider_core::schema::{
    AttributeSchema, Constraint, Kind, OnChange, PropertySchema, TypeSchema,
};

// These prefixes are part of the stored format. Stored failure messages start with them, and the
// state machine matches them to derive the codes `wait_condition_failed` and
// `wait_condition_timed_out`.
const FAILED_PREFIX: &str = "Signalled as failed: ";
const TIMED_OUT_PREFIX: &str = "Timed out: ";

/// Heat's upper bound for `timeout`, in seconds.
const TIMEOUT_MAX: f64 = 43_200.0;
const SUCCESS: &str = "SUCCESS";

/// The property and attribute names of a wait condition type. The Heat and AWS types differ in
/// capitalization.
struct FieldNames {
    type_name: &'static str,
    handle: &'static str,
    timeout: &'static str,
    count: &'static str,
    data: &'static str,
}

const HEAT: FieldNames = FieldNames {
    type_name: "OS::Heat::WaitCondition",
    handle: "handle",
    timeout: "timeout",
    count: "count",
    data: "data",
};
const AWS: FieldNames = FieldNames {
    type_name: "AWS::CloudFormation::WaitCondition",
    handle: "Handle",
    timeout: "Timeout",
    count: "Count",
    data: "Data",
};

/// The provider of `OS::Heat::WaitCondition` and `AWS::CloudFormation::WaitCondition`.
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

fn schema(names: &FieldNames) -> TypeSchema {
    let mut schema = TypeSchema::new(
        names.type_name,
        "Blocks dependent resources until the handle has received the required number of signals.",
    );
    schema.properties = vec![
        PropertySchema::new(
            names.handle,
            &[Kind::String],
            "The wait condition handle, referenced with `get_resource`.",
        )
        .required()
        .on_change(OnChange::Replace),
        PropertySchema::new(
            names.timeout,
            &[Kind::Number],
            "The number of seconds to wait before failing.",
        )
        .required()
        .constraint(Constraint::Range {
            min: Some(1.0),
            max: Some(TIMEOUT_MAX),
        })
        .on_change(OnChange::Replace),
        PropertySchema::new(
            names.count,
            &[Kind::Integer],
            "The number of success signals to wait for.",
        )
        .default(1)
        .at_least(1.0),
    ];
    let data = "A JSON string that maps the id of each received signal to its data.";
    schema.attributes = vec![AttributeSchema::new(names.data, Kind::String, data)];
    schema.known_elsewhere = true;
    mark_internal(&mut schema);
    schema
}

#[derive(Serialize, Deserialize)]
struct WaitConditionState {
    made_of: PropertyDigests,
    /// The fencing token of the call that last restarted the wait, or 0 if none has. Signals that
    /// arrive after the restart have a `number` above this value. Failures reported by older
    /// signals are ignored.
    since: u64,
}

/// The parsed payload of a wait condition signal.
struct WaitSignal {
    status: String,
    reason: String,
    data: Value,
}

impl WaitSignal {
    /// Parses a signal, using Heat's defaults for missing fields. Also accepts the capitalized keys
    /// of the CloudFormation types.
    fn parse(signal: &Signal) -> Self {
        let field = |name: &str, legacy_name: &str| {
            let value = signal
                .said
                .get(name)
                .or_else(|| signal.said.get(legacy_name));
            value.filter(|value| !value.is_null()).cloned()
        };
        let text = |value: Option<Value>| match value {
            Some(Value::String(text)) => Some(text),
            other => other.map(|other| other.to_string()),
        };
        Self {
            status: text(field("status", "Status")).unwrap_or_else(|| SUCCESS.to_owned()),
            reason: text(field("reason", "Reason"))
                .unwrap_or_else(|| format!("Signal {} received", signal.id)),
            data: field("data", "Data").unwrap_or_default(),
        }
    }
}

/// Whether a wait condition has received enough signals.
enum WaitProgress {
    Complete(Value),
    Pending,
}

fn evaluate_signals(
    inbox: ReceivedSignals<'_>,
    count: usize,
    since: u64,
) -> Result<WaitProgress, Failure> {
    let parsed = inbox
        .signals
        .iter()
        .map(|signal| (signal, WaitSignal::parse(signal)));
    let (successes, failures): (Vec<_>, Vec<_>) =
        parsed.partition(|(_, parsed)| parsed.status == SUCCESS);
    let reasons = |all: &[(&Signal, WaitSignal)]| {
        let reasons: Vec<&str> = all
            .iter()
            .map(|(_, parsed)| parsed.reason.as_str())
            .collect();
        reasons.join("; ")
    };
    let failures: Vec<_> = failures
        .into_iter()
        .filter(|(signal, _)| signal.number > since)
        .collect();
    if !failures.is_empty() {
        let message = format!("{FAILED_PREFIX}{}", reasons(&failures));
        return Err(Failure::refused(message));
    }
    if successes.len() >= count {
        let data: BTreeMap<&str, &Value> = successes
            .iter()
            .map(|(signal, parsed)| (signal.id.as_str(), &parsed.data))
            .collect();
        let data = serde_json::to_string(&data).expect("a map with string keys serializes to JSON");
        return Ok(WaitProgress::Complete(data.into()));
    }
    if !inbox.time_is_over {
        return Ok(WaitProgress::Pending);
    }
    let received = format!("{TIMED_OUT_PREFIX}{} of {count} received", successes.len());
    Err(Failure::refused(if successes.is_empty() {
        received
    } else {
        format!("{received} - {}", reasons(&successes))
    }))
}

impl WaitConditionProvider {
    fn type_info(&self, type_name: &str) -> (&'static FieldNames, &TypeSchema) {
        if type_name == AWS.type_name {
            (&AWS, &self.schemas[1])
        } else {
            (&HEAT, &self.schemas[0])
        }
    }
}

#[async_trait]
impl InternalProvider for WaitConditionProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let Some(prior) = request.prior else {
            return Ok(PlanResponse::create());
        };
        let (_, schema) = self.type_info(request.type_name);
        let mut comparison = Comparison::new(&request);
        if let Some(state) = from_private::<WaitConditionState>(prior.private) {
            comparison.recorded(&state.made_of, schema, request.properties, |name| {
                schema.effect_of_change(name)
            });
        }
        Ok(comparison.into_plan())
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let (names, schema) = self.type_info(request.type_name());
        let (prior, properties, inbox) = match request {
            ApplyRequest::Delete { .. } => return Ok(Applied::Deleted),
            ApplyRequest::Create { properties, .. } => (None, properties, None),
            ApplyRequest::Update {
                prior,
                properties,
                heard: inbox,
                ..
            } => (Some(prior), properties, inbox),
        };
        let previous = prior.and_then(|prior| from_private::<WaitConditionState>(prior.private));
        if let Some(previous) = &previous {
            let because = previous
                .made_of
                .changes_forcing_replacement(schema, properties);
            if !because.is_empty() {
                return Ok(Applied::NeedsReplace { because });
            }
        }
        if let (Some(previous), None) = (&previous, inbox)
            && previous.made_of.changed(schema, properties).is_empty()
            && let Some(data) = prior.and_then(|prior| prior.attributes?.get(names.data))
            && !data.is_null()
        {
            // The wait condition has already completed and its properties are unchanged, so return
            // the stored data without waiting again.
            return Ok(Applied::Done(ObjectState {
                physical_id: id_of(ctx, prior),
                attributes: single_attribute(names.data, data.clone()),
                private: to_private(previous),
                ..ObjectState::default()
            }));
        }
        let since = match (&previous, inbox) {
            (Some(previous), Some(_)) => previous.since,
            // The wait is being restarted. Ignore the failure signals received so far, which belong
            // to the previous attempt.
            (Some(_), None) => ctx.fencing_token,
            (None, _) => 0,
        };
        let state = WaitConditionState {
            made_of: PropertyDigests::of(properties),
            since,
        };
        let object = |data: Value| ObjectState {
            physical_id: id_of(ctx, prior),
            attributes: single_attribute(names.data, data),
            private: to_private(&state),
            ..ObjectState::default()
        };
        let count = number(properties, names.count, 1.0)? as usize;
        let progress = match inbox {
            Some(inbox) => evaluate_signals(inbox, count, since)?,
            None => WaitProgress::Pending,
        };
        Ok(match progress {
            WaitProgress::Complete(data) => Applied::Done(object(data)),
            WaitProgress::Pending => Applied::Waits {
                made: object(Value::Null),
                longest: optional_seconds(properties, names.timeout)?
                    .or(Some(Duration::from_secs(1))),
            },
        })
    }

    /// Imports the wait condition as already completed. The `data` attribute comes from the stack
    /// export, and is `{}` if the export has none.
    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let (names, _) = self.type_info(request.type_name);
        let state = WaitConditionState {
            made_of: PropertyDigests::of(request.properties),
            since: ctx.fencing_token,
        };
        let exported = from_private::<Values>(request.private).unwrap_or_default();
        let data = exported.get("data").and_then(Value::as_str).unwrap_or("{}");
        Ok(ObjectState {
            physical_id: imported_id(ctx, &request),
            attributes: single_attribute(names.data, data.into()),
            private: to_private(&state),
            ..ObjectState::default()
        })
    }
}

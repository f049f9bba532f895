//! `Anneal::Wait`: sleeps, or waits for a named signal, without occupying an engine.
//!
//! Signals come from the stack's inbox, as `{"signal": NAME, "payload": VALUE}`. The inbox keeps
//! every signal, so a wait stores a cursor: the number of the last signal that was consumed.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anneal_provider_core::flow_wait::{DEADLINE_FIELD, TYPE};
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::internal::{InternalProvider, plan_by_digests};
use super::{id_of, mark_internal};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::PropertyDigests;
use anneal_provider_core::failure::{Failure, FailureClass};
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::read_values::{
    boolean, from_private, number, optional_seconds, optional_text, to_private,
};
use anneal_provider_core::request::{
    Applied, ApplyRequest, Diagnostic, ObjectState, PlanRequest, PlanResponse, ReceivedSignals,
    Values,
};
use anneal_provider_core::schema::{AttributeSchema, Kind, OnChange, PropertySchema, TypeSchema};

pub(super) struct WaitProvider {
    schema: TypeSchema,
}

impl Default for WaitProvider {
    fn default() -> Self {
        let mut schema = TypeSchema::new(
            TYPE,
            "Delays dependent resources until a deadline, or until the stack receives a named signal.",
        );
        let property = |name, kind, text| PropertySchema::new(name, &[kind], text);
        let number = |name, text| property(name, Kind::Number, text).at_least(0.0);
        schema.properties = vec![
            property(
                "signal",
                Kind::String,
                "The name of the signal to wait for. If omitted, the resource waits only for the \
                 time set by `seconds` or `until`.",
            ),
            number(
                "seconds",
                "The number of seconds to wait. If `signal` is set, this is the timeout.",
            ),
            number("until", "The deadline, in seconds since the Unix epoch."),
            property(
                "optional",
                Kind::Boolean,
                "Whether to continue if the signal times out.",
            )
            .default(false),
            property(
                "default",
                Kind::Any,
                "The value of the `result` attribute if `optional` is true and no signal arrives \
                 in time.",
            ),
            property(
                "after",
                Kind::Any,
                "A reference to another resource's attribute. Waiting starts once that attribute \
                 has a value. Changing the value restarts the wait.",
            ),
            number(
                "cursor",
                "The `cursor` attribute of an earlier wait resource. Signals that the earlier \
                 resource consumed are skipped.",
            ),
        ];
        schema.attributes = vec![
            AttributeSchema::new(
                "result",
                Kind::Any,
                "The payload of the received signal. After a timeout with `optional` set, this is \
                 the value of `default`. Without `signal`, this is the value of `after`.",
            ),
            AttributeSchema::new(
                "cursor",
                Kind::Integer,
                "Identifies the last signal that this resource consumed. Pass it as the `cursor` \
                 of a later wait resource to receive only newer signals.",
            ),
        ];
        schema.stateful = false;
        mark_internal(&mut schema);
        Self { schema }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    Waiting,
    Complete,
    TimedOut,
}

/// The engine reads some of these fields: see [`anneal_provider_core::flow_wait`].
#[derive(Serialize, Deserialize)]
struct WaitState {
    digests: PropertyDigests,
    phase: Phase,
    signal: Option<String>,
    deadline_ms: Option<u64>,
    cursor: u64,
}

impl WaitState {
    /// Creates the state of a wait that starts at the Unix time `now`. Signals are numbered in
    /// order, and the wait ignores those with a number up to `consumed`.
    fn start(properties: &Values, consumed: u64, now: Duration) -> Result<Self, Failure> {
        let relative = optional_seconds(properties, "seconds")?;
        let relative = relative.map(|duration| now.saturating_add(duration));
        let deadline = relative
            .into_iter()
            .chain(optional_seconds(properties, "until")?)
            .min();
        Ok(Self {
            digests: PropertyDigests::of(properties),
            phase: Phase::Waiting,
            signal: optional_text(properties, "signal")?,
            deadline_ms: deadline.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
            cursor: consumed.max(number(properties, "cursor", 0.0)? as u64),
        })
    }

    /// Checks the received signals, and ends the wait if the awaited signal has arrived or the
    /// deadline has passed. If both have, the earlier event in the Raft log wins. Returns the
    /// wait's result, or null if the wait is not complete.
    fn advance(
        &mut self,
        properties: &Values,
        received: ReceivedSignals<'_>,
    ) -> Result<Value, Failure> {
        let mut is_due = received.time_is_over;
        for signal in received.signals {
            let body = &signal.said;
            if self
                .deadline_ms
                .is_some_and(|ms| body[DEADLINE_FIELD] == ms)
            {
                is_due = true;
                break;
            }
            let is_awaited = self
                .signal
                .as_deref()
                .is_some_and(|name| body["signal"] == name);
            if is_awaited && signal.number > self.cursor {
                (self.phase, self.cursor) = (Phase::Complete, signal.number);
                return Ok(body["payload"].clone());
            }
        }
        let (phase, result) = match &self.signal {
            _ if !is_due => (Phase::Waiting, None),
            None => (Phase::Complete, properties.get("after")),
            Some(_) if boolean(properties, "optional", false)? => {
                (Phase::Complete, properties.get("default"))
            }
            Some(_) => (Phase::TimedOut, None),
        };
        self.phase = phase;
        Ok(result.cloned().unwrap_or_default())
    }

    fn into_response(
        self,
        physical_id: String,
        result: Value,
        now: Duration,
    ) -> Result<Applied, Failure> {
        let attributes = [
            ("result".into(), result),
            ("cursor".into(), self.cursor.into()),
        ];
        let object = ObjectState {
            physical_id,
            attributes: attributes.into_iter().collect(),
            private: to_private(&self),
            ..ObjectState::default()
        };
        let deadline = self.deadline_ms.map(Duration::from_millis);
        match self.phase {
            Phase::Complete => Ok(Applied::Done(object)),
            Phase::Waiting => Ok(Applied::Waits {
                made: object,
                longest: deadline.map(|deadline| deadline.saturating_sub(now)),
            }),
            // A `left_behind` failure carries state for the engine to store, in this case the
            // `TimedOut` phase. Without that state, an automatic retry would resume waiting, and a
            // late signal could still complete the wait.
            Phase::TimedOut => {
                let name = self.signal.unwrap_or_default();
                let message = format!("timed out waiting for signal {name:?}");
                Err(Failure::left_behind(
                    FailureClass::Permanent,
                    object,
                    message,
                ))
            }
        }
    }
}

#[async_trait]
impl InternalProvider for WaitProvider {
    fn schemas(&self) -> &[TypeSchema] {
        std::slice::from_ref(&self.schema)
    }

    fn validate(&self, _: &str, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        let mut diagnostics = self.schema.check(properties, unknown);
        let ends = ["signal", "seconds", "until"];
        if !ends.iter().any(|name| properties.contains_key(*name)) {
            diagnostics.push(Diagnostic {
                path: PropertyPath::property("seconds"),
                message: "the wait would never end: set `seconds`, `until` or `signal`".to_owned(),
            });
        }
        diagnostics
    }

    fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let digests = |state: WaitState| state.digests;
        Ok(plan_by_digests(
            &request,
            &self.schema,
            OnChange::InPlace,
            digests,
        ))
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let (prior, properties, mut received) = match request {
            ApplyRequest::Delete { .. } => return Ok(Applied::Deleted),
            ApplyRequest::Create { properties, .. } => (None, properties, None),
            ApplyRequest::Update {
                prior,
                properties,
                heard,
                ..
            } => (Some(prior), properties, heard),
        };
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let id = id_of(ctx, prior);
        let Some(mut state) = prior.and_then(|prior| from_private::<WaitState>(prior.private))
        else {
            return WaitState::start(properties, 0, now)?.into_response(id, Value::Null, now);
        };
        let changed = state.digests.changed(&self.schema, properties);
        let has_changed = |name| changed.contains(&PropertyPath::property(name));
        let restarts = match state.phase {
            _ if has_changed("signal") || has_changed("after") => true,
            Phase::Complete => false,
            Phase::Waiting => ["seconds", "until", "cursor"].into_iter().any(has_changed),
            // Restart a timed-out wait if a property changed or the operator requested a retry. An
            // automatic retry passes in the signals received so far, so `None` identifies the
            // operator's retry.
            Phase::TimedOut => received.is_none() || !changed.is_empty(),
        };
        if restarts {
            let consumed = if has_changed("signal") {
                0
            } else {
                state.cursor
            };
            state = WaitState::start(properties, consumed, now)?;
            received = received.map(|received| ReceivedSignals {
                time_is_over: false,
                ..received
            });
        }
        state.digests = PropertyDigests::of(properties);
        let result = match state.phase {
            Phase::Waiting => state.advance(properties, received.unwrap_or_default())?,
            Phase::Complete | Phase::TimedOut => {
                let stored = prior.and_then(|prior| prior.attributes?.get("result"));
                stored.cloned().unwrap_or_default()
            }
        };
        state.into_response(id, result, now)
    }
}

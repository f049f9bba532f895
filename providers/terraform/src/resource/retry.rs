//! Refreshes and plans an object whose last update failed or lost its engine.
//!
//! `plan/unconfirmed.rs` explains why such an object can have two states.

use anneal_provider::{Failure, Values};

use super::guard::UPDATE_FAILED;
use super::{Planned, Resource, There};
use crate::kept::Kept;
use crate::plan::{FailedUpdate, prior_for_retry, still_unconfirmed};
use crate::said::complaint;
use crate::value::Value;
use crate::wire::ApplyResourceChangeResponse;

impl There {
    /// The state and the unconfirmed state, if there are two.
    pub(super) fn both_states(&self) -> Option<[&Value; 2]> {
        Some([&self.state, self.unconfirmed.as_ref()?])
    }
}

impl Resource<'_> {
    /// Refreshes an object. `None`: the object is gone.
    pub(crate) async fn look(&self, known: &There) -> Result<Option<There>, Failure> {
        let found = self.read(known, &known.state).await?;
        let Some(before) = known.both_states() else {
            return Ok(found);
        };
        Ok(match (found, self.read(known, before[1]).await?) {
            (Some(found), Some(other)) => Some(There {
                unconfirmed: still_unconfirmed(before, [&found.state, &other.state]),
                ..found
            }),
            // The update changed an attribute that the provider finds the object by.
            (found, other) => found.or(other),
        })
    }

    /// Plans the change from `there` to `config`, including any values that are unconfirmed.
    pub(crate) async fn plan(
        &self,
        there: Option<&There>,
        config: Value,
    ) -> Result<Planned, Failure> {
        let Some(there) = there else {
            return self.plan_from(&Value::Null, &[], config).await;
        };
        let planned = self.plan_from(&there.state, &there.private, config).await?;
        let Some(unconfirmed) = &there.unconfirmed else {
            return Ok(planned);
        };
        let prior = prior_for_retry(&self.of, &there.state, unconfirmed, &planned.state);
        if prior.is_same(&there.state) || !planned.because.is_empty() {
            return Ok(planned);
        }
        let config = planned.config.clone();
        let retry = self.plan_from(&prior, &there.private, config).await?;
        // An unconfirmed value justifies an update, but never a replacement.
        Ok(if retry.because.is_empty() {
            retry
        } else {
            planned
        })
    }

    /// The stored object, advanced by the response to an update whose engine died. That response may
    /// hold the only copy of a new id or a generated secret.
    pub(crate) async fn after_lost_update(
        &self,
        kept: &Kept,
        key: &str,
        wanted: Option<&Values>,
        response: &ApplyResourceChangeResponse,
    ) -> Result<There, Failure> {
        let before = self.there(kept).await?;
        let state = self.read_wire(response.new_state.as_ref()).ok();
        // If the provider has changed since, the response may follow either schema version.
        let is_same_schema = kept.schema_version == self.schema.version;
        let Some(returned) = state.filter(|it| is_same_schema && !it.is_null()) else {
            return Ok(before);
        };
        let has_failed = complaint(&response.diagnostics).is_some() || !returned.is_wholly_known();
        let config = wanted.and_then(|wanted| self.config(wanted, &[]).ok());
        let config = config.filter(|_| has_failed);
        let (state, unconfirmed) = match has_failed {
            false => (returned, None),
            true => {
                let update = FailedUpdate {
                    prior: &before.state,
                    planned: None,
                    returned: &returned,
                    earlier: before.both_states(),
                };
                update.split(&self.schema.block)
            }
        };
        Ok(There {
            state,
            unconfirmed,
            guard: config.map(|config| self.replace_guard(&config, UPDATE_FAILED)),
            private: response.private.clone(),
            is_half_made: before.is_half_made,
            key: key.to_owned(),
        })
    }
}

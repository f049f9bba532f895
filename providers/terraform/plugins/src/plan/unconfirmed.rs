//! Tracks values that a failed update may or may not have applied.
//!
//! Providers built on the legacy SDK respond to a failed update with the planned values, whether or
//! not those values reached the remote object. A refresh corrects the attributes that the provider
//! can read back, but not a password or the hash of an uploaded file. For such attributes, two
//! states are stored: the regular state assumes that the update had no effect, and the
//! *unconfirmed* state assumes that the update succeeded. The next update is planned to write every
//! attribute in which the two states differ.

use crate::schema::Block;
use crate::value::{Type, Value, ValueExt as _, list_of};

/// The object's prior, planned and returned states for an update that failed.
pub(crate) struct FailedUpdate<'a> {
    /// The prior state that was sent to the provider.
    pub(crate) prior: &'a Value,
    /// The state that the provider planned for the update. `None` if the engine died during the
    /// update, so that the plan is no longer available.
    pub(crate) planned: Option<&'a Value>,
    /// The state that the provider returned along with the error.
    pub(crate) returned: &'a Value,
    /// If the previous update also failed, the two states that it may have left behind: `[not
    /// applied, applied]`.
    pub(crate) earlier: Option<[&'a Value; 2]>,
}

impl FailedUpdate<'_> {
    /// Returns the two states that the object may have after the failed update, as `(not applied,
    /// applied)`.
    ///
    /// The first is stored as the object's state, and the second as its unconfirmed state. The
    /// second is `None` if both are equal.
    pub(crate) fn split(&self, block: &Block) -> (Value, Option<Value>) {
        let mut state = self.returned.entries().clone();
        let mut unconfirmed = state.clone();
        for (name, returned) in self.returned.entries() {
            let prior = self.prior.part(name);
            let (stored, other) = if self.is_claimed(block, name) {
                (prior, returned)
            } else {
                let was_unknown = self.planned.is_some_and(|it| it.part(name).is_unknown());
                let is_lost = returned.is_unknown() || (was_unknown && returned.is_null());
                let stored = if is_lost { prior } else { returned };
                (stored, self.earlier_doubt(name, stored).unwrap_or(stored))
            };
            state.insert(name.clone(), stored.clone());
            unconfirmed.insert(name.clone(), other.clone());
        }
        distinct(Value::object(state), Value::object(unconfirmed))
    }

    /// Returns `true` if the state returned with the error includes a planned change to the
    /// attribute `name`. The update failed, so that change may not have reached the remote object.
    ///
    /// Always `false` for the id and for values that the provider generated during the call, which
    /// can be trusted.
    fn is_claimed(&self, block: &Block, name: &str) -> bool {
        let prior = self.prior.part(name);
        let was_planned = match self.planned.map(|planned| planned.part(name)) {
            Some(planned) => !planned.is_unknown() && !planned.is_same(prior),
            None => !block
                .attributes
                .get(name)
                .is_some_and(|it| it.is_read_only()),
        };
        name != "id" && was_planned && !self.returned.part(name).is_same(prior)
    }

    /// If an earlier failed update left the attribute `name` with two possible values, returns the
    /// value that differs from `stored`. Otherwise, returns `None`.
    fn earlier_doubt(&self, name: &str, stored: &Value) -> Option<&Value> {
        let [one, other] = self.earlier?.map(|state| state.part(name));
        let differing = [one, other].into_iter().find(|it| !it.is_same(stored));
        differing.filter(|_| !one.is_same(other))
    }
}

/// Recomputes the unconfirmed state after a refresh.
///
/// A failed update leaves two candidate states: the stored state assumes that the update had no
/// effect, and the unconfirmed state assumes that it succeeded. `before` and `refreshed` each hold
/// both candidates, in that order.
///
/// An attribute remains uncertain only if the candidates disagree both before and after the
/// refresh. Returns `None` if no attribute remains uncertain.
pub(crate) fn still_unconfirmed(before: [&Value; 2], refreshed: [&Value; 2]) -> Option<Value> {
    let mut unconfirmed = refreshed[0].entries().clone();
    for (name, value) in &mut unconfirmed {
        if !before[0].part(name).is_same(before[1].part(name)) {
            *value = refreshed[1].part(name).clone();
        }
    }
    distinct(refreshed[0].clone(), Value::object(unconfirmed)).1
}

/// Builds the prior state from which to plan the retry of a failed update.
///
/// Suppose that an update from A (`state`) to B (`unconfirmed`) failed, so the actual value may be
/// either. If the user now wants A again (`planned`), the provider would see no change and skip the
/// write. To force the write, the result uses the value from `unconfirmed` wherever `state` equals
/// `planned`.
pub(crate) fn prior_for_retry(
    of: &Type,
    state: &Value,
    unconfirmed: &Value,
    planned: &Value,
) -> Value {
    if state.is_same(planned) {
        return unconfirmed.clone();
    }
    let all = [state, unconfirmed, planned];
    match of {
        Type::Object(types) if all.iter().all(|it| it.as_entries().is_some()) => {
            let attributes = types.iter().map(|(name, of)| {
                let [state, other, planned] = all.map(|it| it.part(name));
                (name.clone(), prior_for_retry(of, state, other, planned))
            });
            Value::object_like(of, attributes)
        }
        Type::List(of)
            if all.iter().all(|it| it.as_slice().is_some())
                && all.iter().all(|it| it.items().len() == state.items().len()) =>
        {
            let items = state
                .items()
                .iter()
                .zip(unconfirmed.items())
                .zip(planned.items());
            let items = items.map(|((it, other), planned)| prior_for_retry(of, it, other, planned));
            list_of(of, items.collect())
        }
        _ => state.clone(),
    }
}

fn distinct(state: Value, unconfirmed: Value) -> (Value, Option<Value>) {
    let unconfirmed = (!unconfirmed.is_same(&state)).then_some(unconfirmed);
    (state, unconfirmed)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;
    use crate::schema::Nesting;
    use crate::schema::examples::{block, nested, text};

    fn value(json: Json) -> Value {
        Value::from_json(&json).expect("a value")
    }

    #[test]
    fn failed_update_keeps_generated_values_and_doubts_planned_ones() {
        let prior = value(json!({"id": "1", "hash": "a", "key": "k1", "token": "t"}));
        let mut planned = prior.entries().clone();
        planned.insert("hash".into(), Value::string("b"));
        planned.extend(["key", "token"].map(|name| (name.into(), Value::dynamic())));
        let update = FailedUpdate {
            prior: &prior,
            planned: Some(&Value::object(planned)),
            returned: &value(json!({"id": "2", "hash": "b", "key": "k2", "token": null})),
            earlier: None,
        };
        let with = |hash| value(json!({"id": "2", "hash": hash, "key": "k2", "token": "t"}));
        assert_eq!(
            update.split(&Block::default()),
            (with("a"), Some(with("b")))
        );
    }

    #[test]
    fn doubt_survives_a_second_failure_that_returns_the_prior_state() {
        let [old, new] = ["a", "b"].map(|hash| value(json!({ "hash": hash })));
        let update = FailedUpdate {
            prior: &old,
            planned: Some(&new),
            returned: &old,
            earlier: Some([&old, &new]),
        };
        let split = update.split(&Block::default());
        assert_eq!(split, (old.clone(), Some(new.clone())));
    }

    #[test]
    fn retry_writes_unconfirmed_values_inside_a_block_that_changes_anyway() {
        let login = block([("password", text()), ("user", text())], []);
        let schema = block([], [("login", nested(Nesting::List, login))]);
        let with = |user, password| value(json!({"login": [{"user": user, "password": password}]}));
        let (state, unconfirmed) = (with("ann", "old"), with("ann", "new"));
        let planned = with("bob", "old");
        let prior = prior_for_retry(&schema.implied_type(), &state, &unconfirmed, &planned);
        assert_eq!(prior.to_json(), unconfirmed.to_json());
    }
}

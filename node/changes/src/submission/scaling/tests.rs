use super::*;

/// A fake history of changes to a group's members. The history has no `Converged` events between
/// the changes.
#[derive(Default)]
struct History {
    changing: bool,
    changes: Vec<MemberChange>,
    updated_ms: u64,
}

impl History {
    fn ended(index: u64, wall_ms: u64, failed: bool) -> Self {
        Self {
            changes: vec![MemberChange {
                index,
                wall_ms,
                failed,
            }],
            ..Self::default()
        }
    }
}

impl Activity for History {
    fn is_changing(&self, _: &str) -> bool {
        self.changing
    }

    fn outdated_before_ms(&self) -> Result<u64, SubmitError> {
        Ok(self.updated_ms)
    }

    fn update_cooldown_end_ms(&self, _: &str, cooldown_ms: u64) -> Result<u64, SubmitError> {
        Ok(self.updated_ms + cooldown_ms)
    }

    fn last_change(
        &self,
        _: &str,
        index: u64,
        _: u64,
    ) -> Result<Option<MemberChange>, SubmitError> {
        Ok(self.changes.iter().rfind(|it| it.index > index).copied())
    }
}

/// Builds a policy that has received `signals`, given as `(log index, time in milliseconds)`.
fn policy(name: &str, properties: &Value, signals: &[(u64, u64)]) -> Policy {
    let signal = |(index, wall_ms): &(u64, u64)| SignalRow {
        index: *index,
        wall_ms: *wall_ms,
        body: bytes::Bytes::new(),
    };
    Policy {
        name: name.into(),
        group: "group".into(),
        properties: properties.as_object().unwrap().clone(),
        signals: signals.iter().map(signal).collect(),
    }
}

/// Returns the parameter values of a stack whose group has `size` members, with a minimum of 1 and
/// a maximum of 5.
fn group(size: u64) -> ParameterValues {
    let value = ParameterValue {
        value: json!({"size": size, "min": 1, "max": 5}),
        hidden: true,
        given: false,
    };
    ParameterValues::from([("$group.group".to_owned(), value)])
}

/// Applies the signals in `policies` and returns the group's new size, or `None` if every signal is
/// ignored.
fn size(policies: &[Policy], values: &ParameterValues, history: &History) -> Option<u64> {
    let accepted = accept(policies, values, history, 2).unwrap()?;
    for values in [&accepted.scaled, &accepted.processed] {
        let again = accept(policies, values, history, 3).unwrap();
        assert!(again.is_none(), "a signal should be processed only once");
    }
    Some(Scale::of(&accepted.scaled, "group").unwrap().size)
}

/// Grows the group from 1 to 2 members, and returns the resulting parameter values. The `up` policy
/// receives its signal at log index 7 and time 0.
fn grown(up: &Value, down: &Value) -> ParameterValues {
    let policies = [policy("up", up, &[(7, 0)]), policy("down", down, &[])];
    let accepted = accept(&policies, &group(1), &History::default(), 2);
    accepted.unwrap().unwrap().scaled
}

#[test]
fn first_signal_that_changes_the_size_wins() {
    let policies = [
        policy(
            "down",
            &json!({"scaling_adjustment": -1}),
            &[(9, 0), (10, 0)],
        ),
        policy("up", &json!({"scaling_adjustment": 2}), &[(7, 0), (8, 0)]),
    ];
    assert_eq!(size(&policies, &group(1), &History::default()), Some(3));
    assert_eq!(size(&policies, &group(5), &History::default()), Some(4));
}

#[test]
fn signal_at_the_bound_starts_no_cooldown() {
    let up = json!({"scaling_adjustment": 1, "cooldown": 60});
    let policies = [policy("up", &up, &[(7, 1000)])];
    let accepted = accept(&policies, &group(5), &History::default(), 2);
    let values = accepted.unwrap().unwrap().scaled;
    assert_eq!(Scale::of(&values, "group").unwrap().scaled_ms, None);
    assert_eq!(LastScaling::of(&values, "group"), None);
}

#[test]
fn signals_during_a_change_are_ignored() {
    let up = [policy("up", &json!({"scaling_adjustment": 1}), &[(7, 0)])];
    let changing = History {
        changing: true,
        ..History::default()
    };
    assert_eq!(size(&up, &group(1), &changing), None);
    assert_eq!(size(&up, &group(1), &History::ended(8, 0, false)), None);
    assert_eq!(size(&up, &group(1), &History::ended(6, 0, false)), Some(2));
}

#[test]
fn signals_from_before_an_update_are_ignored() {
    let updated = History {
        updated_ms: 1000,
        ..History::default()
    };
    let at = |wall_ms| {
        let down = policy("down", &json!({"scaling_adjustment": -1}), &[(7, wall_ms)]);
        size(&[down], &group(3), &updated)
    };
    assert_eq!((at(999), at(1000)), (None, Some(2)));
}

#[test]
fn cooldown_counts_from_the_end_of_a_successful_resize() {
    let up = json!({"scaling_adjustment": 1, "cooldown": 60});
    let values = grown(&up, &json!({}));
    let at = |wall_ms, failed| {
        let policies = [policy("up", &up, &[(21, wall_ms)])];
        size(&policies, &values, &History::ended(20, 100_000, failed))
    };
    assert_eq!(at(159_999, false), None);
    assert_eq!(at(160_000, false), Some(3));
    assert_eq!(at(100_001, true), Some(3));
}

#[test]
fn longer_cooldown_of_the_two_policies_applies_even_if_lowered_later() {
    let cooldown = |seconds: u64| json!({"scaling_adjustment": -1, "cooldown": seconds});
    for (up, down) in [(60, 0), (0, 60)] {
        let up = json!({"scaling_adjustment": 1, "cooldown": up});
        let values = grown(&up, &cooldown(down));
        let at = |wall_ms| {
            let policies = [policy("down", &cooldown(0), &[(21, wall_ms)])];
            size(&policies, &values, &History::ended(20, 0, false))
        };
        assert_eq!((at(59_000), at(60_000)), (None, Some(1)));
    }
}

#[test]
fn cooldown_of_a_resize_without_a_record_still_applies() {
    let mut values = group(2);
    values.get_mut("$group.group").unwrap().value["scaled_ms"] = 1000.into();
    let up = json!({"scaling_adjustment": 1, "cooldown": 60});
    let at = |wall_ms| {
        size(
            &[policy("up", &up, &[(7, wall_ms)])],
            &values,
            &History::default(),
        )
    };
    assert_eq!((at(60_000), at(61_000)), (None, Some(3)));
}

#[test]
fn size_adjustment_matches_heat() {
    let adjusted = |size, kind: &str, adjustment: i64, min_step: Option<u64>| {
        let properties = json!({
            "adjustment_type": kind, "scaling_adjustment": adjustment, "min_adjustment_step": min_step,
        });
        adjusted_size(size, properties.as_object().unwrap())
    };
    assert_eq!(adjusted(3, "change_in_capacity", 2, None), 5);
    assert_eq!(adjusted(3, "change_in_capacity", -5, None), 0);
    assert_eq!(adjusted(3, "exact_capacity", 7, None), 7);
    let percent = "percent_change_in_capacity";
    assert_eq!(adjusted(10, percent, 25, None), 12);
    assert_eq!(adjusted(10, percent, -25, None), 8);
    assert_eq!(
        adjusted(3, percent, 10, None),
        4,
        "a delta below 1 should round up"
    );
    assert_eq!(adjusted(3, percent, -10, None), 2);
    assert_eq!(adjusted(10, percent, 10, Some(3)), 13);
}

#[test]
fn group_cooldown_starts_with_the_latest_update() {
    let mut values = group(2);
    values.get_mut("$group.group").unwrap().value["cooldown"] = 60.into();
    let history = History {
        updated_ms: 1000,
        ..History::default()
    };
    let up = json!({ "scaling_adjustment": 1, "cooldown": 0 });
    let signalled_at = |wall_ms| size(&[policy("up", &up, &[(5, wall_ms)])], &values, &history);
    assert_eq!(signalled_at(60_999), None);
    assert_eq!(signalled_at(61_000), Some(3));
}

//! Describes how a submission changes the options of an existing stack.

use crate::submission::{PreparedChange, template_link};
use anneal_statemachine::command::{DriftPolicy, OnFailure, StackOptions};

/// Returns a text such as `protect: false → true` for each option that changes.
pub(super) fn changed(prepared: &PreparedChange) -> Vec<String> {
    let (Some(base), Some(options)) = (&prepared.base, &prepared.difference.options) else {
        return Vec::new();
    };
    let pairs = values(&base.options).into_iter().zip(values(options));
    let template = |options: &StackOptions| {
        template_link::location(&options.tags).map(|location| ("template", location.to_owned()))
    };
    pairs
        .chain(template(&base.options).zip(template(options)))
        .filter(|(old, new)| old != new)
        .map(|((name, old), (_, new))| format!("{name}: {old} → {new}"))
        .collect()
}

/// Returns the options that a user can set, under the names of their flags.
fn values(options: &StackOptions) -> [(&'static str, String); 9] {
    let seconds = |ms: u64| format!("{}s", ms as f64 / 1000.0);
    let or_none = |value: Option<String>| value.unwrap_or_else(|| "none".to_owned());
    let on_failure = match options.on_failure {
        OnFailure::Continue => "continue",
        OnFailure::Halt => "halt",
        OnFailure::Rollback => "rollback",
    };
    let drift = match options.drift {
        DriftPolicy::Heal if options.recreates_missing => "heal",
        DriftPolicy::Heal => "repair",
        DriftPolicy::Report => "report",
    };
    let when_out_of_date = if options.reviews_when_out_of_date {
        "review"
    } else {
        "report"
    };
    [
        ("on-failure", on_failure.to_owned()),
        ("timeout", or_none(options.timeout_ms.map(seconds))),
        ("drift", drift.to_owned()),
        ("observe-interval", seconds(options.observe_interval_ms)),
        (
            "parallelism",
            or_none(options.parallelism.map(|limit| limit.to_string())),
        ),
        ("protect", options.protect.to_string()),
        (
            "allow-destructive-repair",
            options.allow_destructive_repair.to_string(),
        ),
        ("when-out-of-date", when_out_of_date.to_owned()),
        (
            "tags",
            format!("[{}]", template_link::user_tags(&options.tags).join(", ")),
        ),
    ]
}

//! Scenario syntax for the scope of a physical id.
//!
//! A report may end with any of these arguments:
//!
//! - `in=LOCATION` or `in=LOCATION.ACCOUNT`, where both values are numbers
//! - `shared`
//! - `holder=INSTANCE:LOCATION`, the scope that the engine computed for another instance that holds
//!   the id without a scope

use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{IdScope, ReportedScope};
use anneal_statemachine::id::InstanceId;

fn number(text: &str) -> u64 {
    text.parse().expect("expected a number")
}

fn scope(text: &str) -> IdScope {
    let (location, account) = text.split_once('.').unwrap_or((text, "0"));
    IdScope {
        location: number(location),
        account: number(account),
    }
}

/// Splits the words of a scenario's report line into the words that describe the action's result
/// and the parsed id scope (`in=`, `holder=` and `shared`).
pub(crate) fn split<'a>(words: &[&'a str]) -> (Vec<&'a str>, ReportedScope) {
    let (mut result, mut reported) = (Vec::new(), ReportedScope::default());
    for word in words {
        match word.split_once('=') {
            Some(("in", text)) => reported.scope = scope(text),
            Some(("holder", text)) => {
                let (holder, text) = text.split_once(':').expect("INSTANCE:LOCATION");
                reported.unscoped_holder = Some((InstanceId(number(holder)), scope(text)));
            }
            None if *word == "shared" => reported.shared = true,
            _ => result.push(*word),
        }
    }
    (result, reported)
}

/// Runs `co_owner INSTANCE`, which prints whether another instance uses the same object. If so, an
/// engine must not delete the object.
pub(crate) fn co_owner(machine: &StateMachine, instance: &str) -> Vec<String> {
    vec![match machine.co_owner(InstanceId(number(instance))) {
        Some(other) => format!("instance {other} still uses the object"),
        None => "no other instance uses the object".to_owned(),
    }]
}

//! Scenario commands for workers and drift scans: `worker ID TYPE [for NAMESPACE] [attempts N]
//! [schema S]` declares a type and registers its worker, and `scanned [ERROR]` records a drift scan.

use anneal_statemachine::command::{CommandKind, RegisterEngine, RetryPolicy, ScanResult};
use anneal_statemachine::id::{StackId, Text};
use anneal_statemachine::row::scoped_type;

use super::runner::ScenarioRunner;

pub(crate) fn worker(runner: &mut ScenarioRunner, words: &[&str]) -> Vec<String> {
    let option = |name| words.iter().skip_while(|word| **word != name).nth(1);
    let offer: Text = option("for").map_or(words[1].into(), |namespace| {
        scoped_type(namespace, words[1]).into()
    });
    let policy = option("attempts").map(|attempts| RetryPolicy {
        attempts: attempts.parse().expect("the attempts should be a number"),
        delay_ms: 100,
        max_delay_ms: 150,
    });
    let types = vec![(
        offer.clone(),
        Some(
            option("schema")
                .map_or(String::new(), ToString::to_string)
                .into(),
        ),
    )];
    let mut output = runner.apply(CommandKind::DeclareTypes { types });
    output.extend(runner.apply(CommandKind::RegisterEngine(RegisterEngine {
        member: words[0].parse().expect("the id should be a number"),
        host: "worker".into(),
        address: "".into(),
        capacity: 8,
        offers: vec![offer.clone()],
        labels: Vec::new(),
        previous_incarnation: None,
        retry_policies: Vec::from_iter(policy.map(|policy| (offer, policy))),
    })));
    output
}

pub(crate) fn scanned(runner: &mut ScenarioRunner, stack: StackId, error: &[&str]) -> Vec<String> {
    let scans = vec![ScanResult {
        stack,
        started_ms: runner.now_ms,
        unreadable: u64::from(!error.is_empty()),
        reason: error.join(" ").into(),
    }];
    let mut output = runner.apply(CommandKind::RecordScans { scans });
    let recorded = runner
        .machine
        .stack(stack)
        .map(|stack| stack.row.verification);
    output.extend(recorded.map(|recorded| {
        format!(
            "verified at {} ms, {} unreadable",
            recorded.verified_ms, recorded.unreadable
        )
    }));
    output
}

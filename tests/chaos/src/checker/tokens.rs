//! Detects fencing violations. The cloud must not accept a call for an instance after it has seen a
//! higher fencing token for that instance.

use std::collections::BTreeMap;

use super::{Call, calls};
use anneal_test_harness::cloud::{CallEffect, JournalEvent, Record};

/// Reports calls that the cloud accepted although an earlier call for the same instance had a
/// larger fencing token. Covers all calls that requested fencing, including reads.
pub fn fencing_violations(journal: &[Record]) -> Vec<String> {
    let calls = calls(journal);
    let mut seen: BTreeMap<&str, u64> = BTreeMap::new();
    let mut violations = Vec::new();
    for record in journal {
        let JournalEvent::Effect(did) = &record.what else {
            continue;
        };
        // Fencing tokens must increase per instance. Skip calls that did not request fencing, and
        // lookups by name, which specify no instance.
        let of_instance = |call: &&Call| call.fencing && !call.instance.is_empty();
        let Some(call) = calls.get(&record.call).filter(of_instance) else {
            continue;
        };
        if matches!(did, CallEffect::Fenced { .. }) {
            continue;
        }
        let largest = seen.entry(&call.instance).or_default();
        if call.token < *largest {
            violations.push(format!(
                "call {}: {}/{} ({}): token {} was accepted after {largest}",
                record.call, call.stack, call.name, call.instance, call.token
            ));
        }
        *largest = call.token.max(*largest);
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::fixtures::JournalBuilder;
    use anneal_test_harness::cloud::Operation;

    #[test]
    fn smaller_token_after_larger_is_reported_unless_rejected() {
        let back = JournalBuilder::default()
            .finds("i", 5, 0)
            .creates("i", "k", 4, "o1");
        assert_eq!(fencing_violations(&back.build()).len(), 1);
        let fenced = JournalBuilder::default().finds("i", 5, 0).call(
            Operation::Create,
            "i",
            Some("k"),
            4,
            CallEffect::Fenced { seen: 5 },
        );
        assert_eq!(fencing_violations(&fenced.build()), [""; 0]);
    }
}

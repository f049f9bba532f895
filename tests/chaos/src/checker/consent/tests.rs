//! Tests that the audit reports deletions without consent, and accepts each kind of permitted
//! deletion.

use super::*;
use crate::checker::fixtures::{JournalBuilder, created};
use anneal_test_harness::cloud::JournalEvent;

/// Returns a journal in which `o1` is created with fencing token 5 and deleted with token 20. The
/// delete call arrives at time 4 µs.
fn journal() -> Vec<Record> {
    let builder = JournalBuilder::default().creates("i", "k", 5, "o1");
    builder.deletes("i", 20, "o1").build()
}

fn consent(scope: ConsentScope, index: Option<u64>) -> Consent {
    Consent {
        stack: "s".to_owned(),
        scope,
        at_us: 0,
        index,
    }
}

fn converged(index: u64) -> Event {
    Event {
        index,
        stack: "s".to_owned(),
        kind: "converged".to_owned(),
        ..Event::default()
    }
}

/// Audits a journal with exactly one deletion. Returns why the deletion was permitted, or
/// `"violation"`.
fn verdict(journal: &[Record], consents: &[Consent], events: &[Event]) -> &'static str {
    let audit = audit_deletions(journal, consents, events);
    let violations = audit.violations.iter().map(|_| "violation");
    let all: Vec<_> = audit.justified.into_keys().chain(violations).collect();
    assert_eq!(all.len(), 1, "{all:?}");
    all[0]
}

/// Applies `edit` to the arrival record of call `number`.
fn edit_arrival(journal: &mut [Record], number: u64, edit: impl FnOnce(&mut JournalEvent)) {
    let arrival = journal.iter_mut().find(|record| record.call == number);
    edit(&mut arrival.unwrap().what);
}

#[test]
fn deletion_without_request_is_reported() {
    let audit = audit_deletions(&journal(), &[], []);
    assert_eq!(audit.violations.len(), 1);
    assert!(audit.violations[0].starts_with("call 2: o1 (s/r)"));
}

#[test]
fn request_must_precede_deletion_and_name_the_stack() {
    let request = consent(ConsentScope::Stack, Some(10));
    let late = Consent {
        at_us: 5,
        ..request.clone()
    };
    let elsewhere = Consent {
        stack: "other".to_owned(),
        ..request.clone()
    };
    assert_eq!(verdict(&journal(), &[request], &[]), "requested");
    assert_eq!(verdict(&journal(), &[late, elsewhere], &[]), "violation");
}

#[test]
fn consent_expires_when_the_stack_converges() {
    let after = |index, converged_at| {
        let request = consent(ConsentScope::Stack, index);
        verdict(&journal(), &[request], &[converged(converged_at)])
    };
    assert_eq!(after(Some(10), 15), "violation");
    assert_eq!(after(Some(10), 9), "requested");
    assert_eq!(after(Some(10), 21), "requested");
    assert_eq!(after(None, 15), "requested");
}

#[test]
fn provider_deletion_is_ordered_by_the_tokens_of_earlier_calls() {
    let after_token = |token| {
        let builder = JournalBuilder::default().creates("s/r", "k", 0, "o1");
        let builder = builder.creates("j", "l", token, "o2");
        let journal = builder.deletes("s/r", 0, "o1").build();
        let request = consent(ConsentScope::Stack, Some(10));
        verdict(&journal, &[request], &[converged(15)])
    };
    assert_eq!(after_token(14), "requested");
    assert_eq!(after_token(16), "violation");
}

#[test]
fn approval_covers_only_its_object() {
    let approval = |id: &str| [consent(ConsentScope::Object(id.to_owned()), Some(10))];
    assert_eq!(verdict(&journal(), &approval("o1"), &[]), "approved");
    assert_eq!(verdict(&journal(), &approval("o2"), &[]), "violation");
}

#[test]
fn patch_covers_only_its_resources_and_their_dependents() {
    let mut journal = JournalBuilder::default()
        .creates("h", "j", 3, "o1")
        .call(Operation::Create, "i", Some("k"), 5, created("o2", &["o1"]))
        .deletes("i", 20, "o2")
        .build();
    edit_arrival(&mut journal, 1, |arrival| {
        if let JournalEvent::In { name, .. } = arrival {
            "base".clone_into(name);
        }
    });
    let after_patch = |name: &str| {
        let scope = ConsentScope::Resources([name.to_owned()].into());
        verdict(&journal, &[consent(scope, Some(10))], &[])
    };
    assert_eq!(after_patch("r"), "requested");
    assert_eq!(after_patch("base"), "requested");
    assert_eq!(after_patch("unrelated"), "violation");
}

#[test]
fn failed_create_may_be_deleted_until_a_probe_confirms_the_object() {
    let after_failure = |builder: JournalBuilder| {
        let mut journal = builder.deletes("i", 20, "o1").build();
        edit_arrival(&mut journal, 1, |arrival| {
            if let JournalEvent::In { fault, .. } = arrival {
                *fault = Some(Fault::FailAfter);
            }
        });
        verdict(&journal, &[], &[])
    };
    let create = || JournalBuilder::default().creates("i", "k", 5, "o1");
    assert_eq!(after_failure(create()), "cleanup");
    assert_eq!(after_failure(create().finds("i", 6, 1)), "violation");
}

#[test]
fn create_that_landed_after_its_probe_may_be_deleted() {
    let after_probe = |token| {
        let builder = JournalBuilder::default().finds("i", token, 0);
        let builder = builder.creates("i", "k", 5, "o1");
        verdict(&builder.deletes("i", 20, "o1").build(), &[], &[])
    };
    assert_eq!(after_probe(6), "cleanup");
    assert_eq!(after_probe(5), "violation");
}

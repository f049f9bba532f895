//! Tests for namespace records.

use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{
    Change, ChangeStack, CommandKind, Consent, Difference, StackOptions,
};
use anneal_statemachine::id::RequestId;
use anneal_statemachine::outcome::{Outcome, Rejection};
use anneal_statemachine::record::{RecordKey, RecordKind, RecordWrite};

use crate::member::Member;

fn write(namespace: &str, value: Option<&'static str>, version: Option<u64>) -> RecordWrite {
    RecordWrite {
        key: RecordKey {
            kind: RecordKind::Secret,
            namespace: namespace.into(),
            name: "TOKEN".into(),
        },
        value: value.map(Into::into),
        expected_version: version,
    }
}

fn apply(member: &mut Member, writes: Vec<RecordWrite>) -> Outcome {
    let kind = CommandKind::WriteRecords {
        request: None,
        writes,
        audit: None,
    };
    member.apply(kind).outcome
}

fn values<'a>(machine: &'a StateMachine, namespace: Option<&str>) -> Vec<&'a [u8]> {
    let records = machine.records(RecordKind::Secret, namespace);
    records.map(|(_, record)| &*record.value).collect()
}

#[test]
fn records_are_separated_by_kind_and_namespace() {
    let mut member = Member::new();
    let writes = vec![
        write("web", Some("a"), None),
        write("web2", Some("b"), None),
    ];
    apply(&mut member, writes);
    assert_eq!(values(&member.machine, Some("web")), [b"a"]);
    assert_eq!(values(&member.machine, None), [b"a", b"b"]);
    assert_eq!(
        member.machine.record(RecordKind::Webhook, "web", "TOKEN"),
        None
    );
}

#[test]
fn stale_version_rejects_all_writes_of_the_entry() {
    let mut member = Member::new();
    apply(&mut member, vec![write("web", Some("a"), Some(0))]);
    let writes = |version| {
        vec![
            write("shop", Some("b"), None),
            write("web", None, Some(version)),
        ]
    };
    let rejected = Outcome::Rejected(Rejection::RecordChanged);
    assert_eq!(apply(&mut member, writes(0)), rejected);
    assert_eq!(values(&member.machine, None), [b"a"]);
    assert_eq!(apply(&mut member, writes(2)), Outcome::Accepted);
    assert_eq!(values(&member.machine, None), [b"b"]);
}

#[test]
fn recovery_discards_reviews_and_keeps_other_records() {
    let mut member = Member::new();
    let mut review = write("web", Some("approved"), None);
    review.key.kind = RecordKind::Plan;
    apply(&mut member, vec![review, write("web", Some("a"), None)]);
    member.apply(CommandKind::Rebootstrap);
    assert_eq!(member.machine.records(RecordKind::Plan, None).count(), 0);
    assert_eq!(values(&member.machine, None), [b"a"]);
}

#[test]
fn deleted_stack_remains_until_its_publication_record_is_removed() {
    let change = |request, change| {
        CommandKind::ChangeStack(ChangeStack {
            request: RequestId([request; 16]),
            namespace: "web".into(),
            name: "shop".into(),
            author: None,
            change,
            credentials: None,
        })
    };
    let difference = Difference {
        options: Some(StackOptions {
            publishes_state: true,
            ..StackOptions::default()
        }),
        ..Difference::new(Consent::Submission)
    };
    let mut member = Member::new();
    member.apply(change(1, Change::Create { difference }));
    let id = member.machine.stack_named("web", "shop").unwrap();
    let created = member.machine.publication(id).unwrap().version;
    let converged = member.machine.objects_version(id).unwrap();
    assert!(member.machine.has_objects_of(id, &converged));
    for other in ["", "1.lock", "9.9.0", "1.9.1"] {
        assert!(!member.machine.has_objects_of(id, other), "{other}");
    }

    member.apply(change(
        2,
        Change::Delete {
            base: None,
            is_planned: false,
        },
    ));
    let mut member = member.restarted();
    assert!(member.machine.stack(id).unwrap().can_progress);
    assert_ne!(member.machine.objects_version(id).unwrap(), converged);

    let remove = |version| CommandKind::WriteRecords {
        request: None,
        writes: vec![RecordWrite {
            key: RecordKey::publication("web".into(), id),
            value: None,
            expected_version: Some(version),
        }],
        audit: None,
    };
    member.apply(remove(created));
    let version = member.machine.publication(id).unwrap().version;
    member.apply(remove(version));
    assert!(member.machine.stack(id).is_none());
}

#[test]
fn cluster_counts_as_restored_until_it_is_resumed() {
    let pause = |request, paused| CommandKind::PauseCluster {
        request: RequestId([request; 16]),
        paused,
    };
    let mut member = Member::new();
    for (command, is_restored) in [
        (pause(1, true), false),
        (CommandKind::Rebootstrap, true),
        (pause(2, true), true),
        (pause(3, false), false),
        (pause(4, true), false),
    ] {
        member.apply(command);
        assert_eq!(member.restarted().machine.is_restored(), is_restored);
    }
}

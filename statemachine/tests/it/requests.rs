//! Tests which rejections are stored under their request id.

use anneal_statemachine::command::{
    Change, ChangeStack, CommandKind, CommitStaged, Consent, Difference, StagePart,
};
use anneal_statemachine::id::{RequestId, Revision};
use anneal_statemachine::level::Feature;
use anneal_statemachine::outcome::{Outcome, Rejection};

use crate::member::{Member, test_resource};

fn create() -> Change {
    let difference = Difference::new(Consent::Submission);
    Change::Create { difference }
}

fn update() -> Change {
    Change::Update {
        base: Revision(1),
        difference: Difference::new(Consent::Submission),
    }
}

fn command(request: u8, change: Change) -> ChangeStack {
    ChangeStack {
        request: RequestId([request; 16]),
        namespace: "default".into(),
        name: "web".into(),
        author: None,
        change,
        credentials: None,
    }
}

fn send(member: &mut Member, request: u8, change: Change) -> Outcome {
    let kind = CommandKind::ChangeStack(command(request, change));
    member.apply(kind).outcome
}

fn not_found() -> Outcome {
    Outcome::Rejected(Rejection::StackNotFound { name: "web".into() })
}

fn already_exists() -> Outcome {
    Outcome::Rejected(Rejection::AlreadyExists { name: "web".into() })
}

#[test]
fn update_of_a_missing_stack_can_be_repeated_as_a_create() {
    let mut member = Member::new();
    assert_eq!(send(&mut member, 1, update()), not_found());
    let created = send(&mut member, 1, create());
    assert!(matches!(created, Outcome::Stack(_)), "{created:?}");
    assert_eq!(send(&mut member, 1, update()), created);
}

#[test]
fn create_of_an_existing_stack_can_be_repeated_as_an_update() {
    let mut member = Member::new();
    send(&mut member, 1, create());
    assert_eq!(send(&mut member, 2, create()), already_exists());
    let updated = send(&mut member, 2, update());
    assert!(matches!(updated, Outcome::Stack(_)), "{updated:?}");
}

#[test]
fn staged_update_of_a_missing_stack_can_be_repeated_as_a_create() {
    let mut member = Member::new();
    let mut send_staged = |stage, change| {
        let stage = RequestId([stage; 16]);
        member.apply(CommandKind::StagePart(StagePart {
            stage,
            part: 0,
            stack: None,
            set: vec![test_resource("a", None)],
            remove: Vec::new(),
            plan: Default::default(),
        }));
        let commit = CommitStaged {
            stage,
            parts: 1,
            change: command(1, change),
        };
        member.apply(CommandKind::CommitStaged(commit)).outcome
    };
    assert_eq!(send_staged(2, update()), not_found());
    let created = send_staged(3, create());
    assert!(matches!(created, Outcome::Stack(_)), "{created:?}");
}

#[test]
fn late_copy_of_a_rejected_deletion_spares_a_newer_stack() {
    let delete = || Change::Delete {
        base: None,
        is_planned: false,
    };
    let mut member = Member::new();
    assert_eq!(send(&mut member, 1, delete()), not_found());
    send(&mut member, 2, create());
    assert_eq!(send(&mut member, 1, delete()), not_found());
    assert!(member.machine.stack_named("default", "web").is_some());
}

#[test]
fn earlier_level_stores_both_rejections() {
    let mut member = Member::at_level(Feature::CreateOrUpdate.since() - 1);
    send(&mut member, 1, update());
    assert_eq!(send(&mut member, 1, create()), not_found());
    send(&mut member, 2, create());
    send(&mut member, 3, create());
    assert_eq!(send(&mut member, 3, update()), already_exists());
}

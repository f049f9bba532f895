//! Tests for the record of a configuration's last apply.

use anneal_statemachine::command::{
    Change, ChangeStack, CommandKind, Consent, Difference, ExistingObject, Import, StackOptions,
};
use anneal_statemachine::id::{RequestId, Revision, StackId};
use anneal_statemachine::level::NEWEST;
use anneal_statemachine::outcome::Outcome;

use crate::member::{Member, test_resource};

struct Stack {
    member: Member,
    requests: u8,
}

fn recorded(record: &'static str) -> Difference {
    Difference {
        apply_record: record.into(),
        ..Difference::new(Consent::Submission)
    }
}

fn protecting(record: &'static str) -> Difference {
    Difference {
        options: Some(StackOptions {
            protect: true,
            ..StackOptions::default()
        }),
        ..recorded(record)
    }
}

impl Stack {
    fn create(level: u32, difference: Difference) -> Self {
        let member = Member::at_level(level);
        let mut stack = Self {
            member,
            requests: 0,
        };
        stack.change(Change::Create { difference });
        stack
    }

    fn request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId([self.requests; 16])
    }

    fn change(&mut self, change: Change) -> Outcome {
        let change = ChangeStack {
            request: self.request(),
            namespace: "default".into(),
            name: "web".into(),
            author: None,
            change,
            credentials: None,
        };
        self.member.apply(CommandKind::ChangeStack(change)).outcome
    }

    fn update(&mut self, base: u64, difference: Difference) -> Outcome {
        let base = Revision(base);
        self.change(Change::Update { base, difference })
    }

    fn id(&self) -> StackId {
        self.member.machine.stack_named("default", "web").unwrap()
    }

    /// Describes the revision and the record, as they are after a restart.
    fn state(&self) -> String {
        let member = self.member.restarted();
        let row = member.machine.stack(self.id()).unwrap().row;
        let record = row.last_apply.as_ref().map_or("none".to_owned(), |last| {
            let suffix = if last.is_outdated { " outdated" } else { "" };
            format!("{}{suffix}", String::from_utf8_lossy(&last.record))
        });
        format!("{} {record}", row.revision.0)
    }
}

#[test]
fn apply_without_changes_replaces_the_record_and_creates_no_revision() {
    let mut stack = Stack::create(NEWEST, recorded("a"));
    assert_eq!(stack.state(), "1 a");
    stack.update(1, recorded("b"));
    assert_eq!(stack.state(), "1 b");
    stack.update(1, protecting("c"));
    assert_eq!(stack.state(), "2 c");
    let stale = stack.update(1, recorded("d"));
    assert!(matches!(stale, Outcome::Rejected(_)));
    assert_eq!(stack.state(), "2 c");
}

#[test]
fn change_without_a_record_outdates_the_earlier_one() {
    let mut stack = Stack::create(NEWEST, recorded("a"));
    stack.update(1, recorded(""));
    assert_eq!(stack.state(), "1 a outdated");
    stack.update(1, recorded("b"));
    stack.update(1, protecting(""));
    assert_eq!(stack.state(), "2 b outdated");
    stack.update(2, recorded("c"));
    stack.change(Change::Rollback {
        base: Revision(2),
        to: Revision(1),
        difference: Difference::default(),
        failed: None,
    });
    assert_eq!(stack.state(), "3 c outdated");
}

#[test]
fn record_is_dropped_below_level_5() {
    let mut stack = Stack::create(4, recorded("a"));
    stack.update(1, recorded("b"));
    assert_eq!(stack.state(), "1 none");
}

#[test]
fn restored_backup_outdates_the_record() {
    let mut stack = Stack::create(NEWEST, recorded("a"));
    stack.member.apply(CommandKind::Rebootstrap);
    assert_eq!(stack.state(), "1 a outdated");
}

#[test]
fn import_outdates_the_record_unless_it_is_rejected() {
    let difference = Difference {
        set: vec![test_resource("disk", None)],
        ..recorded("a")
    };
    let mut stack = Stack::create(NEWEST, difference);
    for (name, expected) in [("unknown", "1 a"), ("disk", "1 a outdated")] {
        let object = ExistingObject {
            physical_id: "d-1".into(),
            ..ExistingObject::default()
        };
        let import = CommandKind::Import {
            request: stack.request(),
            stack: stack.id(),
            items: vec![Import {
                resource: name.into(),
                object,
            }],
        };
        stack.member.apply(import);
        assert_eq!(stack.state(), expected);
    }
}

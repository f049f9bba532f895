//! Tests for a resource with thousands of dependents.
//!
//! The dependents are notified over several log entries. No action starts until all are notified,
//! and a member that restarts partway through produces the same results.

use anneal_statemachine::command::{
    ActionResult, AssignItem, AssignWork, Change, ChangeStack, CommandKind, Consent, Difference,
    RegisterEngine, ReportItem, ReportedObject, SetResource, StackOptions,
};
use anneal_statemachine::id::{RequestId, StackId};
use anneal_statemachine::outcome::{Outcome, StackBlocker};
use anneal_statemachine::view::Work;

use crate::member::{Member, test_resource};

/// A log entry notifies at most 2,500 dependents, so notifying this many takes three entries.
const DEPENDENTS: usize = 6_250;

/// Creates a stack in which many resources depend on a single hub resource, and assigns the hub's
/// create to an engine. Also returns the report that would complete the create.
fn hub_in_flight() -> (Member, StackId, CommandKind) {
    let mut member = Member::new();
    member.apply(CommandKind::RegisterEngine(RegisterEngine {
        member: 1,
        host: "a".into(),
        address: "127.0.0.1:7400".into(),
        capacity: 1,
        offers: vec!["thing".into()],
        labels: Vec::new(),
        previous_incarnation: None,
        retry_policies: Vec::new(),
    }));
    let engine = member.machine.engine(1);
    let engine = engine.expect("the engine should be registered").engine;
    let dependents = (0..DEPENDENTS).map(|at| test_resource(&format!("leaf{at}"), Some("hub")));
    let difference = Difference {
        set: std::iter::once(test_resource("hub", None))
            .chain(dependents)
            .collect(),
        options: Some(StackOptions {
            recreates_missing: true,
            ..StackOptions::default()
        }),
        ..Difference::new(Consent::Submission)
    };
    member.apply(CommandKind::ChangeStack(ChangeStack {
        request: RequestId::default(),
        namespace: "default".into(),
        name: "large".into(),
        author: None,
        change: Change::Create { difference },
        credentials: None,
    }));
    let stack = member
        .machine
        .stack_named("default", "large")
        .expect("the stack should have been created");
    let Some(Work::Apply(hub)) = member.machine.ready_in(stack, 0).next() else {
        panic!("the hub should be ready");
    };
    let definition = member
        .machine
        .work(Work::Apply(hub))
        .expect("the hub should be ready")
        .definition;
    let assigned = member.apply(CommandKind::Assign {
        items: vec![AssignItem {
            work: AssignWork::Apply {
                resource: hub,
                definition,
            },
            engine,
            not_after_ms: 1,
            chunk: None,
        }],
    });
    let Outcome::Assigned(results) = assigned.outcome else {
        panic!("`Assign` should return per-item results");
    };
    let assignment = results[0]
        .clone()
        .expect("the hub's assignment should be accepted");
    let report = CommandKind::Report {
        items: vec![ReportItem {
            id_scope: Default::default(),
            instance: assignment.instance,
            token: assignment.token,
            engine,
            result: ActionResult::Done(ReportedObject {
                physical_id: Some("hub-1".into()),
                ..ReportedObject::default()
            }),
        }],
    };
    (member, stack, report)
}

#[test]
fn settling_notifies_dependents_in_batches_across_restarts() {
    let (mut member, stack, report) = hub_in_flight();
    member.apply(report);
    let mut advances = 0;
    while member.machine.wants_advance() {
        let view = member.machine.stack(stack).expect("the stack should exist");
        assert_eq!(
            view.blocker,
            Some(StackBlocker::ChangePending),
            "the stack should be blocked until all dependents are notified"
        );
        assert_eq!(member.machine.ready_in(stack, 0).count(), 0);
        let mut restarted = member.restarted();
        let counts = restarted
            .machine
            .stack(stack)
            .expect("the stack should exist")
            .counts;
        assert_eq!(
            counts, view.counts,
            "a restarted member should have the same counts"
        );
        let after_restart = restarted.apply(CommandKind::Advance);
        assert_eq!(
            member.apply(CommandKind::Advance),
            after_restart,
            "a restarted member should produce the same result"
        );
        advances += 1;
        assert!(advances < 10, "notifications should finish");
    }
    assert_eq!(
        advances, 2,
        "notifying all dependents should take three entries"
    );
    assert_eq!(member.machine.ready_in(stack, 0).count(), DEPENDENTS);
}

#[test]
fn changing_hub_unsettles_dependents_in_batches() {
    let (mut member, stack, report) = hub_in_flight();
    member.apply(report);
    while member.machine.wants_advance() {
        member.apply(CommandKind::Advance);
    }
    let base = member
        .machine
        .stack(stack)
        .expect("the stack should exist")
        .row
        .revision;
    let hub = member
        .machine
        .resource_named(stack, "hub")
        .expect("the hub should exist");
    let changed = SetResource {
        definition: test_resource("hub, changed", None).definition,
        ..test_resource("hub", None)
    };
    member.apply(CommandKind::ChangeStack(ChangeStack {
        request: RequestId([1; 16]),
        namespace: "default".into(),
        name: "large".into(),
        author: None,
        change: Change::Update {
            base,
            difference: Difference {
                set: vec![changed],
                ..Difference::new(Consent::Submission)
            },
        },
        credentials: None,
    }));
    let mut advances = 0;
    while member.machine.wants_advance() {
        let view = member.machine.stack(stack).expect("the stack should exist");
        assert_eq!(
            view.blocker,
            Some(StackBlocker::ChangePending),
            "the stack should be blocked until all dependents are notified"
        );
        let mut restarted = member.restarted();
        let counts = restarted
            .machine
            .stack(stack)
            .expect("the stack should exist")
            .counts;
        assert_eq!(
            counts, view.counts,
            "a restarted member should have the same counts"
        );
        let after_restart = restarted.apply(CommandKind::Advance);
        let applied = member.apply(CommandKind::Advance);
        assert_eq!(
            applied, after_restart,
            "a restarted member should produce the same result"
        );
        assert!(
            applied.rows.len() < 10,
            "notifying a dependent should not write a row"
        );
        advances += 1;
        assert!(advances < 10, "notifications should finish");
    }
    assert_eq!(
        advances, 2,
        "notifying all dependents should take three entries"
    );
    let ready: Vec<Work> = member.machine.ready_in(stack, 0).collect();
    assert_eq!(
        ready,
        [Work::Apply(hub)],
        "only the hub should be ready for an update"
    );
}

#[test]
fn vanished_hub_cancels_pending_notifications() {
    use anneal_statemachine::command::{DriftObservation, ObserveItem};
    let (mut member, stack, report) = hub_in_flight();
    member.apply(report);
    let hub = member
        .machine
        .resource_named(stack, "hub")
        .expect("the hub should exist");
    let current = member
        .machine
        .resource(hub)
        .expect("the hub should exist")
        .current
        .expect("the hub should have an instance");
    let item = ObserveItem {
        edited_file: None,
        instance: current.id,
        last_change: current.row.last_change,
        observation: DriftObservation::Vanished,
    };
    member.apply(CommandKind::Observe { items: vec![item] });
    assert!(
        !member.machine.wants_advance(),
        "the pending notifications should be cancelled"
    );
    let ready: Vec<Work> = member.machine.ready_in(stack, 0).collect();
    assert_eq!(
        ready,
        [Work::Apply(hub)],
        "only the hub should be ready to be recreated"
    );
    let counts = member
        .machine
        .stack(stack)
        .expect("the stack should exist")
        .counts;
    assert_eq!(counts.waiting, DEPENDENTS as u64);
    let restarted = member.restarted();
    assert_eq!(
        restarted
            .machine
            .stack(stack)
            .expect("the stack should exist")
            .counts,
        counts
    );
}

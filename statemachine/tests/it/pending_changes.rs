//! Tests for large changes that are applied over several log entries.
//!
//! While such a change is pending, reads and further changes must behave as if it had been applied
//! in full.

use anneal_statemachine::command::{
    Change, ChangeStack, CommandKind, CommitStaged, Consent, Difference, ExistingObject, Import,
    SetResource, Settings, StackOptions, StagePart,
};
use anneal_statemachine::digest::definition_digest;
use anneal_statemachine::id::{RequestId, Revision, StackId, Text};
use anneal_statemachine::outcome::{Outcome, Rejection};
use anneal_statemachine::row::DesiredRow;

use crate::member::{Member, test_resource};

const PER_ENTRY: u32 = 3;

fn request(number: u8) -> RequestId {
    RequestId([number; 16])
}

fn settings(number: u8, change: impl FnOnce(&mut Settings)) -> CommandKind {
    let mut settings = Settings {
        items_per_entry: PER_ENTRY,
        ..Settings::default()
    };
    change(&mut settings);
    CommandKind::ClusterSettings {
        request: request(number),
        settings,
    }
}

fn change(number: u8, change: Change) -> ChangeStack {
    ChangeStack {
        request: request(number),
        namespace: "default".into(),
        name: "large".into(),
        author: None,
        change,
        credentials: None,
    }
}

/// Builds a part of a staged change. Only the `set` and `remove` fields of `content` are used.
fn part(stage: RequestId, part: u32, stack: Option<StackId>, content: Difference) -> CommandKind {
    CommandKind::StagePart(StagePart {
        stage,
        part,
        stack,
        set: content.set,
        remove: content.remove,
        plan: Vec::new(),
    })
}

/// Uploads `whole` as a staged change with a single part, then commits the change.
fn commit(member: &mut Member, number: u8, mut whole: Difference, base: Option<u64>) -> Outcome {
    let stage = request(number + 100);
    let content = Difference {
        set: std::mem::take(&mut whole.set),
        remove: std::mem::take(&mut whole.remove),
        ..Difference::new(Consent::Submission)
    };
    let stack = base.and_then(|_| member.machine.stack_named("default", "large"));
    member.apply(part(stage, 0, stack, content));
    let last = match base {
        None => Change::Create { difference: whole },
        Some(base) => Change::Update {
            base: Revision(base),
            difference: whole,
        },
    };
    let commit = CommitStaged {
        stage,
        parts: 1,
        change: change(number, last),
    };
    member.apply(CommandKind::CommitStaged(commit)).outcome
}

fn setting(set: Vec<SetResource>) -> Difference {
    Difference {
        set,
        ..Difference::new(Consent::Submission)
    }
}

fn removing(names: &[&str]) -> Difference {
    Difference {
        remove: names.iter().map(|name| Text::from(*name)).collect(),
        ..Difference::new(Consent::Submission)
    }
}

fn protected(name: &str) -> SetResource {
    let mut item = test_resource(name, None);
    let definition = item
        .definition
        .as_mut()
        .expect("the resource should have a definition");
    definition.policy.protect = true;
    item
}

/// Returns the stack's desired state, after checking that listing the resources and looking them up
/// by name give the same results.
fn declared(member: &Member, stack: StackId) -> Vec<(Text, DesiredRow)> {
    let all = member.machine.declared_after(stack, None);
    let mut protected = 0;
    for (name, desired) in all {
        assert_eq!(member.machine.declared(stack, name), desired, "{name}");
        protected += u64::from(desired.is_some_and(DesiredRow::is_protected));
    }
    assert_eq!(member.machine.protected(stack), protected);
    member
        .machine
        .declared_after(stack, None)
        .filter_map(|(name, desired)| Some((name.clone(), desired?.clone())))
        .map(|(name, desired)| {
            // A resource gets its revision number only when its queued change is applied. Zero the
            // field, so that queued and applied resources compare equal.
            let revision = Revision(0);
            (
                name,
                DesiredRow {
                    revision,
                    ..desired
                },
            )
        })
        .collect()
}

/// Creates a stack of eleven resources, of which only three have been applied.
fn partly_applied_stack() -> (Member, StackId) {
    let mut member = Member::new();
    member.apply(settings(250, |_| ()));
    let mut set = vec![protected("a0"), protected("z9")];
    set.extend((0..8).map(|at| test_resource(&format!("r{at}"), None)));
    set.push(test_resource("upon", Some("r7")));
    let outcome = commit(&mut member, 1, setting(set), None);
    let Outcome::Stack(answer) = outcome else {
        panic!("{outcome:?}");
    };
    assert!(
        member.machine.wants_advance(),
        "the change should need more than one entry"
    );
    (member, answer.stack)
}

/// Applies the remaining items, and checks that the desired state stays the same throughout,
/// including after a restart.
fn apply_remaining(member: &mut Member, stack: StackId) -> Vec<(Text, DesiredRow)> {
    let before = declared(member, stack);
    while member.machine.wants_advance() {
        assert_eq!(declared(&member.restarted(), stack), before);
        member.apply(CommandKind::Advance);
        assert_eq!(declared(member, stack), before);
    }
    assert!(member.machine.stages_of(stack).is_empty());
    before
}

fn names(declared: &[(Text, DesiredRow)]) -> Vec<&str> {
    declared.iter().map(|(name, _)| &**name).collect()
}

#[test]
fn imports_are_applied_in_batches() {
    let mut member = Member::new();
    member.apply(settings(250, |_| ()));
    let names: Vec<String> = (0..7).map(|at| format!("r{at}")).collect();
    let import = |name: &String| Import {
        resource: name.as_str().into(),
        object: ExistingObject {
            physical_id: format!("object of {name}").as_str().into(),
            ..ExistingObject::default()
        },
    };
    let whole = Difference {
        imports: names.iter().map(import).collect(),
        ..setting(names.iter().map(|name| test_resource(name, None)).collect())
    };
    commit(&mut member, 1, whole, None);
    let stack = member.machine.stack_named("default", "large");
    let stack = stack.expect("the stack should have been created");
    let imported = |member: &Member| {
        let named = |name: &&String| {
            let id = member.machine.resource_named(stack, name)?;
            member.machine.resource(id)?.import
        };
        names.iter().filter(|name| named(name).is_some()).count()
    };
    let mut before = imported(&member);
    while member.machine.wants_advance() {
        assert_eq!(member.machine.ready_in(stack, 0).count(), 0);
        let after_restart = member.restarted().apply(CommandKind::Advance);
        assert_eq!(member.apply(CommandKind::Advance), after_restart);
        let now = imported(&member);
        assert!(
            now - before <= PER_ENTRY as usize,
            "import count jumped from {before} to {now}"
        );
        before = now;
    }
    assert_eq!(before, names.len(), "all resources should be imported");
    assert_eq!(member.machine.ready_in(stack, 0).count(), names.len());
}

#[test]
fn moved_from_persists_until_old_name_is_redeclared() {
    let mut member = Member::new();
    let renamed_from = |was: Option<&str>, body: &str| {
        let mut item = SetResource {
            definition: test_resource(body, None).definition,
            ..test_resource("main", None)
        };
        let definition = item
            .definition
            .as_mut()
            .expect("the resource should have a definition");
        definition.policy.moved_from = was.map(Into::into);
        item
    };
    let create = Change::Create {
        difference: setting(vec![test_resource("db", None)]),
    };
    member.apply(CommandKind::ChangeStack(change(1, create)));
    let stack = member.machine.stack_named("default", "large");
    let stack = stack.expect("the stack should have been created");
    let renamed = Difference {
        set: vec![renamed_from(Some("db"), "main")],
        ..removing(&["db"])
    };
    let later = [
        (renamed, Some("db")),
        (setting(vec![renamed_from(None, "changed")]), Some("db")),
        (setting(vec![test_resource("db", None)]), None),
        (setting(vec![renamed_from(Some("db"), "as before")]), None),
    ];
    for (base, (difference, expected)) in (1..).zip(later) {
        let update = Change::Update {
            base: Revision(base),
            difference,
        };
        let number = base as u8 + 1;
        let outcome = member.apply(CommandKind::ChangeStack(change(number, update)));
        assert!(matches!(outcome.outcome, Outcome::Stack(_)));
        for member in [&member, &member.restarted()] {
            let main = member
                .machine
                .declared(stack, "main")
                .expect("`main` should be declared");
            let policy = main.policy.as_deref();
            let was = policy.and_then(|policy| policy.moved_from.as_deref());
            assert_eq!(was, expected, "after revision {}", base + 1);
        }
    }
}

#[test]
fn pending_resources_are_visible_immediately() {
    let (mut member, stack) = partly_applied_stack();
    let all = apply_remaining(&mut member, stack);
    let expected = [
        "a0", "r0", "r1", "r2", "r3", "r4", "r5", "r6", "r7", "upon", "z9",
    ];
    assert_eq!(names(&all), expected);
    let r6 = Text::from("r6");
    let later = member.machine.declared_after(stack, Some(&r6));
    let later: Vec<&str> = later.map(|(name, _)| &**name).collect();
    assert_eq!(later, ["r7", "upon", "z9"]);
}

#[test]
fn newer_change_is_accepted_and_visible_immediately() {
    let (mut member, stack) = partly_applied_stack();
    let new = SetResource {
        definition: test_resource("other", None).definition,
        ..test_resource("r5", None)
    };
    let patch = Difference {
        set: vec![new.clone(), test_resource("s", None)],
        ..removing(&["r1"])
    };
    let update = Change::Update {
        base: Revision(1),
        difference: patch,
    };
    let outcome = member.apply(CommandKind::ChangeStack(change(2, update)));
    assert!(matches!(outcome.outcome, Outcome::Stack(_)));
    assert_eq!(member.machine.stages_of(stack).len(), 2);
    let now = member
        .machine
        .declared(stack, "r5")
        .expect("`r5` should be declared");
    let digest = new
        .definition
        .expect("the resource should have a definition")
        .digest;
    assert_eq!(now.definition, Some(digest));
    let all = apply_remaining(&mut member, stack);
    assert!(names(&all).contains(&"s") && !names(&all).contains(&"r1"));
    let id = member
        .machine
        .resource_named(stack, "r5")
        .expect("`r5` should exist");
    let resource = member.machine.resource(id).expect("`r5` should exist");
    assert_eq!(
        resource
            .desired
            .expect("`r5` should have a desired state")
            .definition,
        Some(digest)
    );
}

#[test]
fn deletion_empties_desired_state_immediately() {
    let (mut member, stack) = partly_applied_stack();
    let plain = setting(vec![test_resource("a0", None), test_resource("z9", None)]);
    let outcome = commit(&mut member, 2, plain, Some(1));
    assert!(matches!(outcome, Outcome::Stack(_)), "{outcome:?}");
    let delete = Change::Delete {
        base: None,
        is_planned: false,
    };
    let outcome = member.apply(CommandKind::ChangeStack(change(3, delete)));
    assert!(matches!(outcome.outcome, Outcome::Stack(_)), "{outcome:?}");
    assert!(declared(&member, stack).is_empty());
    let again = setting(vec![test_resource("r3", None), test_resource("new", None)]);
    let outcome = commit(&mut member, 4, again, Some(3));
    assert!(matches!(outcome, Outcome::Stack(_)), "{outcome:?}");
    let all = apply_remaining(&mut member, stack);
    assert_eq!(names(&all), ["new", "r3"]);
}

#[test]
fn pending_protection_is_enforced() {
    let (mut member, stack) = partly_applied_stack();
    let protected_names = |member: &Member| -> Vec<Text> {
        let all = declared(member, stack).into_iter();
        all.filter(|(_, desired)| desired.is_protected())
            .map(|(name, _)| name)
            .collect()
    };
    let both: [Text; 2] = ["a0".into(), "z9".into()];
    assert_eq!(protected_names(&member), both);
    assert_eq!(protected_names(&member.restarted()), both);
    let assert_protected = |outcome: Outcome| {
        let protects = |it: &Rejection| matches!(it, Rejection::ResourceProtected { .. });
        assert!(
            matches!(&outcome, Outcome::Rejected(reason) if protects(reason)),
            "{outcome:?}"
        );
    };
    let delete = Change::Delete {
        base: None,
        is_planned: false,
    };
    assert_protected(
        member
            .apply(CommandKind::ChangeStack(change(2, delete)))
            .outcome,
    );
    let update = Change::Update {
        base: Revision(1),
        difference: removing(&["z9"]),
    };
    assert_protected(
        member
            .apply(CommandKind::ChangeStack(change(3, update)))
            .outcome,
    );
    assert_protected(commit(&mut member, 4, removing(&["r0", "z9"]), Some(1)));
    // An update that removes the protection allows the deletion, even while the update is queued.
    let update = Change::Update {
        base: Revision(1),
        difference: setting(vec![test_resource("z9", None)]),
    };
    member.apply(CommandKind::ChangeStack(change(5, update)));
    assert_eq!(protected_names(&member), both[..1]);
    let outcome = commit(&mut member, 6, removing(&["z9"]), Some(2));
    assert!(matches!(outcome, Outcome::Stack(_)), "{outcome:?}");
    let all = apply_remaining(&mut member, stack);
    assert!(!names(&all).contains(&"z9"));
}

#[test]
fn staged_protection_violation_names_same_resource_after_restart() {
    let mut member = Member::new();
    member.apply(settings(250, |_| ()));
    let names = ["a", "b", "c", "d"];
    commit(&mut member, 1, setting(names.map(protected).into()), None);
    advance_until_idle(&mut member);
    let stack = member.machine.stack_named("default", "large");
    let other_type = |name: &str| {
        let mut item = protected(name);
        let definition = item
            .definition
            .as_mut()
            .expect("the resource should have a definition");
        definition.type_name = "another".into();
        definition.digest = definition_digest("another", &definition.body);
        item
    };
    let modified = SetResource {
        definition: test_resource("other", None).definition,
        ..test_resource("a", None)
    };
    let first = Difference {
        set: vec![modified],
        ..removing(&["d"])
    };
    let second = Difference {
        set: vec![other_type("c"), test_resource("new", None)],
        ..removing(&["b"])
    };
    member.apply(part(request(102), 0, stack, first));
    member.apply(part(request(102), 1, stack, second));
    let update = Change::Update {
        base: Revision(1),
        difference: Difference::new(Consent::Submission),
    };
    let commit = CommitStaged {
        stage: request(102),
        parts: 2,
        change: change(2, update),
    };
    let mut restarted = member.restarted();
    for member in [&mut member, &mut restarted] {
        let outcome = member
            .apply(CommandKind::CommitStaged(commit.clone()))
            .outcome;
        let first = Rejection::ResourceProtected { name: "b".into() };
        assert_eq!(outcome, Outcome::Rejected(first));
    }
}

#[test]
fn staged_resource_count_is_recomputed_for_recreated_stack() {
    let mut member = Member::new();
    member.apply(settings(250, |it| it.max_resources = 12));
    let ten = || {
        (0..10)
            .map(|at| test_resource(&format!("n{at}"), None))
            .collect()
    };
    commit(&mut member, 1, setting(ten()), None);
    advance_until_idle(&mut member);
    let old = member.machine.stack_named("default", "large");
    // Stage a change that sets ten resources, all of which already exist in the stack.
    member.apply(part(request(102), 0, old, setting(ten())));
    let delete = Change::Delete {
        base: None,
        is_planned: false,
    };
    member.apply(CommandKind::ChangeStack(change(3, delete)));
    advance_until_idle(&mut member);
    assert_eq!(member.machine.stack_named("default", "large"), None);
    let difference = Difference::new(Consent::Submission);
    let commit = CommitStaged {
        stage: request(102),
        parts: 1,
        change: change(2, Change::Create { difference }),
    };
    member.apply(CommandKind::CommitStaged(commit));
    let five = ["a", "b", "c", "d", "e"].map(|name| test_resource(name, None));
    let update = CommandKind::ChangeStack(change(
        4,
        Change::Update {
            base: Revision(1),
            difference: setting(five.into()),
        },
    ));
    assert!(
        member.machine.wants_advance(),
        "most of the change should still be queued"
    );
    let mut restarted = member.restarted();
    for member in [&mut member, &mut restarted] {
        let too_many = Rejection::TooManyResources {
            count: 15,
            limit: 12,
        };
        let outcome = member.apply(update.clone()).outcome;
        assert_eq!(outcome, Outcome::Rejected(too_many));
    }
}

#[test]
fn change_reusing_stage_id_is_rejected() {
    let (mut member, stack) = partly_applied_stack();
    let foreign = setting(vec![test_resource("foreign", None)]);
    member.apply(part(request(2), 0, Some(stack), foreign));
    let update = Change::Update {
        base: Revision(1),
        difference: setting(vec![test_resource("own", None)]),
    };
    let outcome = member.apply(CommandKind::ChangeStack(change(2, update)));
    assert!(
        matches!(
            outcome.outcome,
            Outcome::Rejected(Rejection::StageIncomplete { .. })
        ),
        "{outcome:?}"
    );
    let all = apply_remaining(&mut member, stack);
    assert!(!names(&all).contains(&"foreign"));
}

#[test]
fn pending_resources_count_towards_limit() {
    let (mut member, stack) = partly_applied_stack();
    member.apply(settings(251, |it| it.max_resources = 12));
    let patch = |base, set| Change::Update {
        base: Revision(base),
        difference: setting(set),
    };
    let two = patch(1, vec![test_resource("s", None), test_resource("t", None)]);
    let outcome = member
        .apply(CommandKind::ChangeStack(change(2, two)))
        .outcome;
    let too_many = Rejection::TooManyResources {
        count: 13,
        limit: 12,
    };
    assert_eq!(outcome, Outcome::Rejected(too_many.clone()));
    let two = setting(vec![test_resource("s", None), test_resource("t", None)]);
    assert_eq!(
        commit(&mut member, 3, two, Some(1)),
        Outcome::Rejected(too_many)
    );
    let one_is_new = patch(1, vec![test_resource("s", None), test_resource("r7", None)]);
    let outcome = member.apply(CommandKind::ChangeStack(change(4, one_is_new)));
    assert!(matches!(outcome.outcome, Outcome::Stack(_)));
    assert_eq!(apply_remaining(&mut member, stack).len(), 12);
}

#[test]
fn full_stack_can_swap_resources_while_change_is_pending() {
    let (mut member, stack) = partly_applied_stack();
    member.apply(settings(251, |it| it.max_resources = 11));
    let exchange = Difference {
        set: vec![test_resource("s", None)],
        ..removing(&["r1"])
    };
    let update = Change::Update {
        base: Revision(1),
        difference: exchange,
    };
    let outcome = member.apply(CommandKind::ChangeStack(change(2, update)));
    assert!(matches!(outcome.outcome, Outcome::Stack(_)), "{outcome:?}");
    let all = apply_remaining(&mut member, stack);
    assert!(all.len() == 11 && names(&all).contains(&"s"));
    let unprotected = setting(vec![test_resource("a0", None), test_resource("z9", None)]);
    commit(&mut member, 3, unprotected, Some(2));
    let new = (0..11).map(|at| test_resource(&format!("t{at}"), None));
    let exchange = Difference {
        set: new.collect(),
        remove: all.into_iter().map(|(name, _)| name).collect(),
        ..Difference::new(Consent::Submission)
    };
    let outcome = commit(&mut member, 4, exchange, Some(3));
    assert!(matches!(outcome, Outcome::Stack(_)), "{outcome:?}");
    let all = apply_remaining(&mut member, stack);
    assert!(all.len() == 11 && names(&all).iter().all(|name| name.starts_with('t')));
    let one_more = setting(vec![test_resource("one-more", None)]);
    let too_many = Rejection::TooManyResources {
        count: 12,
        limit: 11,
    };
    let outcome = commit(&mut member, 5, one_more, Some(4));
    assert_eq!(outcome, Outcome::Rejected(too_many));
}

#[test]
fn staged_rollback_cannot_empty_protected_stack() {
    let mut member = Member::new();
    member.apply(settings(250, |_| ()));
    let options = StackOptions {
        protect: true,
        ..StackOptions::default()
    };
    let create = Difference {
        options: Some(options),
        ..setting(vec![test_resource("a", None)])
    };
    commit(&mut member, 1, create, None);
    let stack = member.machine.stack_named("default", "large");
    member.apply(part(request(102), 0, stack, removing(&["a"])));
    let rollback = Change::Rollback {
        base: Revision(1),
        to: Revision(0),
        difference: Difference::new(Consent::Submission),
        failed: None,
    };
    let last = CommitStaged {
        stage: request(102),
        parts: 1,
        change: change(2, rollback),
    };
    let outcome = member.apply(CommandKind::CommitStaged(last)).outcome;
    let protected = Rejection::StackProtected {
        name: "large".into(),
    };
    assert_eq!(outcome, Outcome::Rejected(protected));
}

#[test]
fn full_stack_can_be_updated_before_and_after_restart() {
    let (mut member, stack) = partly_applied_stack();
    apply_remaining(&mut member, stack);
    member.apply(settings(251, |it| it.max_resources = 11));
    let staged = |member: &mut Member, number: u8, set: Vec<SetResource>| {
        let stage = request(number + 100);
        member.apply(part(stage, 0, Some(stack), setting(set)));
    };
    let committed = |member: &mut Member, number: u8| {
        let update = Change::Update {
            base: Revision(1),
            difference: Difference::new(Consent::Submission),
        };
        let commit = CommitStaged {
            stage: request(number + 100),
            parts: 1,
            change: change(number, update),
        };
        member.apply(CommandKind::CommitStaged(commit)).outcome
    };
    let modified = |name: &str| SetResource {
        definition: test_resource("other", None).definition,
        ..test_resource(name, None)
    };
    staged(
        &mut member,
        2,
        vec![modified("r1"), test_resource("s", None)],
    );
    staged(&mut member, 3, vec![modified("r1"), modified("r2")]);
    let mut restarted = member.restarted();
    for member in [&mut member, &mut restarted] {
        let too_many = Rejection::TooManyResources {
            count: 12,
            limit: 11,
        };
        assert_eq!(committed(member, 2), Outcome::Rejected(too_many));
        let outcome = committed(member, 3);
        assert!(matches!(outcome, Outcome::Stack(_)), "{outcome:?}");
        assert_eq!(apply_remaining(member, stack).len(), 11);
    }
    let update = Change::Update {
        base: Revision(2),
        difference: setting(vec![modified("r3")]),
    };
    let outcome = member.apply(CommandKind::ChangeStack(change(4, update)));
    assert!(matches!(outcome.outcome, Outcome::Stack(_)));
}

#[test]
fn references_of_pending_resources_are_visible() {
    let (member, stack) = partly_applied_stack();
    let stages = member.machine.stages_of(stack);
    let waits = member.machine.staged_after(stages[0], None);
    let upon = waits
        .filter_map(|(_, item)| Some((&*item.name, item.desired.as_ref()?)))
        .filter(|(_, desired)| member.machine.depends_on_name(desired, "r7"));
    let upon: Vec<&str> = upon.map(|(name, _)| name).collect();
    assert_eq!(upon, ["upon"]);
}

/// Applies `Advance` until no queued work remains. Returns the number of entries.
fn advance_until_idle(member: &mut Member) -> usize {
    let mut count = 0;
    while member.machine.wants_advance() {
        member.apply(CommandKind::Advance);
        count += 1;
    }
    count
}

#[test]
fn dependency_edges_reduce_batch_size() {
    let mut member = Member::new();
    member.apply(settings(250, |settings| settings.items_per_entry = 6));
    let below = ["a", "b", "c", "d"].map(|name| test_resource(name, None));
    let above = ["v", "w", "x", "y"].map(|name| {
        let mut item = test_resource(name, None);
        let definition = item
            .definition
            .as_mut()
            .expect("the resource should have a definition");
        definition.depends_on = ["a", "b", "c", "d"].map(Text::from).to_vec();
        item
    });
    let set = below.into_iter().chain(above).collect();
    commit(&mut member, 1, setting(set), None);
    assert_eq!(advance_until_idle(&mut member), 2, "4 and 1, 2, 1");
    let delete = Change::Delete {
        base: None,
        is_planned: false,
    };
    member.apply(CommandKind::ChangeStack(change(2, delete)));
    let cleared_and_forgotten = advance_until_idle(&mut member);
    assert_eq!(
        cleared_and_forgotten, 3,
        "batches of 5, 2 and 1, plus the undo records of 8 resources"
    );
    assert_eq!(member.machine.stack_named("default", "large"), None);
}

#[test]
fn deleted_stack_is_removed_after_history_expires_in_batches() {
    let mut member = Member::new();
    member.apply(settings(250, |_| ()));
    let set = (0..8)
        .map(|at| test_resource(&format!("r{at}"), None))
        .collect();
    commit(&mut member, 1, setting(set), None);
    advance_until_idle(&mut member);
    let changed = |name: &str, upon: &str| SetResource {
        definition: test_resource(upon, None).definition,
        ..test_resource(name, None)
    };
    for revision in 1..=3 {
        let upon = format!("revision {revision}");
        let set = (0..8).map(|at| changed(&format!("r{at}"), &upon)).collect();
        let number = u8::try_from(revision).expect("small") + 1;
        commit(&mut member, number, setting(set), Some(revision));
        advance_until_idle(&mut member);
    }
    let delete = Change::Delete {
        base: None,
        is_planned: false,
    };
    member.apply(CommandKind::ChangeStack(change(9, delete)));
    let mut entries = 0;
    while member.machine.wants_advance() {
        let mut restarted = member.restarted();
        let after_restart = restarted.apply(CommandKind::Advance);
        assert_eq!(member.apply(CommandKind::Advance), after_restart);
        entries += 1;
    }
    assert!(
        entries > 24 / PER_ENTRY,
        "{entries} entries are too few to remove the history in batches"
    );
    assert_eq!(member.machine.stack_named("default", "large"), None);
}

#[test]
fn expired_stage_cannot_be_committed() {
    let mut member = Member::new();
    member.apply(settings(250, |settings| settings.stage_lifetime_ms = 0));
    let stage = request(101);
    let set = (0..8)
        .map(|at| test_resource(&format!("r{at}"), None))
        .collect();
    member.apply(part(stage, 0, None, setting(set)));
    member.apply(CommandKind::FireDeadlines);
    let difference = Difference::new(Consent::Submission);
    let commit = CommitStaged {
        stage,
        parts: 1,
        change: change(1, Change::Create { difference }),
    };
    let outcome = member.apply(CommandKind::CommitStaged(commit)).outcome;
    assert!(
        matches!(
            outcome,
            Outcome::Rejected(Rejection::StageIncomplete { .. })
        ),
        "{outcome:?}"
    );
    assert_eq!(member.machine.stack_named("default", "large"), None);
}

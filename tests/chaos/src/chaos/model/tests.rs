//! Tests the stack model with legal and illegal histories.

use super::*;
use crate::{
    chaos::content::{CloudProtocol, Item, Patch},
    checker::linear::{Budget, Entry, Linearizability, check},
};

fn content(value: u64) -> Content {
    let item = Item {
        value,
        needs: Default::default(),
        mutable: true,
        dialect: CloudProtocol::Fenced,
    };
    Content::from([("r".to_owned(), item)])
}

fn ok(id: u64, revision: u64, changed: bool) -> Outcome {
    Outcome::Ok {
        stack_id: id,
        revision,
        changed,
        index: 0,
    }
}

fn refused(reason: &str) -> Outcome {
    Outcome::Refused(reason.to_owned())
}

fn at(called_ns: u64, returned_ns: u64, did: ClientAction) -> Entry<ClientOperation> {
    let is_unknown = matches!(
        &did,
        ClientAction::Changed {
            outcome: Outcome::Unknown(_),
            ..
        }
    );
    Entry {
        called_ns,
        returned_ns: (!is_unknown).then_some(returned_ns),
        operation: ClientOperation {
            client: "c".to_owned(),
            stack: "s".to_owned(),
            called_ns,
            returned_ns,
            did,
        },
    }
}

fn change_entry(called_ns: u64, request: StackRequest, outcome: Outcome) -> Entry<ClientOperation> {
    on(called_ns, request, None, outcome)
}

fn on(
    called_ns: u64,
    request: StackRequest,
    base: Option<u64>,
    outcome: Outcome,
) -> Entry<ClientOperation> {
    let did = ClientAction::Changed {
        asked: request,
        base,
        outcome,
    };
    at(called_ns, called_ns + 5, did)
}

fn shown(called_ns: u64, id: u64, revision: u64, status: &str) -> Entry<ClientOperation> {
    let seen = StackSummary {
        id,
        revision,
        status: status.to_owned(),
    };
    at(called_ns, called_ns + 5, ClientAction::Shown(Some(seen)))
}

fn read(called_ns: u64, value: u64) -> Entry<ClientOperation> {
    let values = BTreeMap::from([("r".to_owned(), value)]);
    at(called_ns, called_ns + 5, ClientAction::Read(Some(values)))
}

fn is_legal(history: &[Entry<ClientOperation>]) -> bool {
    match check(&StackModel, history, Budget { steps: 10_000 }) {
        Linearizability::Ok => true,
        Linearizability::Illegal => false,
        Linearizability::Undecided => panic!("a history this short must be decided"),
    }
}

fn created() -> Entry<ClientOperation> {
    change_entry(0, StackRequest::Create(content(1)), ok(7, 1, true))
}

fn unknown() -> Outcome {
    Outcome::Unknown("no answer".to_owned())
}

#[test]
fn create_update_rollback_and_delete_are_legal() {
    let history = [
        created(),
        change_entry(
            10,
            StackRequest::Create(content(2)),
            refused("stack_exists"),
        ),
        change_entry(20, StackRequest::Up(content(3)), ok(7, 2, true)),
        change_entry(30, StackRequest::Up(content(3)), ok(7, 2, false)),
        read(40, 3),
        change_entry(
            50,
            StackRequest::Rollback {
                to: 1,
                content: Content::new(),
            },
            ok(7, 3, true),
        ),
        read(60, 1),
        change_entry(70, StackRequest::Pause, ok(7, 3, true)),
        shown(80, 7, 3, "paused"),
        change_entry(90, StackRequest::Resume, ok(7, 3, true)),
        change_entry(100, StackRequest::Delete, ok(7, 4, true)),
        shown(110, 7, 4, "deleting"),
        at(120, 125, ClientAction::Shown(None)),
        change_entry(130, StackRequest::Delete, refused("stack_not_found")),
        change_entry(140, StackRequest::Up(content(9)), ok(11, 1, true)),
    ];
    assert!(is_legal(&history));
}

#[test]
fn stale_or_premature_read_is_illegal() {
    let changed = change_entry(20, StackRequest::Up(content(3)), ok(7, 2, true));
    assert!(!is_legal(&[
        created(),
        changed.clone(),
        shown(30, 7, 1, "converged")
    ]));
    assert!(!is_legal(&[created(), changed.clone(), read(30, 1)]));
    assert!(!is_legal(&[
        created(),
        shown(10, 7, 2, "converged"),
        changed.clone()
    ]));
    assert!(
        is_legal(&[created(), changed.clone(), shown(22, 7, 1, "converged")]),
        "the read overlaps the write"
    );
    assert!(
        !is_legal(&[created(), changed, at(30, 35, ClientAction::Shown(None))]),
        "the stack was never deleted"
    );
}

#[test]
fn lost_update_is_illegal() {
    let both = [
        created(),
        on(20, StackRequest::Up(content(3)), Some(1), ok(7, 2, true)),
        on(21, StackRequest::Up(content(4)), Some(1), ok(7, 2, true)),
    ];
    assert!(!is_legal(&both));
    let late = on(
        21,
        StackRequest::Up(content(4)),
        Some(1),
        refused("base_moved"),
    );
    assert!(is_legal(&[both[0].clone(), both[1].clone(), late.clone()]));
    assert!(
        !is_legal(&[created(), late]),
        "the base revision never moved"
    );
    let deleted = [
        created(),
        change_entry(10, StackRequest::Delete, ok(7, 2, true)),
        on(
            20,
            StackRequest::Patch(Patch::default()),
            Some(1),
            refused("base_moved"),
        ),
    ];
    assert!(
        is_legal(&deleted),
        "base_moved is valid even while the stack is being deleted"
    );
    let patch = |value| {
        StackRequest::Patch(Patch {
            set: content(value),
            ..Patch::default()
        })
    };
    let overwritten = [
        created(),
        change_entry(10, patch(5), ok(7, 2, true)),
        change_entry(20, patch(6), ok(7, 3, true)),
        read(30, 5),
    ];
    assert!(!is_legal(&overwritten));
}

#[test]
fn unknown_change_takes_effect_at_most_once() {
    let late = [
        created(),
        change_entry(10, StackRequest::Up(content(2)), unknown()),
        shown(20, 7, 1, "converged"),
        change_entry(30, StackRequest::Up(content(3)), ok(7, 2, true)),
        read(40, 2),
    ];
    assert!(is_legal(&late));
    assert!(is_legal(&late[..4]));
    let skipped = [
        late[0].clone(),
        late[1].clone(),
        shown(20, 7, 3, "converged"),
    ];
    assert!(!is_legal(&skipped), "one change creates only one revision");
}

#[test]
fn stack_from_unknown_create_keeps_first_observed_id() {
    let create = change_entry(0, StackRequest::Create(content(1)), unknown());
    assert!(is_legal(&[
        create.clone(),
        shown(10, 7, 1, "converged"),
        shown(20, 7, 1, "converged")
    ]));
    assert!(!is_legal(&[
        create,
        shown(10, 7, 1, "converged"),
        shown(20, 8, 1, "converged")
    ]));
}

#[test]
fn deleted_stack_does_not_reappear() {
    let history = [
        created(),
        change_entry(10, StackRequest::Delete, ok(7, 2, true)),
        at(20, 25, ClientAction::Shown(None)),
        shown(30, 7, 2, "deleting"),
    ];
    assert!(!is_legal(&history));
    assert!(is_legal(&history[..3]));
}

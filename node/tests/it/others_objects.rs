//! Objects that somebody else has made: referred to and never touched, or taken over.

use std::sync::Arc;

use crate::engine::{
    NEEDS_REPLACEMENT, World, change, quick, start_alone, submit, try_submit, until,
    until_converged,
};
use anneal_node::Member;
use anneal_proto::v1::{Import, StackOptions, SubmitHeader, Verb};
use anneal_statemachine::command::{Change, CommandKind, Existing};
use anneal_statemachine::id::{RequestId, StackId};
use anneal_statemachine::outcome::{Outcome, Rejection};
use anneal_statemachine::view::{Phase, Status};
use anneal_test_support::eventually_async;

fn template(resources: &str) -> String {
    format!("heat_template_version: 2021-04-16\nresources:\n{resources}")
}

async fn failed(member: &Member, stack: StackId) {
    until(member, stack, Some(Status::Failed)).await;
}

/// What the resource's failure says.
fn said(member: &Member, stack: StackId, resource: &str) -> String {
    use anneal_statemachine::id::Subject;
    use anneal_statemachine::row::{RowKey, RowValue};
    let find = |state: &anneal_statemachine::StateMachine| state.resource_named(stack, resource);
    let id = member.replica().read(find).expect("it is there");
    let rows = member.replica().rows();
    match rows.newest().get(&RowKey::Trouble(Subject::Resource(id))) {
        Ok(Some(RowValue::Trouble(row))) => row.message.to_string(),
        other => panic!("no failure: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_referred_to_is_read_and_never_touched() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(World::new());
    world.place("theirs", "one");
    world.place("other", "two");
    let member = start_alone(quick(directory.path(), &[], "a"), &world).await;
    let with = |theirs: &str| {
        template(&format!(
            "  theirs: {{ type: Test::Thing, {theirs} }}\n  mine: {{ type: Test::Thing, properties: {{ value: {{ get_attr: [theirs, value] }} }} }}\n"
        ))
    };
    let mine = || {
        let things = world.things.lock().unwrap();
        let others = ["theirs", "other"];
        let mut mine = things.iter().filter(|(key, _)| !others.contains(&&***key));
        mine.next().map(|(_, thing)| thing.value.clone())
    };
    let text = with("external_id: thing-theirs");
    let options = StackOptions {
        observe_interval_ms: Some(200),
        ..StackOptions::default()
    };
    let stack = submit(&member, Verb::Create, "web", &text, Some(options)).await;
    until_converged(&member, stack).await;
    assert_eq!(mine().as_deref(), Some("one"));

    let text = with("external_id: thing-other, properties: { value: two }");
    submit(&member, Verb::Update, "web", &text, None).await;
    until_converged(&member, stack).await;
    assert_eq!(mine().as_deref(), Some("two"));
    // Its owner changes it: that is told, and left.
    world.place("other", "changed");
    eventually_async("the drift is told", async || {
        member.replica().read(|state| {
            let resource = state.resource(state.resource_named(stack, "theirs")?)?;
            resource.current?.row.drift
        })
    })
    .await;
    assert_eq!(world.value_of("other").as_deref(), Some("changed"));

    let missing = with("external_id: thing-nowhere");
    submit(&member, Verb::Update, "web", &missing, None).await;
    failed(&member, stack).await;
    let said = said(&member, stack, "theirs");
    assert!(said.contains("under the id thing-nowhere"), "{said}");

    // From a reference to a thing of its own and back.
    let own = with("properties: { value: own }");
    submit(&member, Verb::Update, "web", &own, None).await;
    until_converged(&member, stack).await;
    assert_eq!(world.effects_on("theirs"), ["create"]);
    submit(
        &member,
        Verb::Update,
        "web",
        &with("external_id: thing-theirs"),
        None,
    )
    .await;
    until_converged(&member, stack).await;
    change(&member, "web", Change::Delete { base: None }).await;
    until(&member, stack, None).await;
    assert_eq!(
        world.effects_on("theirs"),
        ["create"],
        "nothing was deleted"
    );
    assert_eq!(world.value_of("theirs").as_deref(), Some("one"));
    assert_eq!(world.value_of("other").as_deref(), Some("changed"));
    member.shutdown().await.unwrap();
}

fn importing(verb: Verb, id: &str) -> SubmitHeader {
    SubmitHeader {
        verb: verb.into(),
        imports: vec![Import {
            resource: "web".into(),
            physical_id: id.into(),
        }],
        ..SubmitHeader::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_imported_is_managed_from_then_on() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(World::new());
    world.place("there", "before");
    let member = start_alone(quick(directory.path(), &[], "a"), &world).await;
    let text = template("  web: { type: Test::Thing, properties: { value: wanted } }\n");
    let header = importing(Verb::Create, "thing-there");
    let stack = try_submit(&member, "s", &text, header).await.unwrap();
    until_converged(&member, stack).await;
    assert_eq!(world.effects_on("web"), ["update"], "nothing was made");
    assert_eq!(world.value_of("there").as_deref(), Some("wanted"));

    // The same again is nothing; another object is refused.
    let entries = member.replica().progress().1;
    let header = importing(Verb::Up, "thing-there");
    try_submit(&member, "s", &text, header).await.unwrap();
    until_converged(&member, stack).await;
    assert!(member.replica().progress().1 <= entries + 1);
    let header = importing(Verb::Up, "thing-other");
    let refused = try_submit(&member, "s", &text, header).await.unwrap_err();
    assert!(
        refused
            .to_string()
            .contains("already has an object: thing-there"),
        "{refused}"
    );
    let header = SubmitHeader {
        imports: vec![Import {
            resource: "wbe".into(),
            physical_id: "thing-there".into(),
        }],
        verb: Verb::Up.into(),
        ..SubmitHeader::default()
    };
    let refused = try_submit(&member, "s", &text, header).await.unwrap_err();
    assert!(refused.to_string().contains("no resource wbe"), "{refused}");

    change(&member, "s", Change::Delete { base: None }).await;
    until(&member, stack, None).await;
    assert_eq!(world.value_of("there"), None);
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_not_there_fails_and_nothing_is_made_instead() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(World::new());
    let member = start_alone(quick(directory.path(), &[], "a"), &world).await;
    let text = template("  web: { type: Test::Thing, properties: { value: wanted } }\n");
    let header = importing(Verb::Create, "thing-there");
    let stack = try_submit(&member, "s", &text, header).await.unwrap();
    failed(&member, stack).await;
    assert!(said(&member, stack, "web").contains("thing-there can't be imported"));
    assert!(world.things.lock().unwrap().is_empty());

    world.place("late", "before");
    let import = |id: &str| CommandKind::Import {
        request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
        stack,
        items: vec![anneal_statemachine::command::Import {
            resource: "web".into(),
            object: Existing {
                physical_id: id.into(),
                ..Existing::default()
            },
        }],
    };
    let taken = member.replica().commit(import("thing-late")).await.unwrap();
    assert_eq!(taken.outcome, Outcome::Taken);
    until_converged(&member, stack).await;
    assert_eq!(world.value_of("late").as_deref(), Some("wanted"));
    let again = member
        .replica()
        .commit(import("thing-other"))
        .await
        .unwrap();
    let why = Rejection::HasObject {
        name: "web".into(),
        physical_id: "thing-late".into(),
    };
    assert_eq!(again.outcome, Outcome::Rejected(why));
    let phase = member.replica().read(|state| {
        let resource = state.resource(state.resource_named(stack, "web")?)?;
        resource.phase
    });
    assert_eq!(phase, Some(Phase::Settled));
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_imported_object_is_not_replaced_until_an_update_has_succeeded() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(World::new());
    world.place("there", "before");
    let member = start_alone(quick(directory.path(), &[], "a"), &world).await;
    let with = |value: &str| {
        template(&format!(
            "  web: {{ type: Test::Thing, properties: {{ value: {value} }} }}\n"
        ))
    };
    let header = importing(Verb::Create, "thing-there");
    let stack = try_submit(&member, "s", &with(NEEDS_REPLACEMENT), header)
        .await
        .unwrap();
    failed(&member, stack).await;
    assert_eq!(world.effects_on("web"), [""; 0]);
    assert_eq!(world.value_of("there").as_deref(), Some("before"));

    for value in ["before", NEEDS_REPLACEMENT] {
        submit(&member, Verb::Update, "s", &with(value), None).await;
        until_converged(&member, stack).await;
    }
    assert_eq!(world.effects_on("web"), ["update", "create", "delete"]);
    member.shutdown().await.unwrap();
}

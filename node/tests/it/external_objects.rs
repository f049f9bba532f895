//! Tests for objects created outside Anneal: read-only references (`external_id`) and imports.

use std::sync::Arc;

use crate::engine::{
    FakeCloud, NEEDS_REPLACEMENT, change, short_lease_config, start_alone, submit, try_submit,
    until_converged, until_status,
};
use anneal_node::Member;
use anneal_proto::v1::{Import, StackOptions, SubmitHeader, Verb};
use anneal_statemachine::command::{
    Change, ChangeStack, CommandKind, Consent, Difference, ExistingObject, PlanItem, PlanPermits,
};
use anneal_statemachine::id::{RequestId, Revision, StackId};
use anneal_statemachine::outcome::{Outcome, Rejection};
use anneal_statemachine::row::ActionSet;
use anneal_statemachine::view::{Phase, Status};
use anneal_test_support::eventually_async;

fn template(resources: &str) -> String {
    format!("heat_template_version: 2021-04-16\nresources:\n{resources}")
}

async fn until_failed(member: &Member, stack: StackId) {
    until_status(member, stack, Some(Status::Failed)).await;
}

/// Returns the failure message of `resource`.
fn failure_message(member: &Member, stack: StackId, resource: &str) -> String {
    use anneal_statemachine::id::RetrySubject;
    use anneal_statemachine::row::{RowKey, RowValue};
    let find = |state: &anneal_statemachine::StateMachine| state.resource_named(stack, resource);
    let id = member
        .replica()
        .read(find)
        .expect("the resource should exist");
    let rows = member.replica().rows();
    match rows
        .newest()
        .get(&RowKey::Retry(RetrySubject::Resource(id)))
    {
        Ok(Some(RowValue::Retry(row))) => row.message.to_string(),
        other => panic!("no failure: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn external_object_is_read_but_never_modified() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    world.insert_unmanaged("theirs", "one");
    world.insert_unmanaged("other", "two");
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let with = |theirs: &str| {
        template(&format!(
            "  theirs: {{ type: Test::Thing, {theirs} }}\n  mine: {{ type: Test::Thing, properties: {{ value: {{ get_attr: [theirs, value] }} }} }}\n"
        ))
    };
    let mine = || {
        let things = world.objects.lock().unwrap();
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
    // An external change is reported as drift but not repaired.
    world.insert_unmanaged("other", "changed");
    eventually_async("the drift is reported", async || {
        member.replica().read(|state| {
            let resource = state.resource(state.resource_named(stack, "theirs")?)?;
            resource.current?.row.drift
        })
    })
    .await;
    assert_eq!(world.value_of("other").as_deref(), Some("changed"));

    let missing = with("external_id: thing-nowhere");
    submit(&member, Verb::Update, "web", &missing, None).await;
    until_failed(&member, stack).await;
    let message = failure_message(&member, stack, "theirs");
    assert!(
        message.contains("exists with the external_id thing-nowhere"),
        "{message}"
    );

    // Without `external_id`, the resource must create its own object. Afterwards, set `external_id`
    // again to switch back to the external object.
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
    change(
        &member,
        "web",
        Change::Delete {
            base: None,
            is_planned: false,
        },
    )
    .await;
    until_status(&member, stack, None).await;
    assert_eq!(
        world.effects_on("theirs"),
        ["create"],
        "no object should be deleted"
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
async fn imported_object_becomes_managed() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    world.insert_unmanaged("there", "before");
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let text = template("  web: { type: Test::Thing, properties: { value: wanted } }\n");
    let header = importing(Verb::Create, "thing-there");
    let stack = try_submit(&member, "s", &text, header).await.unwrap();
    until_converged(&member, stack).await;
    assert_eq!(
        world.effects_on("web"),
        ["update"],
        "no object should be created"
    );
    assert_eq!(world.value_of("there").as_deref(), Some("wanted"));

    // Repeating the import is a no-op. Importing a different object is rejected.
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

    change(
        &member,
        "s",
        Change::Delete {
            base: None,
            is_planned: false,
        },
    )
    .await;
    until_status(&member, stack, None).await;
    assert_eq!(world.value_of("there"), None);
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn import_of_missing_object_fails_without_create() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let text = template("  web: { type: Test::Thing, properties: { value: wanted } }\n");
    let header = importing(Verb::Create, "thing-there");
    let stack = try_submit(&member, "s", &text, header).await.unwrap();
    until_failed(&member, stack).await;
    assert!(failure_message(&member, stack, "web").contains("cannot import thing-there"));
    assert!(world.objects.lock().unwrap().is_empty());

    world.insert_unmanaged("late", "before");
    let import = |id: &str| CommandKind::Import {
        request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
        stack,
        items: vec![anneal_statemachine::command::Import {
            resource: "web".into(),
            object: ExistingObject {
                physical_id: id.into(),
                ..ExistingObject::default()
            },
        }],
    };
    let taken = member.replica().commit(import("thing-late")).await.unwrap();
    assert_eq!(taken.outcome, Outcome::Accepted);
    until_converged(&member, stack).await;
    assert_eq!(world.value_of("late").as_deref(), Some("wanted"));
    let again = member
        .replica()
        .commit(import("thing-other"))
        .await
        .unwrap();
    let rejection = Rejection::HasObject {
        name: "web".into(),
        physical_id: "thing-late".into(),
    };
    assert_eq!(again.outcome, Outcome::Rejected(rejection));
    let phase = member.replica().read(|state| {
        let resource = state.resource(state.resource_named(stack, "web")?)?;
        resource.phase
    });
    assert_eq!(phase, Some(Phase::Settled));
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_object_is_not_replaced_before_first_successful_update() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    world.insert_unmanaged("there", "before");
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let with = |value: &str| {
        template(&format!(
            "  web: {{ type: Test::Thing, properties: {{ value: {value} }} }}\n"
        ))
    };
    let header = importing(Verb::Create, "thing-there");
    let stack = try_submit(&member, "s", &with(NEEDS_REPLACEMENT), header)
        .await
        .unwrap();
    until_failed(&member, stack).await;
    assert_eq!(world.effects_on("web"), [""; 0]);
    assert_eq!(world.value_of("there").as_deref(), Some("before"));

    for value in ["before", NEEDS_REPLACEMENT] {
        submit(&member, Verb::Update, "s", &with(value), None).await;
        until_converged(&member, stack).await;
    }
    assert_eq!(world.effects_on("web"), ["update", "create", "delete"]);
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn marking_an_imported_object_approves_its_replacement() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    world.insert_unmanaged("there", "before");
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let text = template(&format!(
        "  web: {{ type: Test::Thing, properties: {{ value: {NEEDS_REPLACEMENT} }} }}\n"
    ));
    let header = importing(Verb::Create, "thing-there");
    let stack = try_submit(&member, "s", &text, header).await.unwrap();
    until_failed(&member, stack).await;

    let message = failure_message(&member, stack, "web");
    assert!(
        message.ends_with("`anneal resource mark` to request a replacement"),
        "{message}"
    );

    let mark = CommandKind::MarkHealth {
        request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
        stack,
        resource: "web".into(),
        unhealthy: true,
        reason: "approved".into(),
        with_next_change: false,
    };
    let marked = member.replica().commit(mark).await.unwrap();
    assert_eq!(marked.outcome, Outcome::Accepted);
    until_converged(&member, stack).await;
    assert_eq!(world.effects_on("web"), ["delete", "create"]);
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_object_is_replaced_if_a_plan_permits_it() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    world.insert_unmanaged("there", "before");
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let text = template(&format!(
        "  web: {{ type: Test::Thing, properties: {{ value: {NEEDS_REPLACEMENT} }} }}\n"
    ));
    let header = importing(Verb::Create, "thing-there");
    let stack = try_submit(&member, "s", &text, header).await.unwrap();
    until_failed(&member, stack).await;

    let item = PlanItem::new(
        "web",
        ActionSet::REPLACE | ActionSet::CREATE | ActionSet::UPDATE,
    );
    let difference = Difference {
        consent: Consent::Permits(Box::new(PlanPermits {
            items: vec![item],
            configuration: None,
            template_order: Vec::new(),
            is_from_heat: false,
        })),
        ..Difference::new(Consent::TEMPLATE)
    };
    let plan = CommandKind::ChangeStack(ChangeStack {
        request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
        namespace: "default".into(),
        name: "s".into(),
        author: None,
        change: Change::Update {
            base: Revision(1),
            difference,
        },
        credentials: None,
    });
    member.replica().commit(plan).await.unwrap();
    until_converged(&member, stack).await;
    assert_eq!(world.effects_on("web"), ["create", "delete"]);
    member.shutdown().await.unwrap();
}

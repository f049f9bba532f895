//! Tests that a plan warns about real risks, and only about those.

use anneal_client::{Ended, PlanOptions};
use serde_json::{Value, json};

use super::{Fixture, STACK, data_sources::Service, object, options, submission};

#[tokio::test(flavor = "multi_thread")]
async fn retained_object_is_not_shown_as_destroyed() {
    let resources = |zone: &str| {
        let mut disk = object(json!({"zone": zone}));
        disk["deletion_policy"] = json!("retain");
        json!({"disk": disk})
    };
    let fixture = Fixture::with(&resources("a")).await;
    let plan = fixture.plan(&resources("b")).await;
    assert_eq!(plan.actions(), ["replace disk"]);
    let disk = &plan.resources["disk"];
    assert!(
        !disk.stateful && disk.because.contains("retained"),
        "{disk:?}"
    );
    assert_eq!(fixture.apply(&plan).await, ["create disk"]);
    assert!(!fixture.plan(&json!({})).await.resources["disk"].stateful);

    let unretained = json!({"disk": object(json!({"zone": "c"}))});
    let plan = fixture.plan(&unretained).await;
    assert!(plan.resources["disk"].stateful);
    assert_eq!(fixture.apply(&plan).await, ["create disk", "delete disk"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn held_replacement_is_not_planned_after_its_drift_was_undone() {
    let resources = json!({"disk": object(json!({"zone": "a"}))});
    let fixture = Fixture::with(&resources).await;
    fixture.cloud.tamper("disk", "zone", "b");
    assert_eq!(fixture.check_until_held().await, 1);
    let held = fixture.plan_refreshed(&resources).await;
    assert_eq!(held.actions(), ["replace disk"]);

    fixture.cloud.tamper("disk", "zone", "a");
    let plan = fixture.plan_refreshed(&resources).await;
    assert_eq!(plan.actions(), ["update disk"]);
    assert!(plan.resources["disk"].because.contains("was undone"));
    assert_eq!(fixture.plan(&resources).await.actions(), ["update disk"]);
    assert_eq!(fixture.apply(&plan).await, ["update disk"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn replacement_of_an_imported_object_mentions_the_import() {
    let service = Service::start(json!({"id": "1", "size": 2})).await;
    let resources = json!({"db": {"type": "Anneal::Http", "properties": {
        "url": service.url,
        "body": {"size": 1},
        "create": {},
        "read": {"path": "/{id}"},
        "delete": {"path": "/{id}"},
    }}});
    let fixture = Fixture::new().await;
    let import = options(|it| it.submit.imports = vec![("db".into(), "1".into())]);
    let (client, change) = (&fixture.server.client, submission(&resources));
    let reply = client.apply(&change, &import).await.unwrap();
    let ended = fixture.server.wait_for_outcome(STACK, &reply).await;
    assert!(matches!(ended, Ended::Failed(_)), "{ended:?}");
    let db = &fixture.plan(&resources).await.resources["db"];
    assert!(
        db.may_be_replaced && db.because.contains("was imported"),
        "{db:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_guard_of_a_resource_is_a_warning() {
    let with = |key: &str, value: &Value| {
        let mut disk = object(json!({}));
        disk[key] = value.clone();
        json!({"disk": disk})
    };
    let fixture = Fixture::with(&json!({"disk": object(json!({}))})).await;
    for (key, guarded, unguarded, expected) in [
        ("protect", json!(true), json!(false), "`protect`"),
        ("stateful", json!(true), json!(false), "`stateful`"),
        (
            "deletion_policy",
            json!("retain"),
            json!("delete"),
            "retain",
        ),
        (
            "allow_destructive_repair",
            json!(false),
            json!(true),
            "drift repair",
        ),
    ] {
        let plan = fixture.plan(&with(key, &guarded)).await;
        assert_eq!(plan.warnings("guard_removed"), [""; 0], "{key}");
        fixture.apply(&plan).await;
        let plan = fixture.plan(&with(key, &unguarded)).await;
        let warnings = plan.warnings("guard_removed");
        assert!(
            matches!(warnings[..], [it] if it.contains(expected) && it.ends_with(" disk")),
            "{key}: {warnings:?}"
        );
        fixture.apply(&plan).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_guard_of_the_stack_is_a_warning() {
    let resources = json!({"disk": object(json!({}))});
    let fixture = Fixture::with(&resources).await;
    for (protect, allows_repair, expected) in [
        (true, false, None),
        (false, false, Some("lifts the protection")),
        (false, true, Some("drift repair")),
        (false, true, None),
        (false, false, None),
    ] {
        let mut change = submission(&resources);
        change.options.protect = Some(protect);
        change.options.allow_destructive_repair = Some(allows_repair);
        let plan = fixture.try_plan(change, PlanOptions::default());
        let plan = plan.await.unwrap();
        match (&plan.warnings("guard_removed")[..], expected) {
            ([], None) => {}
            ([warning], Some(expected)) if warning.contains(expected) => {}
            other => panic!("{other:?}"),
        }
        fixture.apply(&plan).await;
    }
}

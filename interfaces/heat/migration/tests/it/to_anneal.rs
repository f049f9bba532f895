//! Tests the steps of a move from Heat to Anneal.

use std::os::unix::fs::PermissionsExt as _;

use anneal_heat_migration::Progress;
use serde_json::{Value, json};

use crate::fake_heat::in_project;
use crate::fixture::{Fixture, outages, parameter_update, recorded};

const NAME: &str = "secrets";

async fn start() -> (Fixture, Value, Value) {
    let (fixture, (export, outputs)) = (Fixture::start().await, recorded(NAME));
    fixture.heat.add(NAME, &export);
    (fixture, export, outputs)
}

fn with_password(mut export: Value, password: &str) -> Value {
    export["resources"]["password"]["resource_data"]["value"] = password.into();
    export
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_values_and_member_names_survive_the_move_and_an_update() {
    let (fixture, _, mut outputs) = start().await;
    let plan = fixture.migration().await.plan_import(NAME).await.unwrap();
    assert_eq!(plan.blockers, [""; 0]);
    assert!(plan.warnings.iter().any(|it| it.contains("signal URLs")));
    assert!(fixture.heat.has(NAME) && !fixture.has(NAME).await);

    fixture.import(NAME).await.unwrap();
    assert!(!fixture.heat.has(NAME) && !fixture.backup_file(NAME).exists());
    assert_eq!(fixture.outputs(NAME).await, outputs);
    assert_eq!(fixture.planned_changes(NAME).await, []);
    let again = fixture.migration().await.plan_import(NAME).await.unwrap();
    assert_eq!(again.progress, Progress::Finished);

    let (update, options) = parameter_update(NAME, &[("release", "2")]);
    fixture.converge(&update, &options).await;
    outputs["label"] = "2:not-a-real-token".into();
    assert_eq!(fixture.outputs(NAME).await, outputs);
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn second_run_finishes_an_import_that_was_interrupted_at_any_request() {
    let (fixture, export, outputs) = start().await;
    let mut backups = 0;
    for outage in outages() {
        fixture.heat.state().outage = Some(outage);
        if fixture.import(NAME).await.is_ok() {
            break;
        }
        fixture.assert_safe(NAME).await;
        if let Ok(file) = fixture.backup_file(NAME).metadata() {
            assert_eq!(file.permissions().mode() & 0o777, 0o600);
            backups += 1;
        }
        fixture.import(NAME).await.unwrap();
        assert_eq!(fixture.outputs(NAME).await, outputs, "{outage:?}");
        assert!(!fixture.heat.has(NAME) && !fixture.backup_file(NAME).exists());
        fixture.delete(NAME).await;
        fixture.heat.add(NAME, &export);
    }
    assert!(backups >= 6, "only {backups} outages followed the backup");
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stack_that_changes_after_the_plan_stays_in_heat() {
    let (fixture, export, _) = start().await;
    let migration = fixture.migration().await;
    let plan = migration.plan_import(NAME).await.unwrap();
    fixture.heat.add(NAME, &with_password(export, "changed"));
    let error = migration.apply(plan).await.unwrap_err().to_string();
    assert!(error.contains("has changed"), "{error}");
    assert_eq!(fixture.heat.state().stacks[NAME].status, "CREATE_COMPLETE");
    drop(migration);
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn change_just_before_the_abandon_request_is_adopted() {
    let (fixture, export, _) = start().await;
    fixture.heat.state().last_moment_export = Some(with_password(export, "changed"));
    fixture.import(NAME).await.unwrap();
    assert_eq!(fixture.outputs(NAME).await["password"], "changed");
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn adoption_waits_until_heat_has_released_the_stack() {
    let (fixture, _, outputs) = start().await;
    fixture.heat.state().forbids_abandon = true;
    fixture.import(NAME).await.unwrap_err();
    assert!(!fixture.backup_file(NAME).exists());

    fixture.heat.state().forbids_abandon = false;
    fixture.heat.state().fails_abandon = true;
    for _ in 0..2 {
        let error = fixture.import(NAME).await.unwrap_err().to_string();
        assert!(error.contains("failed to abandon"), "{error}");
        assert!(!fixture.has(NAME).await);
    }
    let elsewhere = fixture.migration_to("other").await.unwrap();
    let error = elsewhere.plan_import(NAME).await.err().unwrap();
    assert!(error.to_string().contains("an earlier move"), "{error}");
    let error = fixture.migration_to("default").await.err().unwrap();
    assert!(
        error.to_string().contains("another stack migration"),
        "{error}"
    );
    drop(elsewhere);

    fixture.heat.state().fails_abandon = false;
    fixture.import(NAME).await.unwrap();
    assert_eq!(fixture.outputs(NAME).await, outputs);
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn project_import_blocks_each_stack_that_would_lose_something() {
    let (fixture, export, _) = start().await;
    let hooks = json!({ "password": { "hooks": ["pre-delete"] } });
    let cases = [
        ("failed", "/status", json!("FAILED"), "CREATE_FAILED"),
        ("suspended", "/action", json!("SUSPEND"), "SUSPEND_COMPLETE"),
        (
            "hooked",
            "/environment/resource_registry/resources",
            hooks,
            "hook",
        ),
        (
            "incomplete",
            "/resources/password/action",
            json!("INIT"),
            "would create",
        ),
        (
            "unknown",
            "/template/resources/label/type",
            json!("My::Type"),
            "My::Type",
        ),
        (
            "orphan",
            "/template/resources/chain/properties/resources",
            json!([]),
            "not imported",
        ),
    ];
    for (name, pointer, value, _) in &cases {
        let mut export = export.clone();
        *export.pointer_mut(pointer).unwrap() = value.clone();
        fixture.heat.add(name, &export);
    }
    let migration = fixture.migration().await;
    let plans = migration.plan_project_import().await.unwrap();
    assert_eq!(plans.len(), cases.len() + 1);
    for plan in plans {
        let (name, blockers) = (plan.name.clone(), plan.blockers.join("\n"));
        let case = cases.iter().find(|case| case.0 == name);
        assert!(
            blockers.contains(case.map_or("", |it| it.3)),
            "{name}: {blockers}"
        );
        assert_eq!(
            migration.apply(plan).await.is_ok(),
            case.is_none(),
            "{name}"
        );
        assert_eq!(fixture.heat.has(&name), case.is_some(), "{name}");
    }

    fixture.heat.add("backed_up", &export);
    fixture.heat.state().has_snapshots = true;
    let plan = migration.plan_import("backed_up").await.unwrap();
    assert!(plan.blockers[0].contains("snapshots"));
    assert!(migration.plan_import("../secrets").await.is_err());
    drop(migration);
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stacks_of_other_projects_stay_in_heat() {
    let (fixture, export, _) = start().await;
    let other = "b".repeat(32);
    fixture.heat.add("theirs", &export);
    fixture
        .heat
        .state()
        .stacks
        .get_mut("theirs")
        .unwrap()
        .export = in_project(export, &other);
    let plans = fixture
        .migration()
        .await
        .plan_project_import()
        .await
        .unwrap();
    assert_eq!(Vec::from_iter(plans.iter().map(|plan| &plan.name)), [NAME]);
    let error = fixture.import("theirs").await.unwrap_err().to_string();
    assert!(
        error.contains("no stack named theirs in project"),
        "{error}"
    );
    let error = fixture
        .migration_to(&other)
        .await
        .err()
        .unwrap()
        .to_string();
    assert!(error.contains("belongs to another project"), "{error}");
    fixture.stop().await;
}

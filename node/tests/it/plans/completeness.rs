//! Tests that a plan lists every action that applying the plan might perform.

use anneal_client::{PlanOptions, v1};
use anneal_test_support::eventually_async;
use serde_json::json;

use super::{
    Fixture, STACK, capacity_of, cloud::IMPOSSIBLE, group, id_of, object, options, submission,
};
use crate::service::{TestServer, up};

#[tokio::test(flavor = "multi_thread")]
async fn unknown_immutable_value_may_replace_transitively() {
    let resources = |zone: &str| {
        json!({
            "net": object(json!({"zone": zone})),
            "port": object(json!({"zone": id_of("net")})),
            "server": object(json!({"image": id_of("port"), "is_strict": true})),
            "lenient": object(json!({"image": id_of("port")})),
            "dns": object(json!({"size": {"address": id_of("server"), "ttl": 60}})),
        })
    };
    let fixture = Fixture::with(&resources("a")).await;
    let plan = fixture.plan(&resources("b")).await;
    let expected = [
        "update dns",
        "update lenient",
        "replace net",
        "may_replace port",
        "may_replace server",
    ];
    assert_eq!(plan.actions(), expected);
    assert_eq!((plan.summary.replace, plan.summary.may_replace), (1, 2));
    let zone = &plan.resources["port"].changes[0];
    assert!(zone.forces_replacement && plan.resources["port"].stateful);
    assert_eq!(zone.unknown_paths, [""]);
    assert_eq!(plan.resources["dns"].changes[0].unknown_paths, ["/address"]);
    let effects = fixture.apply(&plan).await;
    assert!(effects.contains(&"delete server".to_owned()), "{effects:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unchanged_immutable_attribute_causes_no_possible_replacement() {
    let resources = |size: u32| {
        json!({
            "net": object(json!({"zone": "a", "size": size})),
            "port": object(json!({"zone": {"get_attr": ["net", "zone"]}})),
        })
    };
    let fixture = Fixture::with(&resources(1)).await;
    assert_eq!(fixture.plan(&resources(2)).await.actions(), ["update net"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn replacement_behind_many_other_changes_is_found() {
    let resources = |version: u32| {
        let mut resources = json!({"link0": object(json!({"zone": version}))});
        let mut sizes = Vec::new();
        for n in 1..6 {
            let previous = id_of(&format!("link{}", n - 1));
            resources[format!("link{n}")] = object(json!({"zone": previous}));
            resources[format!("input{n}")] = object(json!({"size": version}));
            sizes.push(capacity_of(&format!("input{n}")));
        }
        resources["last"] = object(json!({"size": sizes, "zone": id_of("link5")}));
        resources
    };
    let fixture = Fixture::with(&resources(1)).await;
    let plan = fixture.plan(&resources(2)).await;
    assert!(plan.resources["last"].may_be_replaced, "{plan:#?}");
    fixture.apply(&plan).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_resources_show_their_values_with_secrets_masked() {
    let fixture = Fixture::new().await;
    let template = json!({
        "heat_template_version": "2021-04-16",
        "parameters": {"password": {"type": "string", "hidden": true, "default": "swordfish"}},
        "resources": {
            "net": object(json!({"zone": "a"})),
            "server": object(json!({"zone": id_of("net"), "size": 2, "image": {"get_param": "password"}})),
        },
    });
    let plan = fixture.try_plan(up(STACK, &template.to_string()), PlanOptions::default());
    let plan = plan.await.unwrap();
    let changes = plan.resources["server"].changes.iter();
    let shown: Vec<_> = changes
        .map(|it| (&*it.property, &*it.after, it.unknown, it.hidden))
        .collect();
    let expected = [
        ("image", "\"******\"", false, true),
        ("size", "2", false, false),
        ("zone", "", true, false),
    ];
    assert_eq!(shown, expected);
    assert!(!format!("{:?}", plan.resources).contains("swordfish"));
}

#[tokio::test(flavor = "multi_thread")]
async fn unchanged_stack_has_no_changes_and_reads_only_on_request() {
    let resources = |size: u32| json!({"net": object(json!({"size": size})), "all": group(json!(20), object(json!({})))});
    let fixture = Fixture::with(&resources(1)).await;
    let reads = || std::mem::take(&mut fixture.cloud.state().reads);
    reads();
    let plan = fixture.plan(&resources(1)).await;
    assert!(!plan.summary.has_changes, "{plan:#?}");
    assert!(!plan.summary.refreshed && plan.summary.observed_ms > 0);
    assert_eq!(reads(), 0);
    assert!(fixture.plan(&resources(2)).await.summary.has_changes);
    assert_eq!(reads(), 1, "only the changed object should be read");
    let refreshed = fixture.plan_refreshed(&resources(1)).await;
    assert!(refreshed.summary.refreshed && !refreshed.summary.has_changes);
    assert_eq!(refreshed.summary.plan_id, plan.summary.plan_id);
    assert_eq!(reads(), 21);
}

#[tokio::test(flavor = "multi_thread")]
async fn unobserved_stack_is_refreshed_and_apply_repairs_its_drift() {
    let fixture = Fixture::new().await;
    let mut change = submission(&json!({
        "disk": object(json!({"size": "small"})),
        "port": object(json!({})),
        "server": object(json!({"zone": id_of("port")})),
    }));
    change.options.observe_interval_ms = Some(0);
    fixture.converge(&change).await;
    fixture.cloud.tamper("disk", "size", "large");
    fixture.cloud.vanish("port");
    let plan = fixture.try_plan(change, PlanOptions::default());
    let plan = plan.await.unwrap();
    let expected = ["update disk", "create port", "may_replace server"];
    assert_eq!(plan.actions(), expected);
    assert!(plan.summary.refreshed && plan.summary.drifted == 2);
    let size = &plan.resources["disk"].changes[0];
    assert_eq!((&*size.before, &*size.after), ("\"large\"", "\"small\""));
    let stack = fixture.server.show(STACK).await;
    assert_eq!((&*stack.status, stack.drifted), ("converged", 0));
    assert_eq!(fixture.cloud.take_effects(), [""; 0]);

    let mut effects = fixture.apply(&plan).await;
    effects.sort();
    let expected = [
        "create port",
        "create server",
        "delete server",
        "update disk",
    ];
    assert_eq!(effects, expected);
    assert_eq!(fixture.server.show(STACK).await.revision, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_plans_and_repairs_drift_on_a_host_other_than_the_leaders() {
    let mut fixture = Fixture::new().await;
    let leader = fixture.server.member.address().to_string();
    let follower = TestServer::with(|config| {
        config.join = vec![leader];
        config.host_id = Some("other".into());
    })
    .await;
    fixture.server.client = follower.client.clone();
    eventually_async("the follower's engine is registered", async || {
        let replica = follower.member.replica();
        replica.read(|state| state.engines().count() == 2)
    })
    .await;
    let path = follower.path("page");
    let resources = json!({"page": {
        "type": "Anneal::File",
        "placement": {"host": "other"},
        "properties": {"path": path, "content": "one"},
    }});
    fixture.converge(&submission(&resources)).await;
    std::fs::write(&path, "two").unwrap();
    let plan = fixture.plan_refreshed(&resources).await;
    assert!(plan.summary.refreshed, "{plan:#?}");
    assert_eq!(plan.resources["page"].action, "update");
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "two");
    fixture.apply(&plan).await;
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "one");
}

#[tokio::test(flavor = "multi_thread")]
async fn reported_and_ignored_drift_is_not_planned_for_repair() {
    let mut ignoring = object(json!({"size": "small"}));
    ignoring["ignore_changes"] = json!(["size"]);
    let mut resources = json!({"disk": object(json!({"size": "small"})), "pool": ignoring});
    let fixture = Fixture::with(&resources).await;
    fixture.cloud.tamper("disk", "size", "large");
    fixture.cloud.tamper("pool", "size", "large");
    resources["pool"]["properties"]["size"] = json!("medium");
    let mut change = submission(&resources);
    change.options.drift = v1::DriftPolicy::Report.into();
    let plan = fixture.try_plan(change, options(|it| it.refresh = true));
    let plan = plan.await.unwrap();
    assert_eq!(plan.actions(), [""; 0]);
    assert!(plan.resources["disk"].drifted && !plan.resources["pool"].drifted);
    assert_eq!(fixture.apply(&plan).await, [""; 0]);
    assert_eq!(fixture.server.show(STACK).await.drifted, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn reverting_a_failed_update_is_planned_as_an_update() {
    let resources = |size: &str| json!({"disk": object(json!({"size": size}))});
    let fixture = Fixture::with(&resources("small")).await;
    fixture.fail(&resources(IMPOSSIBLE)).await;
    let plan = fixture.plan(&resources("small")).await;
    assert_eq!(plan.actions(), ["update disk"]);
    assert!(plan.resources["disk"].because.contains("has not completed"));
    assert_eq!(fixture.apply(&plan).await, ["update disk"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn members_of_an_unknown_group_may_be_deleted() {
    let resources = |count: u32, size: u32| {
        json!({
            "quota": object(json!({"size": count})),
            "all": group(capacity_of("quota"), object(json!({"size": size}))),
        })
    };
    let fixture = Fixture::new().await;
    let plan = fixture.plan(&resources(3, 1)).await;
    assert_eq!(plan.summary.unknown_groups, ["all"]);
    assert_eq!(Vec::from_iter(plan.resources.keys()), ["all", "quota"]);
    assert_eq!(fixture.apply(&plan).await.len(), 4);
    let settled = fixture.plan(&resources(3, 1)).await;
    assert!(!settled.summary.has_changes, "{settled:#?}");

    // This change shrinks the group and updates its members. A member may be updated before it is
    // removed, so the number of updates varies and only deletions are counted.
    let plan = fixture.plan(&resources(1, 2)).await;
    assert_eq!(plan.summary.unknown_groups, ["all"]);
    assert_eq!(plan.summary.may_delete, 3);
    let effects = fixture.apply(&plan).await;
    let deletions = effects.iter().filter(|it| it.starts_with("delete"));
    assert_eq!(deletions.count(), 2, "{effects:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn differing_and_unknown_properties_count_as_changed() {
    let fixture = Fixture::with(&json!({"disk": object(json!({"zone": 1, "size": 1}))})).await;
    let disk = object(json!({"zone": 1, "image": [id_of("net")], "is_strict": false}));
    let resources = json!({"net": object(json!({})), "disk": disk});
    let changed = &fixture.plan(&resources).await.resources["disk"].properties;
    assert_eq!(*changed, ["image", "is_strict", "size"]);
}

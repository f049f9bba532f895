//! Tests that drift repair destroys no stateful object until an operator approves, even if a
//! provider lies. The clouds' own records serve as evidence.

use std::{fs, path::Path};

use anneal_client::{StackName, v1};
use anneal_openstack_fake::ServiceType;
use anneal_test_chaos::chaos::content::{CloudConfig, CloudProtocol, Content, Item, template};
use anneal_test_harness::{
    Anneal, Cluster, Plugins, TEST_TIMEOUT,
    cloud::{CallEffect, CloudProcess, JournalEvent},
    eventually, eventually_async,
    openstack::OpenStack,
    provider,
};
use axum::http::Method;
use serde_json::{Value, json};

const STACK: &str = "app";

/// Submits `template` and waits for convergence.
fn up(cluster: &Cluster, anneal: &Anneal, template: &str, observe_interval: &str) {
    fs::write(cluster.dir().join("stack.json"), template).unwrap();
    let interval = format!("--observe-interval={observe_interval}");
    anneal.ok(&["up", STACK, "-f", "stack.json", "--drift=heal", &interval]);
}

/// Runs a drift check. Ignores the exit code, which depends on whether an action is already held
/// for approval.
fn check(anneal: &Anneal) {
    anneal.run(&["stack", "check", STACK]);
}

fn approve(anneal: &Anneal) {
    anneal.ok(&["stack", "approve", STACK, "--yes"]);
}

fn await_converged(anneal: &Anneal) {
    eventually("the stack converges", TEST_TIMEOUT, || {
        let stack = anneal.json(&["stack", "show", STACK])?;
        let is_converged = stack["status"] == "converged";
        is_converged.then_some(()).ok_or_else(|| stack.to_string())
    });
}

/// Waits until exactly the `expected` actions are waiting for approval. Each entry has the form
/// `ACTION RESOURCE`, and the list must be sorted.
async fn await_held(cluster: &Cluster, expected: &[&str]) -> Vec<v1::HeldAction> {
    let client = cluster.connector().client(TEST_TIMEOUT).unwrap();
    eventually_async(&format!("{expected:?} are held"), async || {
        let held = client.list_held(&StackName::new(STACK)).await;
        let held = held.map_err(|error| error.to_string())?;
        let describe = |held: &v1::HeldAction| format!("{} {}", held.action, held.resource);
        let mut actions: Vec<_> = held.iter().map(describe).collect();
        actions.sort();
        if actions == expected {
            Ok(held)
        } else {
            Err(format!("{actions:?}"))
        }
    })
    .await
}

fn start_cloud(cluster: &Cluster) -> CloudProcess {
    let binary = Path::new(env!("CARGO_BIN_EXE_cloud"));
    CloudProcess::start(binary, cluster.dir(), "127.0.0.1").unwrap()
}

/// Returns a template of HTTP objects that cannot be updated in place. Each pair holds a resource's
/// name and the names of the resources that it references.
fn http_template(cloud: &CloudProcess, objects: &[(&str, &[&str])]) -> String {
    let declare = |(name, needs): &(&str, &[&str])| {
        let item = Item {
            value: 1,
            needs: needs.iter().map(|&need| need.to_owned()).collect(),
            mutable: false,
            dialect: CloudProtocol::Fenced,
        };
        ((*name).to_owned(), item)
    };
    let content: Content = objects.iter().map(declare).collect();
    let config = CloudConfig {
        url: cloud.url().to_owned(),
        has_provider: false,
    };
    template(&content, STACK, &config)
}

/// Returns the creates, updates and deletes in the cloud's journal, such as `created o1`.
fn writes(cloud: &CloudProcess) -> Vec<String> {
    let records = cloud.journal().unwrap().into_iter();
    let describe = |event| match event {
        JournalEvent::Effect(CallEffect::Created { id, .. }) => Some(format!("created {id}")),
        JournalEvent::Effect(CallEffect::Updated { id, .. }) => Some(format!("updated {id}")),
        JournalEvent::Effect(CallEffect::Deleted { id }) => Some(format!("deleted {id}")),
        _ => None,
    };
    records.filter_map(|record| describe(record.what)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn repairing_deleted_port_replaces_server_only_after_approval() {
    let cloud = OpenStack::fake().await.unwrap();
    let fake = cloud.fake.as_ref().unwrap();
    let cluster = Cluster::start_with(cloud.variables.clone(), 1, &[]);
    let anneal = cluster.anneal();
    let template = json!({
        "heat_template_version": "2021-04-16",
        "resources": {
            "net": { "type": "OS::Neutron::Net" },
            "subnet": {
                "type": "OS::Neutron::Subnet",
                "properties": { "network": { "get_resource": "net" }, "cidr": "10.0.0.0/24" },
            },
            "port": {
                "type": "OS::Neutron::Port",
                "depends_on": "subnet",
                "properties": { "network": { "get_resource": "net" } },
            },
            "server": {
                "type": "OS::Nova::Server",
                "properties": {
                    "image": "tiny",
                    "flavor": "m1.nano",
                    "networks": [{ "port": { "get_resource": "port" } }],
                    "user_data_format": "RAW",
                    "user_data": { "get_resource": "port" },
                },
            },
        },
    });
    up(&cluster, &anneal, &template.to_string(), "0");
    let id_of = |resource| {
        let shown = anneal.json(&["resource", "show", STACK, resource]).unwrap();
        shown["physical_id"].as_str().unwrap().to_owned()
    };
    let (port, server) = (id_of("port"), id_of("server"));
    let server_deletions = || {
        let journal = fake.journal().into_iter();
        let deletions = journal.filter(|call| call.method == "DELETE");
        let path = format!("/servers/{server}");
        deletions.filter(|call| call.path.ends_with(&path)).count()
    };

    let path = format!("ports/{port}");
    let deleted = cloud.request(Method::DELETE, &ServiceType::Network, &path, Value::Null);
    deleted.await.unwrap();
    check(&anneal);
    let held = await_held(&cluster, &["replace server"]).await;
    assert_eq!(held[0].physical_id, server);
    assert_ne!(id_of("port"), port, "the port needs no approval");
    let explanation = anneal.run(&["stack", "explain", STACK]).out;
    assert!(explanation.contains("approve"), "{explanation}");
    let unconfirmed = anneal.run(&["stack", "approve", STACK]);
    assert_ne!(unconfirmed.code, 0, "{unconfirmed:?}");
    await_held(&cluster, &["replace server"]).await;
    assert_eq!(server_deletions(), 0);

    approve(&anneal);
    await_converged(&anneal);
    assert_ne!(id_of("server"), server);
    assert_ne!(server_deletions(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_that_always_replaces_needs_approval_for_each_replacement() {
    let plugins = Plugins::with(provider()).unwrap();
    let cluster = Cluster::start_with(plugins.variables(), 1, &[]);
    let anneal = cluster.anneal().with_variables(plugins.variables());
    let cloud = start_cloud(&cluster);
    // Make the provider demand a needless replacement. With the `forget_place` fault, reads omit
    // the immutable attribute `place`. The attribute then looks changed, so every plan replaces the
    // object.
    let template = json!({
        "heat_template_version": "2021-04-16",
        "providers": {
            "rehearsal": { "source": "anneal/rehearsal", "config": { "endpoint": cloud.url() } },
        },
        "resources": {
            "gateway": {
                "type": "rehearsal_thing",
                "properties": {
                    "name": "gateway",
                    "place": "office",
                    "fault": "forget_place",
                    "while_file": cluster.dir(),
                },
            },
        },
    });
    fs::write(cluster.dir().join("stack.json"), template.to_string()).unwrap();
    anneal.submit(&[STACK, "-f", "stack.json", "--observe-interval=200ms"]);
    await_held(&cluster, &["replace gateway"]).await;
    assert_eq!(writes(&cloud), ["created o1"]);

    approve(&anneal);
    eventually_async("the new object is held too", async || {
        await_held(&cluster, &["replace gateway"]).await[0].physical_id == "o2"
    })
    .await;
    assert_eq!(writes(&cloud), ["created o1", "deleted o1", "created o2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn mass_disappearance_is_held_until_the_objects_reappear() {
    let cluster = Cluster::start(1, &[]);
    let (anneal, cloud) = (cluster.anneal(), start_cloud(&cluster));
    let names = ["a", "b", "c", "d", "e", "f"];
    let template = http_template(&cloud, &names.map(|name| (name, &[][..])));
    up(&cluster, &anneal, &template, "0");
    let (created, objects) = (writes(&cloud), cloud.inventory().await.unwrap());

    for object in &objects {
        cloud.set_hidden(&object.id, true).await.unwrap();
    }
    check(&anneal);
    let expected = names.map(|name| format!("recreate {name}"));
    await_held(&cluster, &expected.each_ref().map(String::as_str)).await;
    assert_eq!(writes(&cloud), created);

    for object in &objects {
        cloud.set_hidden(&object.id, false).await.unwrap();
    }
    anneal.ok(&["stack", "check", STACK]);
    await_held(&cluster, &[]).await;
    await_converged(&anneal);
    assert_eq!(writes(&cloud), created);

    // Check that Anneal still tracks the original objects: deleting the stack must remove all of
    // them from the cloud.
    anneal.ok(&["stack", "delete", STACK, "--wait"]);
    assert_eq!(cloud.inventory().await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn hold_survives_loss_of_leader() {
    let mut cluster = Cluster::start(3, &[]);
    let (anneal, cloud) = (cluster.anneal(), start_cloud(&cluster));
    let template = http_template(&cloud, &[("base", &[]), ("data", &["base"])]);
    up(&cluster, &anneal, &template, "0");
    cloud.set_hidden("o1", true).await.unwrap();
    check(&anneal);
    let held = await_held(&cluster, &["replace data"]).await;

    let leader = cluster.leader();
    cluster.members[leader].kill();
    assert_eq!(await_held(&cluster, &["replace data"]).await, held);
    assert_eq!(writes(&cloud), ["created o1", "created o2", "created o3"]);

    approve(&anneal);
    await_converged(&anneal);
    assert_eq!(writes(&cloud)[3..], ["created o4", "deleted o2"]);
}

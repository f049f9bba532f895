//! Tests migrations between Heat and Anneal for stacks that manage objects in a fake OpenStack.

use anneal_client::{RequestId, StackName, Submission, SubmitOptions, Text};
use anneal_openstack_fake::{FakeOpenStack, Fault};
use regex::Regex;
use serde_json::{Map, Value, json};

use crate::fixture::{Fixture, parameter_update, recorded};

async fn start() -> (Fixture, FakeOpenStack) {
    let (mut fixture, cloud) = (Fixture::start().await, FakeOpenStack::start().await);
    log_in(&mut fixture, cloud.env());
    (fixture, cloud)
}

/// Makes later stacks use the credentials in the `OS_*` `variables`.
fn log_in(fixture: &mut Fixture, variables: Vec<(&str, String)>) {
    let auth = variables
        .into_iter()
        .filter(|(name, _)| *name != "OS_REGION_NAME");
    let auth = auth.map(|(name, value)| (name[3..].to_lowercase(), Value::from(value)));
    let config = json!({ "auth": auth.collect::<Map<_, _>>() });
    let providers = json!({ "openstack": { "source": "openstack", "config": config } });
    fixture.environments = vec![json!({ "providers": providers }).to_string()];
}

/// Applies a template with the given `resources` in Anneal.
async fn apply(fixture: &Fixture, name: &str, resources: Value) {
    let template = json!({ "heat_template_version": "2021-04-16", "resources": resources });
    let mut up = Submission::up(StackName::new(name), "template", template.to_string());
    up.environments = vec![Text::new("providers", fixture.environments[0].clone())];
    fixture.converge(&up, &SubmitOptions::default()).await;
}

/// Returns the ids of a stack's cloud objects, sorted by path.
fn object_ids(export: &Value) -> Vec<String> {
    let mut resources: Vec<_> = export["resources"]
        .as_object()
        .into_iter()
        .flatten()
        .collect();
    resources.sort_by_key(|(name, _)| *name);
    let ids = resources.into_iter().flat_map(|(_, resource)| {
        let is_object = |kind: &str| !kind.starts_with("OS::Heat::");
        match resource["resource_id"].as_str() {
            Some(id) if resource["type"].as_str().is_some_and(is_object) => vec![id.to_owned()],
            _ => object_ids(resource),
        }
    });
    ids.collect()
}

/// Recreates a stack from an export that was recorded from real Heat: creates the objects in the
/// fake cloud, and adds the stack to the fake Heat. Returns the export and the outputs, updated
/// with the ids of the new objects.
async fn create_in_heat(fixture: &Fixture, name: &str) -> (Value, Value) {
    let (export, outputs) = recorded(name);
    let stack = StackName::new(name);
    let mut up = Submission::up(stack, "template", export["template"].to_string());
    let mut environment = export["environment"].clone();
    environment.as_object_mut().unwrap().remove("event_sinks");
    environment["resource_registry"]["OS::Heat::SoftwareDeployment"] = "OS::Heat::None".into();
    up.environments = vec![
        Text::new("recorded", environment.to_string()),
        Text::new("providers", fixture.environments[0].clone()),
    ];
    for (path, content) in export["files"].as_object().unwrap() {
        (up.files).push(Text::new(path, content.as_str().unwrap().to_owned()));
    }
    // Create the objects with a separate cluster. Like objects that Heat created, they must not
    // carry the ownership tags of the cluster under test.
    let creator = Fixture::start().await;
    creator.converge(&up, &SubmitOptions::default()).await;
    let created = object_ids(&creator.exported(name).await);
    creator.stop().await;

    let uuid = Regex::new("[0-9a-f]{8}-[0-9a-f-]{27}").unwrap();
    let mut text = json!([export, outputs]).to_string();
    assert_eq!(object_ids(&export).len(), created.len());
    for (old, new) in object_ids(&export).iter().zip(&created) {
        // Check that the exported ids have the same format as those recorded from real Heat. Moving
        // a stack back to Heat depends on that format.
        assert_eq!(uuid.replace_all(old, "ID"), uuid.replace_all(new, "ID"));
        for (old, new) in uuid.find_iter(old).zip(uuid.find_iter(new)) {
            text = text.replace(old.as_str(), new.as_str());
        }
    }
    let (export, outputs): (Value, Value) = serde_json::from_str(&text).unwrap();
    fixture.heat.add(name, &export);
    (export, outputs)
}

/// Returns the requests since `start` that changed the cloud, as text.
fn writes(cloud: &FakeOpenStack, start: usize) -> Vec<String> {
    let requests = cloud.journal().into_iter().skip(start);
    let writes = requests.filter(|it| it.method != "GET" && it.service != "identity");
    writes
        .map(|it| format!("{} {} {}", it.method, it.path, it.body))
        .collect()
}

/// Imports a stack. Asserts that the preview does not change the cloud, and that the import writes
/// only ownership tags.
async fn import_unchanged(fixture: &Fixture, cloud: &FakeOpenStack, name: &str) {
    let start = cloud.journal().len();
    let plan = fixture.migration().await.plan_import(name).await.unwrap();
    assert_eq!(plan.blockers, [""; 0]);
    assert_eq!(writes(cloud, start), [""; 0]);
    fixture.import(name).await.unwrap();
    assert_eq!(fixture.planned_changes(name).await, []);
    let tag = r#"^\w+ \S+ \{("\w+":\{)?"(description|anneal)":"[^"]*"\}\}?$"#;
    let tag = Regex::new(tag).unwrap();
    for write in writes(cloud, start) {
        assert!(tag.is_match(&write), "{write}");
    }
}

/// Counts the objects in the fake cloud, excluding security group rules and objects named
/// `default`.
fn object_count(cloud: &FakeOpenStack) -> usize {
    let inventory = cloud.inventory();
    let kinds = inventory.as_object().unwrap().iter();
    let kinds = kinds.filter(|(kind, _)| *kind != "security_group_rules");
    let objects = kinds.flat_map(|(_, objects)| objects.as_array().unwrap());
    objects.filter(|object| object["name"] != "default").count()
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_stacks_and_deployments_move_with_tags_as_the_only_writes() {
    let (fixture, cloud) = start().await;
    let initial = object_count(&cloud);
    let (export, outputs) = create_in_heat(&fixture, "shop").await;
    let id = export["resources"]["database_setup"]["resource_id"].as_str();
    let path = format!("software_deployments/{}", id.unwrap());
    let deployment = json!({ "output_values": { "result": "ready" } });
    fixture.heat.state().objects.insert(path, deployment);

    // The warning must also name the frontend servers, which run an agent but have no deployments
    // yet.
    let plan = fixture.migration().await.plan_import("shop").await.unwrap();
    let warning = plan.warnings.iter().find(|it| it.contains("polling Heat"));
    let (servers, _) = warning.unwrap().split_once(':').unwrap();
    assert_eq!(servers.matches("/server").count(), 3, "{servers}");

    import_unchanged(&fixture, &cloud, "shop").await;
    assert_eq!(fixture.outputs("shop").await, outputs);
    let server = &fixture.exported("shop").await["resources"]["database"]["resources"]["server"];
    let ports = server["resource_data"]["internal_ports"].as_str().unwrap();
    assert_eq!(ports.matches("\"id\"").count(), 1, "{ports}");

    let (update, options) = parameter_update("shop", &[("workers", "3"), ("release", "2")]);
    fixture.converge(&update, &options).await;
    let updated = fixture.outputs("shop").await;
    assert_eq!(updated["workers"].as_array().unwrap().len(), 3);
    for name in ["private_key", "frontend_secrets", "setup_result"] {
        assert_eq!(updated[name], outputs[name], "{name}");
    }
    fixture.delete("shop").await;
    assert_eq!(object_count(&cloud), initial);
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn links_keep_their_ids_on_a_round_trip() {
    let (fixture, cloud) = start().await;
    for name in ["web-server", "moving-volume"] {
        let (export, _) = create_in_heat(&fixture, name).await;
        import_unchanged(&fixture, &cloud, name).await;
        let start = cloud.journal().len();
        fixture.export(name).await.unwrap();
        assert_eq!(writes(&cloud, start), [""; 0]);
        let returned = fixture.heat.state().stacks[name].export.clone();
        assert_eq!(object_ids(&returned), object_ids(&export));
        let data = "/resources/key/resource_data";
        assert_eq!(returned.pointer(data), export.pointer(data));
        assert_eq!(returned["environment"].get("providers"), None);
    }
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stack_that_returns_to_its_cluster_still_deletes_its_implicit_ports() {
    let (fixture, cloud) = start().await;
    let initial = object_count(&cloud);
    let template = "
heat_template_version: 2021-04-16
resources:
  web:
    type: OS::Nova::Server
    properties:
      image: tiny
      flavor: m1.nano
      networks: [{network: private, port_extra_properties: {admin_state_up: true}}]
";
    let mut up = Submission::up(StackName::new("web"), "web.yaml", template);
    up.environments = vec![Text::new("providers", fixture.environments[0].clone())];
    fixture.converge(&up, &SubmitOptions::default()).await;
    fixture.export("web").await.unwrap();
    let server = fixture.heat.state().stacks["web"].export["resources"]["web"].clone();
    let port = format!("port-of-{}", server["resource_id"].as_str().unwrap());
    let ports = json!([{ "id": port }]).to_string();
    assert_eq!(server["resource_data"]["external_ports"], ports);
    import_unchanged(&fixture, &cloud, "web").await;
    fixture.delete("web").await;
    assert_eq!(object_count(&cloud), initial);
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_blocks_a_stack_whose_objects_would_change() {
    let (fixture, cloud) = start().await;
    let (export, _) = create_in_heat(&fixture, "web-server").await;
    let start = cloud.journal().len();
    let gone = json!("00000000-0000-4000-8000-000000000000");
    let stack_id = json!({ "get_param": "OS::stack_id" });
    for (pointer, key, value, expected) in [
        (
            "/template/resources/subnet/properties",
            "cidr",
            json!("10.0.0.0/8"),
            "subnet: `cidr`",
        ),
        (
            "/resources/server",
            "resource_id",
            gone,
            "server: nothing to import: there is no",
        ),
        (
            "/template/resources/port/properties",
            "name",
            stack_id,
            "port: Anneal would update name",
        ),
    ] {
        let mut export = export.clone();
        export.pointer_mut(pointer).unwrap()[key] = value;
        fixture.heat.add("web-server", &export);
        let error = fixture.import("web-server").await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert!(fixture.heat.has("web-server"));
    }
    assert_eq!(writes(&cloud, start), [""; 0]);

    let mut migration = fixture.migration().await;
    migration.accept_changes = true;
    let plan = migration.plan_import("web-server").await.unwrap();
    let last_backup = async {
        loop {
            if let Some(path) = migration.backup_file("web-server") {
                let text = std::fs::read(&path).unwrap();
                let backup: Value = serde_json::from_slice(&text).unwrap();
                if backup["anneal_move"]["adopted_id"].is_u64() {
                    break (path, text);
                }
            }
            tokio::task::yield_now().await;
        }
    };
    let (applied, (path, text)) = tokio::join!(migration.apply(plan), last_backup);
    applied.unwrap();
    assert_eq!(fixture.planned_changes("web-server").await, []);
    // A run that is killed while drift repair is on leaves its backup, and the next run finishes.
    std::fs::write(&path, text).unwrap();
    let mut repairing = Submission::new(
        anneal_client::v1::Verb::Update,
        StackName::new("web-server"),
        Text::new("", ""),
    );
    (repairing.options).set_drift(anneal_client::v1::DriftPolicy::Heal);
    let options = SubmitOptions {
        keep_absent: true,
        ..SubmitOptions::default()
    };
    let submitted = fixture.client.submit_with(&repairing, &options).await;
    submitted.unwrap();
    let plan = migration.plan_import("web-server").await.unwrap();
    migration.apply(plan).await.unwrap();
    assert!(!path.exists());
    drop(migration);
    // The accepted change is applied, and later drift is only reported.
    assert_eq!(fixture.planned_changes("web-server").await, []);
    let stack = StackName::new("web-server");
    let stack = fixture
        .client
        .show_stack(&stack, Default::default())
        .await
        .unwrap();
    assert_eq!(
        stack.options.unwrap().drift(),
        anneal_client::v1::DriftPolicy::Report
    );
    // Add a second Heat stack with the same objects. Importing that stack must fail, because an
    // Anneal stack now owns the objects.
    fixture.heat.add("copy", &export);
    let error = fixture.import("copy").await.unwrap_err().to_string();
    assert!(error.contains("already owns"), "{error}");
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn key_pairs_of_different_users_move_under_the_same_name() {
    let (mut fixture, cloud) = start().await;
    let key = json!({ "key": { "type": "OS::Nova::KeyPair", "properties": { "name": "ci" } } });
    for (name, variables) in [("first", cloud.env()), ("second", cloud.admin_env())] {
        log_in(&mut fixture, variables);
        apply(&fixture, name, key.clone()).await;
        fixture.export(name).await.unwrap();
        import_unchanged(&fixture, &cloud, name).await;
    }
    let export = fixture.exported("second").await;
    fixture.heat.add("copy", &export);
    assert!(
        fixture.import("copy").await.is_err(),
        "the pair has an owner"
    );
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stack_cannot_be_deleted_until_it_has_adopted_its_objects() {
    let (fixture, cloud) = start().await;
    let initial = object_count(&cloud);
    apply(
        &fixture,
        "s",
        json!({ "net": { "type": "OS::Neutron::Net" } }),
    )
    .await;
    fixture.export("s").await.unwrap();
    cloud.fault(Fault::on("network", "PUT", "/networks/").refused(403));
    fixture.import("s").await.unwrap_err();
    let (id, stack) = (RequestId::fresh(), StackName::new("s"));
    let refused = fixture.client.delete_stack(&id, &stack, None).await;
    let error = refused.unwrap_err().to_string();
    assert!(
        error.contains("has not adopted the object of net"),
        "{error}"
    );

    cloud.clear_faults();
    fixture.import("s").await.unwrap();
    fixture.delete("s").await;
    assert_eq!(object_count(&cloud), initial);
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn external_resource_moves_to_heat_only_with_a_literal_id() {
    let (fixture, cloud) = start().await;
    let inventory = cloud.inventory();
    let mut networks = inventory["networks"].as_array().unwrap().iter();
    let id = &networks.find(|net| net["name"] == "private").unwrap()["id"];
    let external = |id: &Value| json!({ "net": { "type": "OS::Neutron::Net", "external_id": id } });
    apply(&fixture, "s", external(&json!({ "list_join": ["", [id]] }))).await;
    let error = fixture.export("s").await.unwrap_err().to_string();
    assert!(error.contains("without a physical ID"), "{error}");
    assert!(fixture.has("s").await);

    apply(&fixture, "s", external(id)).await;
    fixture.export("s").await.unwrap();
    let export = fixture.heat.state().stacks["s"].export.clone();
    assert_eq!(export["resources"]["net"]["resource_id"], *id);
    import_unchanged(&fixture, &cloud, "s").await;
    fixture.stop().await;
}

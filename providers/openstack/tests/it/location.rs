//! Tests that equivalent configurations resolve to the same location, and that a session in another
//! location cannot modify an object.

use anneal_provider::{Applied, HandoverStep, IdScope, PlannedAction, PropertyDigests};
use serde_json::{Value, json};

use crate::engine::{Engine, KEY_PAIR, NET, Resource, VOLUME};
use crate::front::Front;
use crate::support::{Cloud, done, writes_during};

fn set_region(config: &mut Value, region: impl Into<Value>) {
    config["region_name"] = region.into();
}

async fn assert_stays(engine: &Engine<'_>, resource: &Resource) -> Resource {
    let config = &engine.config;
    let plan = engine.plan(resource).await;
    assert_eq!(plan, Ok(PlannedAction::Nothing), "{config}");
    assert_eq!(engine.exists(resource).await, Ok(true), "{config}");
    let object = done(
        engine
            .update(resource)
            .await
            .expect("the update should succeed"),
    );
    assert_eq!(object.physical_id, resource.made.physical_id);
    Resource {
        made: object,
        ..resource.clone()
    }
}

async fn assert_moves(engine: &Engine<'_>, resource: &Resource) {
    let plan = engine.plan(resource).await;
    assert!(
        matches!(plan, Ok(PlannedAction::Replace { .. })),
        "{plan:?}"
    );
    let update = engine.update(resource).await;
    assert!(
        matches!(update, Ok(Applied::NeedsReplace { .. })),
        "{update:?}"
    );
    assert!(engine.exists(resource).await.is_err());
    assert!(engine.delete(resource).await.is_err());
}

#[tokio::test]
async fn respelled_configuration_changes_nothing() {
    let cloud = Cloud::start().await;
    let (named, fake) = Engine::on(&cloud);
    let projects = fake.inventory()["projects"].take();
    let mut projects = projects
        .as_array()
        .expect("the inventory lists projects")
        .iter();
    let project = projects.find(|it| it["name"] == "demo").expect("demo");
    let url = fake.auth_url();
    let unnamed = named.with(|config| set_region(config, Value::Null));
    let spellings = [
        named.with(|_| {}),
        unnamed.with(|_| {}),
        named.with(|config| config["auth"]["auth_url"] = format!("{url}/").into()),
        named.with(|config| config["auth"]["auth_url"] = url.trim_end_matches("/v3").into()),
        named.with(|config| config["interface"] = "admin".into()),
        unnamed.with(|config| config["interface"] = "internal".into()),
        named.with(|config| {
            config["auth"]["project_name"] = Value::Null;
            config["auth"]["project_id"] = project["id"].clone();
        }),
    ];
    for creator in [&named, &unnamed] {
        let volume = creator.create("data", VOLUME, json!({ "size": 1 })).await;
        for stored in [volume.clone(), volume.clone().in_first_release_format()] {
            for engine in &spellings {
                assert_stays(engine, &stored).await;
            }
        }
        named
            .delete(&volume)
            .await
            .expect("the delete should succeed");
        let stored = volume.in_first_release_format();
        for engine in &spellings {
            assert_eq!(engine.exists(&stored).await, Ok(false));
        }
    }
}

#[tokio::test]
async fn plan_and_update_agree_on_a_declared_move() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    fake.add_region("RegionTwo");
    let volume = engine.create("data", VOLUME, json!({ "size": 1 })).await;
    for stored in [volume.clone(), volume.clone().in_first_release_format()] {
        assert_moves(&engine.with(|it| set_region(it, "RegionTwo")), &stored).await;
        assert_moves(&engine.as_user("admin", "admin"), &stored).await;
    }
    let misspelled = engine.with(|config| set_region(config, "RegionOme"));
    assert!(misspelled.plan(&volume).await.is_err());
    misspelled.assert_refuses(&volume).await;
    assert_eq!(engine.exists(&volume).await, Ok(true));
}

#[tokio::test]
async fn wrong_project_is_refused_even_if_other_settings_changed() {
    let cloud = Cloud::start().await;
    let (engine, _) = Engine::on(&cloud);
    let volume = engine.create("data", VOLUME, json!({ "size": 1 })).await;
    // Simulate credentials that lead to the wrong project, while the user has edited only the
    // region setting. To do so, log in to another project, and make the stored configuration
    // digests match that login except for the region. The provider must refuse instead of treating
    // this as an intended move.
    let other = engine.as_user("admin", "admin");
    let mut auth_config = other.config["auth"]
        .as_object()
        .expect("`auth` is a JSON object")
        .clone();
    auth_config.retain(|key, _| key == "auth_url" || key.starts_with("project"));
    let auth_config = json!(PropertyDigests::of(&auth_config));
    let stored = volume.edited(|private| private["asked"] = auth_config);
    assert!(other.plan(&stored).await.is_err());
    other.assert_refuses(&stored).await;
}

#[tokio::test]
async fn new_default_region_does_not_make_objects_vanish() {
    let cloud = Cloud::start().await;
    let (named, fake) = Engine::on(&cloud);
    let unnamed = named.with(|config| set_region(config, Value::Null));
    let volume = unnamed.create("data", VOLUME, json!({ "size": 1 })).await;
    let old = volume.clone().in_first_release_format();
    fake.add_region("RegionTwo");
    let restarted = unnamed.with(|_| {});
    for stored in [&volume, &old] {
        let failure = restarted.assert_refuses(stored).await;
        assert!(failure.message.contains("RegionOne"), "{failure}");
        assert_moves(&named.with(|it| set_region(it, "RegionTwo")), stored).await;
        let migrated = assert_stays(&named, stored).await;
        let private: Value = serde_json::from_slice(&migrated.made.private).expect("JSON");
        assert_eq!(private["location"]["region"], "RegionOne");
    }
    named.delete(&old).await.expect("the delete should succeed");
    assert_eq!(named.exists(&old).await, Ok(false));
}

#[tokio::test]
async fn endpoint_of_another_deployment_is_refused() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    fake.add_region("RegionTwo");
    let net = engine.create("net", NET, json!({})).await;
    let url = fake
        .auth_url()
        .replace("identity/v3", "RegionTwo/network/v2.0");
    let misdirected = engine.with(|config| config["network_endpoint_override"] = url.into());
    misdirected.assert_refuses(&net).await;
}

#[tokio::test]
async fn adding_or_removing_an_endpoint_override_changes_nothing() {
    let cloud = Cloud::start().await;
    let (direct, fake) = Engine::on(&cloud);
    let front = Front::start(fake).await;
    let overridden = direct.with(|config| {
        let url = format!("{}/volume/v3/%(project_id)s", front.url);
        config["volumev3_endpoint_override"] = url.into();
        config["interface"] = "internalURL".into();
        // Change `auth_url` too, so that the configuration looks like an intended move. If the
        // provider mistook the overridden endpoint for a new location, it would then plan a
        // replacement and fail the test.
        config["auth"]["auth_url"] = format!("{}/identity", front.url).into();
    });
    let volume = direct.create("data", VOLUME, json!({ "size": 1 })).await;
    let volume = assert_stays(&overridden, &volume).await;
    let mut exchanges = front.take_exchanges().into_iter();
    assert!(exchanges.any(|it| it.path.ends_with(&volume.made.physical_id)));
    assert_stays(&direct, &volume).await;
}

#[tokio::test]
async fn renamed_region_and_new_url_are_the_same_place() {
    let cloud = Cloud::start().await;
    let (engine, _) = Engine::on(&cloud);
    let net = engine.create("net", NET, json!({})).await;
    let stored = net.edited(|private| {
        private["location"]["region"] = "FormerName".into();
        private["location"]["endpoints"] = json!(["former.invalid:9696"]);
    });
    assert_stays(&engine, &stored).await;
    engine
        .delete(&stored)
        .await
        .expect("the delete should succeed");
    assert_eq!(engine.exists(&stored).await, Ok(false));
}

#[tokio::test]
async fn keystone_objects_belong_to_no_project_or_region() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    fake.add_region("RegionTwo");
    let admin = engine.as_user("admin", "admin");
    let project = "OS::Keystone::Project";
    let project = admin.create("project", project, json!({})).await;
    for stored in [project.clone(), project.in_first_release_format()] {
        assert_stays(&admin.as_user("admin", "demo"), &stored).await;
        assert_stays(&admin.with(|it| set_region(it, "RegionTwo")), &stored).await;
    }
}

#[tokio::test]
async fn object_that_only_administrators_see_is_not_absent_for_a_member() {
    let cloud = Cloud::start().await;
    let (member, fake) = Engine::on(&cloud);
    let admin = member.as_user("admin", "demo");
    let other_project = fake.inventory()["projects"][0]["id"].take();
    let properties = json!({ "tenant_id": other_project });
    let net = admin.create("net", NET, properties).await;
    member.assert_refuses(&net).await;
    admin.delete(&net).await.expect("the delete should succeed");
    assert_eq!(admin.exists(&net).await, Ok(false));
}

#[tokio::test]
async fn handover_to_another_location_leaves_the_predecessor_untouched() {
    let cloud = Cloud::start().await;
    let (engine, _) = Engine::on(&cloud);
    let port = json!({ "network": "private" });
    let port = engine.create("port", "OS::Neutron::Port", port).await;
    let networks = json!([{ "port": port.made.physical_id }]);
    let vm = json!({ "image": "tiny", "flavor": "m1.nano", "networks": networks });
    let vm = engine.create("vm", "OS::Nova::Server", vm).await;
    // An administrator can reach the server from another project.
    let admin = engine.as_user("admin", "admin");
    let successor = &vm.properties;
    let release = async {
        let released = admin.hand_over(&vm, HandoverStep::Release { successor });
        assert_eq!(released.await, Ok(()));
    };
    assert_eq!(writes_during(&cloud, release).await, [""; 0]);
}

#[tokio::test]
async fn key_pairs_of_other_users_and_regions_have_other_id_scopes() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    fake.add_project_member("bob");
    fake.add_region("north");
    let north = engine.with(|config| set_region(config, "north"));
    let mut scopes = Vec::new();
    for engine in [&engine, &engine.as_user("bob", "demo"), &north] {
        let pair = engine
            .create("pair", KEY_PAIR, json!({ "name": "key" }))
            .await;
        let scope = engine.id_scope(&pair);
        assert!(!scopes.contains(&scope), "{scope:?}");
        assert_eq!(engine.id_scope(&engine.import("other", &pair).await), scope);
        assert_eq!(
            engine.id_scope(&pair.in_first_release_format()),
            IdScope::Type
        );
        scopes.push(scope);
    }
    let net = engine.create("net", NET, json!({})).await;
    assert_eq!(engine.id_scope(&net), IdScope::Type);
}

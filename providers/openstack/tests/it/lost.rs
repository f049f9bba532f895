//! Tests that an object whose create response was lost is found again and not duplicated. Faults
//! can only be injected into the fake cloud.

use std::time::Duration;

use crate::support::{Cloud, done, found, prior, values};
use anneal_openstack_fake::Fault;
use anneal_provider::{
    Duplicate, FailureEffect, LookUpRequest, Observed, Prior, Provider, ReadRequest,
};
use serde_json::{Value, json};

/// Returns the test cases: a resource type, its properties, and the fault that drops its create
/// response.
fn cases() -> Vec<(&'static str, Value, Fault)> {
    let lost =
        |service: &str, path: &str| Fault::on(service, "POST", path).fail_after(504).times(1);
    vec![
        ("OS::Neutron::Net", json!({}), lost("network", "/networks$")),
        (
            "OS::Neutron::Net",
            json!({ "name": "taken by many" }),
            lost("network", "/networks$"),
        ),
        (
            "OS::Neutron::SecurityGroup",
            json!({ "description": "ours" }),
            lost("network", "/security-groups$"),
        ),
        (
            "OS::Neutron::Port",
            json!({ "network": "private" }),
            lost("network", "/ports$"),
        ),
        (
            "OS::Nova::Server",
            json!({ "name": "web (1)", "image": "tiny", "flavor": "m1.nano", "networks": [{ "network": "private" }] }),
            lost("compute", "/servers$"),
        ),
        (
            "OS::Cinder::Volume",
            json!({ "size": 1, "name": "data" }),
            lost("volume", "/volumes$"),
        ),
        (
            "OS::Nova::KeyPair",
            json!({ "name": "lost", "public_key": "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1dBkv1mSPbfb8T9Wvk0P7yEJt1wYbQWn3vQF4xS2Qk me@here" }),
            lost("compute", "/os-keypairs$"),
        ),
    ]
}

#[tokio::test]
async fn lost_create_is_found_and_not_duplicated() {
    let cloud = Cloud::start().await;
    cloud.require_fake();
    for (number, (type_name, properties, fault)) in cases().into_iter().enumerate() {
        let name = format!("lost-{number}");
        // Create another object with the same properties, which the probe must not adopt.
        let others = if type_name == "OS::Nova::KeyPair" {
            None
        } else {
            Some(cloud.create("other", type_name, &properties).await)
        };
        cloud.fault(fault);
        let failure = cloud
            .try_create(&name, type_name, &properties)
            .await
            .expect_err("the create response should be lost");
        assert_eq!(
            failure.verdict,
            FailureEffect::Unknown,
            "{type_name}: {failure}"
        );
        let found = found(cloud.probe(&name, type_name, &properties).await);
        assert_ne!(
            others.as_ref().map(|other| &other.physical_id),
            Some(&found.made.physical_id),
            "{type_name}"
        );
        let completed = done(
            cloud
                .update(&name, type_name, &found.made, &properties)
                .await,
        );
        cloud.delete(&name, type_name, &completed).await;
        let again = cloud.probe(&name, type_name, &properties).await;
        assert!(
            matches!(again, Observed::Absent { .. }),
            "{type_name} should have been created only once"
        );
        if let Some(other) = others {
            assert!(matches!(
                cloud.read("other", type_name, &other).await,
                Observed::Present(_)
            ));
            cloud.delete("other", type_name, &other).await;
        }
    }
}

#[tokio::test]
async fn forgotten_object_is_found_by_its_ownership_tag() {
    const VOLUME: &str = "OS::Cinder::Volume";
    let cloud = Cloud::start().await;
    let wanted = json!({ "size": 1, "name": "forgotten" });
    let created = cloud.create("own", VOLUME, &wanted).await;
    let properties = values(&wanted);
    let left = async |name: &str| {
        let request = LookUpRequest {
            type_name: VOLUME,
            properties: Some(&properties),
        };
        let call = cloud.call(name);
        cloud.provider.left_by_another_cluster(&call, request).await
    };
    assert_eq!(left("own").await, Ok(Some(created.physical_id.clone())));
    assert_eq!(left("other").await, Ok(None));
    cloud.delete("own", VOLUME, &created).await;
}

#[tokio::test]
async fn lost_create_is_found_after_declared_name_changes() {
    const VOLUME: &str = "OS::Cinder::Volume";
    let cloud = Cloud::start().await;
    cloud.require_fake();
    let lost = Fault::on("volume", "POST", "/volumes$")
        .fail_after(504)
        .times(1);
    cloud.fault(lost);
    let first = json!({ "size": 1, "name": "random-1" });
    let failure = cloud.try_create("data", VOLUME, &first).await;
    failure.expect_err("the create response should be lost");
    let second = json!({ "size": 1, "name": "random-2" });
    let found = found(cloud.probe("data", VOLUME, &second).await).made;
    cloud.delete("data", VOLUME, &found).await;
}

#[tokio::test]
async fn server_keeps_implicit_port_after_lost_create() {
    const SERVER: &str = "OS::Nova::Server";
    let cloud = Cloud::start().await;
    let fake = cloud.require_fake();
    let properties = json!({ "image": "tiny", "flavor": "m1.nano", "networks": [{ "subnet": "private-subnet" }] });
    let ports = || fake.inventory()["ports"].as_array().map(Vec::len);
    cloud.fault(
        Fault::on("compute", "POST", "/servers$")
            .fail_after(504)
            .times(1),
    );
    let failure = cloud.try_create("server", SERVER, &properties).await;
    let failure = failure.expect_err("the create response should be lost");
    assert_eq!(failure.verdict, FailureEffect::Unknown, "{failure}");
    assert_eq!(ports(), Some(1));
    let existing = found(cloud.probe("server", SERVER, &properties).await).made;
    let completed = done(cloud.update("server", SERVER, &existing, &properties).await);
    assert!(
        completed.attributes["networks"]["private"][0].is_string(),
        "{completed:?}"
    );
    cloud.delete("server", SERVER, &completed).await;
    assert_eq!(ports(), Some(0));

    cloud.fault(
        Fault::on("compute", "POST", "/servers$")
            .refused(403)
            .times(1),
    );
    let refused = cloud.try_create("server", SERVER, &properties).await;
    assert!(refused.is_err(), "{refused:?}");
    assert_eq!(
        ports(),
        Some(0),
        "a rejected create should delete its implicit port"
    );
}

#[tokio::test]
async fn rejected_create_reports_that_nothing_was_done() {
    let cloud = Cloud::start().await;
    cloud.require_fake();
    cloud.fault(
        Fault::on("volume", "POST", "/volumes$")
            .refused(429)
            .retry_after(3)
            .times(1),
    );
    let properties = json!({ "size": 1 });
    let failure = cloud
        .try_create("v", "OS::Cinder::Volume", &properties)
        .await
        .expect_err("refused");
    assert_eq!(failure.verdict, FailureEffect::NothingDone, "{failure}");
    assert_eq!(failure.retry_after.map(|wait| wait.as_secs()), Some(3));
    let look = cloud.probe("v", "OS::Cinder::Volume", &properties).await;
    assert!(matches!(look, Observed::Absent { .. }));
}

#[tokio::test]
async fn session_renews_expired_token() {
    let cloud = Cloud::start().await;
    let fake = cloud.require_fake();
    let properties = json!({ "name": "before" });
    let before = cloud
        .create("before", "OS::Neutron::Net", &properties)
        .await;
    fake.expire_tokens();
    // The token has expired, so creating `first` triggers a new login. Creating `second` checks
    // that the session still has its service endpoints after that login.
    for name in ["first", "second"] {
        let properties = json!({ "name": name });
        let created = cloud.create(name, "OS::Neutron::Net", &properties).await;
        cloud.delete(name, "OS::Neutron::Net", &created).await;
    }
    found(cloud.read("before", "OS::Neutron::Net", &before).await);
}

#[tokio::test]
async fn repeated_create_is_listed_as_a_duplicate() {
    let cloud = Cloud::start().await;
    cloud.require_fake();
    let cases = cases()
        .into_iter()
        .map(|(type_name, properties, _)| (type_name, properties));
    // Key pair names are unique.
    let cases = cases.filter(|(type_name, _)| *type_name != "OS::Nova::KeyPair");
    let cases = cases.chain([("OS::Nova::ServerGroup", json!({}))]);
    for (number, (type_name, properties)) in cases.enumerate() {
        let name = format!("twice-{number}");
        cloud.create("other", type_name, &properties).await;
        let late = cloud.create(&name, type_name, &properties).await;
        let own = cloud.create(&name, type_name, &properties).await;
        let (ctx, properties) = (cloud.call(&name), values(&properties));
        let request = ReadRequest {
            type_name,
            prior: Prior {
                properties: Some(&properties),
                ..prior(&own)
            },
            aim: None,
        };
        let expected = Duplicate::new(&late.physical_id, true);
        let duplicates = cloud.provider.duplicates(&ctx, request).await;
        assert_eq!(duplicates, Ok(vec![expected]), "{type_name}");
        cloud.delete(&name, type_name, &late).await;
        let duplicates = cloud.provider.duplicates(&ctx, request).await;
        assert_eq!(duplicates, Ok(Vec::new()), "{type_name}");
    }
}

#[tokio::test]
async fn request_timeout_follows_api_timeout() {
    let cloud = Cloud::start().await;
    let timeout = async |setting: Value| {
        let mut ctx = cloud.call("net");
        std::sync::Arc::make_mut(&mut ctx.config)["api_timeout"] = setting;
        let request = ReadRequest {
            type_name: "OS::Neutron::Net",
            prior: Prior::default(),
            aim: None,
        };
        cloud.provider.request_timeout(&ctx, request).await
    };
    assert_eq!(timeout(Value::Null).await, Ok(Duration::from_secs(120)));
    assert_eq!(timeout(json!(7)).await, Ok(Duration::from_secs(7)));
    let failure = timeout(json!("soon"))
        .await
        .expect_err("an invalid timeout");
    assert!(failure.message.contains("`api_timeout`"), "{failure}");
}

#[tokio::test]
async fn lost_server_group_stays_unknown_if_the_search_fails() {
    let cloud = Cloud::start().await;
    let fake = cloud.require_fake();
    let groups = |method| Fault::on("compute", method, "/os-server-groups$");
    fake.fault(
        groups("POST")
            .delayed(Duration::from_millis(500))
            .fail_after(504),
    );
    // The create lists the groups before and after its request. Fail only the second listing.
    let fail_second_listing = async {
        let is_listed = || {
            fake.journal()
                .iter()
                .any(|call| call.path.ends_with("/os-server-groups"))
        };
        while !is_listed() {
            tokio::task::yield_now().await;
        }
        fake.fault(groups("GET").refused(500));
    };
    let properties = json!({});
    let create = cloud.try_create("group", "OS::Nova::ServerGroup", &properties);
    let (created, ()) = tokio::join!(create, fail_second_listing);
    let failure = created.expect_err("the response is lost");
    assert_eq!(failure.verdict, FailureEffect::Unknown, "{failure}");
}

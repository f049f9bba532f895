//! Calls that were carried out and never answered: what they made is found, and made no second time. On the stand-in only: a real cloud has
//! no faults to order.

use crate::support::{Cloud, done, found, values};
use anneal_openstack_stand_in::Fault;
use anneal_provider::{LookUpRequest, Observed, Provider, Verdict};
use serde_json::{Value, json};

/// What is made, by which call, and where the stand-in lists it.
fn cases() -> Vec<(&'static str, Value, Fault)> {
    let lost = |service: &str, path: &str| Fault::on(service, "POST", path).denied(504).times(1);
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
async fn what_was_made_without_an_answer_is_found_and_made_once() {
    let cloud = Cloud::start().await;
    if cloud.stand_in.is_none() {
        return;
    }
    for (number, (type_name, properties, fault)) in cases().into_iter().enumerate() {
        let name = format!("lost-{number}");
        // Others of the same name are there.
        let others = if type_name == "OS::Nova::KeyPair" {
            None
        } else {
            Some(cloud.create("other", type_name, &properties).await)
        };
        cloud.fault(fault);
        let failure = cloud
            .try_create(&name, type_name, &properties)
            .await
            .expect_err("it is not answered");
        assert_eq!(failure.verdict, Verdict::Unknown, "{type_name}: {failure}");
        let found = found(cloud.look(&name, type_name, &properties).await);
        assert_ne!(
            others.as_ref().map(|other| &other.physical_id),
            Some(&found.made.physical_id),
            "{type_name}"
        );
        let whole = done(
            cloud
                .update(&name, type_name, &found.made, &properties)
                .await,
        );
        cloud.delete(&name, type_name, &whole).await;
        let again = cloud.look(&name, type_name, &properties).await;
        assert!(
            matches!(again, Observed::Absent { .. }),
            "{type_name} was made once"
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
async fn what_a_cluster_has_forgotten_to_have_made_is_found_by_its_own_mark() {
    const VOLUME: &str = "OS::Cinder::Volume";
    let cloud = Cloud::start().await;
    let wanted = json!({ "size": 1, "name": "forgotten" });
    let made = cloud.create("own", VOLUME, &wanted).await;
    let properties = values(&wanted);
    let left = async |name: &str| {
        let request = LookUpRequest {
            type_name: VOLUME,
            properties: Some(&properties),
        };
        let call = cloud.call(name);
        cloud.provider.left_by_another_cluster(&call, request).await
    };
    assert_eq!(left("own").await, Ok(Some(made.physical_id.clone())));
    assert_eq!(left("other").await, Ok(None));
    cloud.delete("own", VOLUME, &made).await;
}

#[tokio::test]
async fn what_was_made_is_found_though_it_would_have_another_name_by_now() {
    const VOLUME: &str = "OS::Cinder::Volume";
    let cloud = Cloud::start().await;
    if cloud.stand_in.is_none() {
        return;
    }
    let lost = Fault::on("volume", "POST", "/volumes$")
        .denied(504)
        .times(1);
    cloud.fault(lost);
    let first = json!({ "size": 1, "name": "random-1" });
    let failure = cloud.try_create("data", VOLUME, &first).await;
    failure.expect_err("it is not answered");
    let second = json!({ "size": 1, "name": "random-2" });
    let found = found(cloud.look("data", VOLUME, &second).await).made;
    cloud.delete("data", VOLUME, &found).await;
}

#[tokio::test]
async fn a_server_that_was_made_without_an_answer_keeps_its_port() {
    const SERVER: &str = "OS::Nova::Server";
    let cloud = Cloud::start().await;
    let Some(stand_in) = &cloud.stand_in else {
        return;
    };
    let properties = json!({ "image": "tiny", "flavor": "m1.nano", "networks": [{ "subnet": "private-subnet" }] });
    let ports = || stand_in.inventory()["ports"].as_array().map(Vec::len);
    cloud.fault(
        Fault::on("compute", "POST", "/servers$")
            .denied(504)
            .times(1),
    );
    let failure = cloud.try_create("server", SERVER, &properties).await;
    let failure = failure.expect_err("it is not answered");
    assert_eq!(failure.verdict, Verdict::Unknown, "{failure}");
    assert_eq!(ports(), Some(1));
    let there = found(cloud.look("server", SERVER, &properties).await).made;
    let whole = done(cloud.update("server", SERVER, &there, &properties).await);
    assert!(
        whole.attributes["networks"]["private"][0].is_string(),
        "{whole:?}"
    );
    cloud.delete("server", SERVER, &whole).await;
    assert_eq!(ports(), Some(0));

    cloud.fault(
        Fault::on("compute", "POST", "/servers$")
            .refused(403)
            .times(1),
    );
    let refused = cloud.try_create("server", SERVER, &properties).await;
    assert!(refused.is_err(), "{refused:?}");
    assert_eq!(ports(), Some(0), "nobody would have the port any more");
}

#[tokio::test]
async fn what_was_refused_was_not_made() {
    let cloud = Cloud::start().await;
    if cloud.stand_in.is_none() {
        return;
    }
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
    assert_eq!(failure.verdict, Verdict::NothingDone, "{failure}");
    assert_eq!(failure.retry_after.map(|wait| wait.as_secs()), Some(3));
    let look = cloud.look("v", "OS::Cinder::Volume", &properties).await;
    assert!(matches!(look, Observed::Absent { .. }));
}

#[tokio::test]
async fn a_session_goes_on_when_its_token_has_ended() {
    let cloud = Cloud::start().await;
    let Some(stand_in) = &cloud.stand_in else {
        return;
    };
    let properties = json!({ "name": "before" });
    let before = cloud
        .create("before", "OS::Neutron::Net", &properties)
        .await;
    stand_in.expire_tokens();
    // The first one that asks logs in anew, and all others after it still know where the services are.
    for name in ["first", "second"] {
        let properties = json!({ "name": name });
        let made = cloud.create(name, "OS::Neutron::Net", &properties).await;
        cloud.delete(name, "OS::Neutron::Net", &made).await;
    }
    found(cloud.read("before", "OS::Neutron::Net", &before).await);
}

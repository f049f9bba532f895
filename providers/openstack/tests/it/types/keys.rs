//! Tests of the Barbican types.

use anneal_provider::{ConstraintCheck, FailureEffect, LookUpRequest, Provider};
use serde_json::{Value, json};

use super::contract::{assert_none_left, cloud_with, errors, lose_create};
use super::{UNKNOWN_ID, lifecycle, unique_name, with};
use crate::support::{Fixtures, Resource, values};

const SECRET: &str = "OS::Barbican::Secret";
const GENERIC: &str = "OS::Barbican::GenericContainer";

#[tokio::test]
async fn secret_keeps_the_contract_beside_an_identical_secret() {
    let cloud = cloud_with(SECRET).await;
    let unnamed = json!({ "payload": "hunter2", "algorithm": "aes", "bit_length": 256 });
    let named = with(&unnamed, &json!({ "name": unique_name(&cloud, "key") }));
    let twin = Resource::create(&cloud, "twin", SECRET, named.clone()).await;
    let expected = json!({ "algorithm": "aes", "mode": null });
    let replaced = json!({ "payload": "other" });
    let case = |initial| {
        lifecycle(
            SECRET,
            initial,
            json!({}),
            expected.clone(),
            replaced.clone(),
        )
    };
    case(named.clone()).run(&cloud).await;
    case(named.clone())
        .check_lost_create(&cloud, "key-manager")
        .await;
    twin.delete().await;
    for initial in [unnamed, named] {
        case(initial).check_contract(&cloud, "key-manager").await;
    }
    assert_none_left(&cloud, "keys");
}

#[tokio::test]
async fn payload_appears_only_in_a_secret_attribute() {
    let cloud = cloud_with(SECRET).await;
    let secret = Resource::create(&cloud, "key", SECRET, json!({ "payload": "hunter2" })).await;
    let mut attributes = secret.made.attributes.clone();
    assert_eq!(
        attributes.remove("decrypted_payload"),
        Some(json!("hunter2"))
    );
    let private = String::from_utf8_lossy(&secret.made.private);
    assert!(!format!("{attributes:?} {private}").contains("hunter2"));
    let mut schemas = cloud.provider.schemas().iter();
    let schema = schemas
        .find(|it| it.name == SECRET)
        .expect("the type exists");
    assert!(schema.property("payload").is_some_and(|it| it.secret));
    assert!(
        schema
            .attribute("decrypted_payload")
            .is_some_and(|it| it.secret)
    );

    let mut other = secret.in_new_cluster();
    other.declared["payload"] = "hunter3".into();
    let refused = other.try_import(&secret.id()).await;
    let message = refused.expect_err("the payload differs").message;
    assert!(
        message.contains("payload") && !message.contains("hunter"),
        "{message}"
    );
    secret.delete().await;

    let binary = json!({ "payload": "%", "payload_content_type": "application/octet-stream" });
    let error = errors(&cloud, SECRET, binary.clone()).await;
    assert!(error.contains("payload_content_encoding"), "{error}");
    let encoded = with(&binary, &json!({ "payload_content_encoding": "base64" }));
    assert!(
        errors(&cloud, SECRET, encoded)
            .await
            .contains("not valid base64")
    );
}

#[tokio::test]
async fn containers_keep_the_contract() {
    let cloud = cloud_with(SECRET).await;
    let mut fixtures = Fixtures::new(&cloud);
    let a = fixtures.add("a", SECRET, json!({ "payload": "a" })).await;
    let b = fixtures.add("b", SECRET, json!({ "payload": "b" })).await;
    let generic = |url: &str| json!({ "secrets": [{ "name": "key", "ref": url }] });
    let rsa = |a: &str, b: &str| json!({ "private_key_ref": a, "public_key_ref": b });
    let certificate = |url: &str| json!({ "certificate_ref": url });
    for (type_name, kind, initial, replaced) in [
        (GENERIC, "generic", generic(&a), generic(&b)),
        (
            "OS::Barbican::RSAContainer",
            "rsa",
            rsa(&a, &b),
            rsa(&b, &a),
        ),
        (
            "OS::Barbican::CertificateContainer",
            "certificate",
            certificate(&a),
            certificate(&b),
        ),
    ] {
        let case = lifecycle(
            type_name,
            initial,
            json!({}),
            json!({ "type": kind }),
            replaced,
        );
        case.check_contract(&cloud, "key-manager").await;
    }
    let repeated = errors(&cloud, "OS::Barbican::RSAContainer", rsa(&a, &a)).await;
    assert!(repeated.contains("Duplicate refs"), "{repeated}");

    let container = Resource::create(&cloud, "c", GENERIC, generic(&a)).await;
    assert_eq!(
        container.attribute("secret_refs").await,
        json!({ "key": a })
    );
    let fits = async |name, url: &str| match cloud.check(name, &Value::from(url)).await {
        ConstraintCheck::NotKnown(reason) => panic!("{name}: {reason}"),
        result => result == ConstraintCheck::Fits,
    };
    assert!(fits("barbican.secret", &a).await);
    assert!(fits("barbican.container", &container.id()).await);
    assert!(!fits("barbican.container", &a).await);
    assert!(!fits("barbican.secret", UNKNOWN_ID).await);
    assert!(!fits("barbican.secret", "..").await);
    container.delete().await;
    fixtures.clear().await;
    assert_none_left(&cloud, "keys");
}

#[tokio::test]
async fn lost_create_without_room_for_a_tag_is_left_to_the_operator() {
    let cloud = cloud_with(SECRET).await;
    cloud.require_fake();
    for (type_name, properties) in [
        (GENERIC, json!({ "name": "named" })),
        (
            SECRET,
            json!({ "name": "named", "mode": "cbc", "payload": "a" }),
        ),
    ] {
        assert!(lose_create(&cloud, "key-manager", type_name, &properties).await);
        let request = LookUpRequest {
            type_name,
            properties: Some(&values(&properties)),
        };
        let found = cloud.provider.look_up(&cloud.call("lost"), request).await;
        assert_eq!(
            found.map_err(|it| it.verdict),
            Err(FailureEffect::CannotTell)
        );
    }
}

#[tokio::test]
async fn lost_secret_is_found_if_barbican_would_misread_its_name() {
    let cloud = cloud_with(SECRET).await;
    let named = json!({ "payload": "x", "name": unique_name(&cloud, "cert+key") });
    let case = lifecycle(SECRET, named, json!({}), json!({}), json!({}));
    case.check_lost_create(&cloud, "key-manager").await;
}

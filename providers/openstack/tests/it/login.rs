//! Tests that rejected credentials are not sent to Keystone repeatedly.

use anneal_openstack_fake::{FakeOpenStack, Fault};
use anneal_provider::FailureClass;
use futures_util::future::join_all;
use serde_json::json;

use crate::engine::{Engine, NET};
use crate::support::Cloud;

fn rejected_logins(fake: &FakeOpenStack) -> usize {
    let journal = fake.journal().into_iter();
    let logins = journal.filter(|entry| entry.path.ends_with("/auth/tokens"));
    logins.filter(|entry| entry.status == 401).count()
}

#[tokio::test]
async fn rotated_password_causes_one_rejected_login() {
    let cloud = Cloud::start().await;
    let (mut engine, fake) = Engine::on(&cloud);
    let net = engine.create("net", NET, json!({})).await;
    fake.set_password("demo", "rotated");
    fake.expire_tokens();
    for _ in 0..3 {
        let reads = join_all((0..40).map(|_| engine.exists(&net))).await;
        assert!(reads.iter().all(Result::is_err), "{reads:?}");
    }
    engine.config["region_name"].take();
    let failure = engine
        .exists(&net)
        .await
        .expect_err("the old password should still be rejected");
    assert_eq!(failure.class, FailureClass::Permanent, "{failure}");
    assert!(!failure.message.contains("secret"), "{failure}");
    assert_eq!(rejected_logins(fake), 1);

    engine.config["auth"]["password"] = "rotated".into();
    assert_eq!(engine.exists(&net).await, Ok(true));
}

#[tokio::test]
async fn wrong_password_is_not_tried_for_every_project() {
    let cloud = Cloud::start().await;
    let (mut engine, fake) = Engine::on(&cloud);
    let net = engine.create("net", NET, json!({})).await;
    engine.config["auth"]["password"] = "wrong".into();
    for number in 0..10 {
        engine.config["auth"]["project_name"] = format!("project-{number}").into();
        assert!(engine.exists(&net).await.is_err());
    }
    assert_eq!(rejected_logins(fake), 3);
}

#[tokio::test]
async fn rejected_projects_and_outages_do_not_block_valid_credentials() {
    let cloud = Cloud::start().await;
    let (creator, fake) = Engine::on(&cloud);
    let net = creator.create("net", NET, json!({})).await;
    let mut engine = creator.with(|_| {});
    for project in ["admin", "unknown", "another"] {
        engine.config["auth"]["project_name"] = project.into();
        assert!(engine.exists(&net).await.is_err());
    }
    engine.config = creator.config.clone();
    fake.fault(
        Fault::on("identity", "POST", "/tokens$")
            .refused(503)
            .times(1),
    );
    let failure = engine.exists(&net).await.expect_err("Keystone is down");
    assert_eq!(failure.class, FailureClass::Transient, "{failure}");
    assert_eq!(engine.exists(&net).await, Ok(true));
}

//! Tests that the built-in `OS::Heat::*` types behave as they do in Heat.

use std::time::{Duration, Instant};

use crate::support::{
    Host, create, delete, expect_done, expect_present, prior, read, update, values,
};
use anneal_provider::{
    Applied, BootTime, Companion, DelayProvider, FailureClass, FailureEffect, NestedProvider,
    NoneProvider, PlanRequest, PlannedAction, Provider, RandomStringProvider, Registry,
    TestResourceProvider, ValueProvider,
};
use anneal_test_support::TEST_TIMEOUT;
use serde_json::json;

const TEST: &str = "OS::Heat::TestResource";
const DELAY: &str = "OS::Heat::Delay";
const RANDOM: &str = "OS::Heat::RandomString";
const VALUE: &str = "OS::Heat::Value";
const NONE: &str = "OS::Heat::None";

#[tokio::test]
async fn none_accepts_any_properties_and_never_changes() {
    let (host, provider) = (Host::new(), NoneProvider::default());
    let call = host.call("1", 1);
    let anything = values(json!({"a": {"b": [1, 2]}}));
    assert!(provider.validate(NONE, &anything, &[]).await.is_empty());
    let created = expect_done(create(&provider, &call, NONE, &anything).await);
    assert_eq!(created.physical_id, "cluster-1");
    let other = values(json!({"c": 1}));
    let request = PlanRequest {
        type_name: NONE,
        prior: Some(prior(&created)),
        properties: &other,
        unknown: &[],
        config: &serde_json::Value::Null,
    };
    assert_eq!(
        provider.plan(request).await.unwrap().action,
        PlannedAction::Nothing
    );
    assert_eq!(
        expect_done(update(&provider, &call, NONE, &created, &other).await),
        created
    );
    assert!(expect_present(read(&provider, &call, NONE, &created).await).as_aimed);
    assert_eq!(
        delete(&provider, &call, NONE, &created).await.unwrap(),
        Applied::Deleted
    );
}

#[tokio::test]
async fn value_is_updated_in_place() {
    let (host, provider) = (Host::new(), ValueProvider::default());
    let call = host.call("1", 1);
    let created = expect_done(
        create(
            &provider,
            &call,
            VALUE,
            &values(json!({"value": "5", "type": "number"})),
        )
        .await,
    );
    assert_eq!(created.attributes["value"], json!(5));
    let updated = expect_done(
        update(
            &provider,
            &call,
            VALUE,
            &created,
            &values(json!({"value": {"a": []}})),
        )
        .await,
    );
    assert_eq!(updated.attributes["value"], json!({"a": []}));
    assert_eq!(updated.physical_id, created.physical_id);
    let wrong = provider
        .validate(VALUE, &values(json!({"value": "x", "type": "number"})), &[])
        .await;
    assert_eq!(wrong[0].path.to_string(), "value");
}

#[tokio::test]
async fn random_string_is_kept_until_a_property_changes() {
    let (host, provider) = (Host::new(), RandomStringProvider::default());
    let call = host.call("1", 1);
    let created =
        expect_done(create(&provider, &call, RANDOM, &values(json!({"length": 12}))).await);
    let value = created.attributes["value"].as_str().unwrap().to_owned();
    assert_eq!(
        (value.len(), created.reference_id.as_deref()),
        (12, Some(value.as_str()))
    );
    assert!(provider.schemas()[0].attribute("value").unwrap().secret);
    let seen = expect_present(read(&provider, &call, RANDOM, &created).await);
    assert_eq!((seen.as_aimed, &seen.made), (true, &created));

    // Setting a property explicitly to its default is not a change.
    let same = values(json!({"length": 12, "salt": null}));
    assert_eq!(
        expect_done(update(&provider, &call, RANDOM, &created, &same).await),
        created
    );
    for other in [
        json!({"length": 13}),
        json!({"length": 12, "salt": "again"}),
    ] {
        let applied = update(&provider, &call, RANDOM, &created, &values(other))
            .await
            .unwrap();
        assert!(
            matches!(applied, Applied::NeedsReplace { .. }),
            "{applied:?}"
        );
    }
}

#[tokio::test]
async fn test_resource_stores_fails_and_replaces_as_configured() {
    let (host, provider) = (Host::new(), TestResourceProvider::default());
    let call = host.call("1", 1);
    let failure = create(&provider, &call, TEST, &values(json!({"fail": true})))
        .await
        .unwrap_err();
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Permanent, FailureEffect::NothingDone)
    );
    assert!(failure.message.contains("site"), "{}", failure.message);

    let created = expect_done(create(&provider, &call, TEST, &values(json!({}))).await);
    assert_eq!(created.attributes["output"], json!("test_string"));
    assert!(
        created.physical_id.starts_with("web-site-"),
        "{}",
        created.physical_id
    );

    // With the property `fail: true`, an update fails even if the `value` property is unchanged. A
    // failed update does not store the new `value`.
    for failing in [json!({"value": "new", "fail": true}), json!({"fail": true})] {
        update(&provider, &call, TEST, &created, &values(failing))
            .await
            .unwrap_err();
    }
    let updated = expect_done(
        update(
            &provider,
            &call,
            TEST,
            &created,
            &values(json!({"value": "new"})),
        )
        .await,
    );
    assert_eq!(
        (&updated.attributes["output"], &updated.physical_id),
        (&json!("new"), &created.physical_id)
    );

    for replacing in [
        json!({"value": "x", "update_replace": true}),
        json!({"update_replace_value": "x"}),
    ] {
        let applied = update(&provider, &call, TEST, &created, &values(replacing))
            .await
            .unwrap();
        assert!(
            matches!(applied, Applied::NeedsReplace { .. }),
            "{applied:?}"
        );
    }
    // `update_replace` triggers a replacement only if the value changes.
    expect_done(
        update(
            &provider,
            &call,
            TEST,
            &created,
            &values(json!({"update_replace": true})),
        )
        .await,
    );
    let failing = expect_done(
        update(
            &provider,
            &call,
            TEST,
            &created,
            &values(json!({"value": "y"})),
        )
        .await,
    );
    assert_eq!(
        delete(&provider, &call, TEST, &failing).await.unwrap(),
        Applied::Deleted
    );

    let wrong = provider
        .validate(
            TEST,
            &values(json!({"client_name": "nova", "wait_secs": "x"})),
            &[],
        )
        .await;
    assert_eq!(wrong.len(), 1, "{wrong:?}");
    let polling = values(json!({"client_name": "nova", "entity_name": "servers"}));
    assert!(provider.validate(TEST, &polling, &[]).await.is_empty());
    expect_done(create(&provider, &call, TEST, &polling).await);
}

#[tokio::test]
async fn wait_supports_fractions_and_per_action_overrides() {
    let (host, provider) = (Host::new(), TestResourceProvider::default());
    let call = host.call("1", 1);
    let took = async |properties: serde_json::Value| {
        let start = Instant::now();
        expect_done(create(&provider, &call, TEST, &values(properties)).await);
        start.elapsed()
    };
    assert!(took(json!({"wait_secs": 0.15})).await >= Duration::from_millis(150));
    assert!(
        took(json!({"wait_secs": 3600, "action_wait_secs": {"create": 0}})).await < TEST_TIMEOUT
    );
}

#[tokio::test]
async fn infinite_wait_ends_on_cancel_lease_expiry_or_deadline() {
    let (host, provider) = (Host::new(), TestResourceProvider::default());
    let endless = values(json!({"wait_secs": -1}));

    let cancelled = host.call("1", 1);
    let cancel = cancelled.ctx.cancel.clone();
    let end = async {
        tokio::task::yield_now().await;
        cancel.cancel();
    };
    let (ended, ()) = tokio::join!(create(&provider, &cancelled, TEST, &endless), end);
    assert_eq!(ended.unwrap_err().class, FailureClass::Aborted);

    let expired = host.call("2", 1);
    expired
        .lease
        .send(BootTime::now().after(Duration::from_millis(50)))
        .unwrap();
    assert_eq!(
        create(&provider, &expired, TEST, &endless)
            .await
            .unwrap_err()
            .class,
        FailureClass::Aborted
    );

    let mut timed_out = host.call("3", 1);
    timed_out.ctx.not_after = BootTime::now().after(Duration::from_millis(50));
    let failure = create(&provider, &timed_out, TEST, &endless)
        .await
        .unwrap_err();
    assert_eq!(
        (failure.class, failure.message.as_str()),
        (FailureClass::Transient, "timed out")
    );
}

#[tokio::test]
async fn delay_waits_for_configured_actions() {
    let (host, provider) = (Host::new(), DelayProvider::default());
    let call = host.call("1", 1);
    let properties = values(
        json!({"min_wait": 0.1, "max_jitter": 1, "jitter_multiplier": 0.05, "actions": ["DELETE"]}),
    );
    let start = Instant::now();
    let object = expect_done(create(&provider, &call, DELAY, &properties).await);
    let created = start.elapsed();
    assert_eq!(object.reference_id.as_deref(), Some("site"));
    assert_eq!(
        delete(&provider, &call, DELAY, &object).await.unwrap(),
        Applied::Deleted
    );
    assert!(start.elapsed() - created >= Duration::from_millis(100));

    let wrong = provider
        .validate(
            DELAY,
            &values(json!({"actions": ["SUSPEND", "MAKE"], "min_wait": -1})),
            &[],
        )
        .await;
    let messages: Vec<String> = wrong
        .iter()
        .map(|one| format!("{}: {}", one.path, one.message))
        .collect();
    assert_eq!(
        messages,
        [
            "min_wait: -1 is out of range: at least 0",
            "actions[0]: SUSPEND and RESUME are not supported; use CREATE or DELETE",
            "actions[1]: `MAKE` is not one of CREATE, DELETE",
        ]
    );
}

#[test]
fn registry_has_built_in_types_and_suggests_nearest_name() {
    let registry = Registry::built_in(&Companion::this_program());
    assert_eq!(registry.nearest("OS::Heat::Delayed"), Some(DELAY));
    assert!(registry.schema(NONE).unwrap().capabilities.derived_id);
    assert_eq!(
        registry.schema_json(RANDOM).unwrap()["properties"][0]["default"],
        json!(32)
    );
}

#[tokio::test]
async fn group_rejection_applies_only_while_known_differs_from_used() {
    let (host, provider) = (Host::new(), NestedProvider::default());
    let call = host.call("1", 1);
    let wanted = |known: u64| values(json!({"known": known, "used": 1, "refused": "no room"}));
    let refused = create(&provider, &call, "Anneal::Nested", &wanted(2)).await;
    assert_eq!(refused.unwrap_err().message, "no room");
    expect_done(create(&provider, &call, "Anneal::Nested", &wanted(1)).await);
}

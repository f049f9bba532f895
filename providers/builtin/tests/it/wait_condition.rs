//! Tests for wait conditions, which complete once their handle has received enough signals.

use std::time::Duration;

use crate::support::{Call, Host, create, expect_done, prior, update, values};
use anneal_provider::{
    Applied, ApplyRequest, Failure, ObjectState, Provider, ReceivedSignals, Signal, Values,
    WaitConditionProvider, WaitHandleProvider, signalled_instance,
};
use serde_json::{Value, json};

const HANDLE: &str = "OS::Heat::WaitConditionHandle";
const RENEWED: &str = "OS::Heat::UpdateWaitConditionHandle";
const CONDITION: &str = "OS::Heat::WaitCondition";

fn signal(number: u64, payload: Value) -> Signal {
    Signal {
        id: number.to_string(),
        number,
        said: payload,
    }
}

async fn deliver_signals(
    (provider, call): (&WaitConditionProvider, &Call),
    object: &ObjectState,
    properties: &Values,
    signals: &[Signal],
    timed_out: bool,
) -> Result<Applied, Failure> {
    let request = ApplyRequest::Update {
        type_name: CONDITION,
        prior: prior(object),
        properties,
        heard: Some(ReceivedSignals {
            signals,
            time_is_over: timed_out,
        }),
    };
    provider.apply(&call.ctx, request).await
}

#[tokio::test]
async fn handle_keeps_token_and_update_handle_is_replaced() {
    let (host, provider) = (Host::new(), WaitHandleProvider::default());
    let call = host.call("17", 1);
    let no_properties = Values::new();
    let created = expect_done(create(&provider, &call, HANDLE, &no_properties).await);
    let token = created.attributes["token"].as_str().unwrap();
    assert_eq!(signalled_instance(token), Some(17));
    assert_eq!(
        created.attributes["endpoint"],
        "https://anneal.test:7400/v1/signal"
    );
    assert_eq!(
        expect_done(update(&provider, &call, HANDLE, &created, &no_properties).await),
        created
    );
    let by_url = values(json!({"signal_transport": "CFN_SIGNAL"}));
    let other = update(&provider, &call, HANDLE, &created, &by_url).await;
    assert!(
        matches!(other, Ok(Applied::NeedsReplace { .. })),
        "{other:?}"
    );
    let url = expect_done(create(&provider, &call, HANDLE, &by_url).await);
    let endpoint = url.attributes["endpoint"].as_str().unwrap();
    assert!(endpoint.contains("/v1/signal/signal_17_"), "{endpoint}");
    let wrong = values(json!({"signal_transport": "ZAQAR_SIGNAL"}));
    let wrong = provider.validate(HANDLE, &wrong, &[]).await;
    assert!(wrong[0].message.contains("Zaqar"), "{wrong:?}");

    let created = expect_done(create(&provider, &call, RENEWED, &no_properties).await);
    let url = created.reference_id.as_deref().unwrap();
    assert!(
        url.starts_with("https://anneal.test:7400/v1/signal/signal_17_"),
        "{url}"
    );
    let renewed = update(&provider, &call, RENEWED, &created, &no_properties).await;
    assert!(
        matches!(renewed, Ok(Applied::NeedsReplace { .. })),
        "{renewed:?}"
    );
}

#[tokio::test]
async fn condition_waits_for_count_and_fails_on_failure_signal() {
    let (host, provider) = (Host::new(), WaitConditionProvider::default());
    let call = host.call("1", 10);
    let wanted = values(json!({"handle": "h", "timeout": "60", "count": 2}));
    let begun = create(&provider, &call, CONDITION, &wanted).await;
    let Ok(Applied::Waits {
        made: object,
        longest,
    }) = begun
    else {
        panic!("{begun:?}");
    };
    assert_eq!(longest, Some(Duration::from_secs(60)));
    let target = (&provider, &call);

    let one = [signal(11, json!({"data": "a"}))];
    let waits = deliver_signals(target, &object, &wanted, &one, false).await;
    assert!(matches!(waits, Ok(Applied::Waits { .. })), "{waits:?}");
    let late = deliver_signals(target, &object, &wanted, &one, true)
        .await
        .unwrap_err();
    assert_eq!(
        late.message,
        "Timed out: 1 of 2 received - Signal 11 received"
    );

    let two = [one[0].clone(), signal(12, json!({"status": "SUCCESS"}))];
    let ready = expect_done(deliver_signals(target, &object, &wanted, &two, true).await);
    assert_eq!(ready.attributes["data"], r#"{"11":"a","12":null}"#);

    let bad = [signal(
        13,
        json!({"status": "FAILURE", "reason": "no disk"}),
    )];
    let failed = deliver_signals(target, &object, &wanted, &bad, false)
        .await
        .unwrap_err();
    assert_eq!(failed.message, "Signalled as failed: no disk");
    // Retry the failed wait condition. Success signals from before the retry still count, but the
    // old failure signal must not fail the retry.
    let later = host.call("1", 20);
    let retried = update(&provider, &later, CONDITION, &object, &wanted).await;
    let Ok(Applied::Waits { made: retried, .. }) = retried else {
        panic!("{retried:?}");
    };
    let all = [two[0].clone(), two[1].clone(), bad[0].clone()];
    expect_done(deliver_signals((&provider, &later), &retried, &wanted, &all, false).await);

    let more = values(json!({"handle": "h", "timeout": "60", "count": 3}));
    let more = update(&provider, &later, CONDITION, &ready, &more).await;
    assert!(matches!(more, Ok(Applied::Waits { .. })), "{more:?}");
    let other = values(json!({"handle": "other", "timeout": "60", "count": 2}));
    let other = update(&provider, &later, CONDITION, &ready, &other).await;
    assert!(
        matches!(other, Ok(Applied::NeedsReplace { .. })),
        "{other:?}"
    );
}

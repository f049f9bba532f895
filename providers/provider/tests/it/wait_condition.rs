//! A wait condition is there once its handle was signalled so often.

use std::time::Duration;

use crate::support::{Call, Host, create, done, prior, update, values};
use anneal_provider::{
    Applied, ApplyRequest, Failure, Heard, Made, Provider, Signal, Values, WaitConditionProvider,
    WaitHandleProvider, signalled_instance,
};
use serde_json::{Value, json};

const HANDLE: &str = "OS::Heat::WaitConditionHandle";
const RENEWED: &str = "OS::Heat::UpdateWaitConditionHandle";
const CONDITION: &str = "OS::Heat::WaitCondition";

fn signal(number: u64, said: Value) -> Signal {
    Signal {
        id: number.to_string(),
        number,
        said,
    }
}

async fn hear(
    (provider, call): (&WaitConditionProvider, &Call),
    made: &Made,
    properties: &Values,
    signals: &[Signal],
    time_is_over: bool,
) -> Result<Applied, Failure> {
    let request = ApplyRequest::Update {
        type_name: CONDITION,
        prior: prior(made),
        properties,
        heard: Some(Heard {
            signals,
            time_is_over,
        }),
    };
    provider.apply(&call.ctx, request).await
}

#[tokio::test]
async fn a_handle_keeps_its_token_and_one_that_is_renewed_does_not() {
    let (host, provider) = (Host::new(), WaitHandleProvider::default());
    let call = host.call("17", 1);
    let nothing = Values::new();
    let made = done(create(&provider, &call, HANDLE, &nothing).await);
    let token = made.attributes["token"].as_str().unwrap();
    assert_eq!(signalled_instance(token), Some(17));
    assert_eq!(
        made.attributes["endpoint"],
        "https://anneal.test:7400/v1/signal"
    );
    assert_eq!(
        done(update(&provider, &call, HANDLE, &made, &nothing).await),
        made
    );
    let by_url = values(json!({"signal_transport": "CFN_SIGNAL"}));
    let other = update(&provider, &call, HANDLE, &made, &by_url).await;
    assert!(
        matches!(other, Ok(Applied::NeedsReplace { .. })),
        "{other:?}"
    );
    let url = done(create(&provider, &call, HANDLE, &by_url).await);
    let endpoint = url.attributes["endpoint"].as_str().unwrap();
    assert!(endpoint.contains("/v1/signal/signal_17_"), "{endpoint}");
    let wrong = values(json!({"signal_transport": "ZAQAR_SIGNAL"}));
    let wrong = provider.validate(HANDLE, &wrong, &[]).await;
    assert!(wrong[0].message.contains("Zaqar"), "{wrong:?}");

    let made = done(create(&provider, &call, RENEWED, &nothing).await);
    let url = made.reference_id.as_deref().unwrap();
    assert!(
        url.starts_with("https://anneal.test:7400/v1/signal/signal_17_"),
        "{url}"
    );
    let renewed = update(&provider, &call, RENEWED, &made, &nothing).await;
    assert!(
        matches!(renewed, Ok(Applied::NeedsReplace { .. })),
        "{renewed:?}"
    );
}

#[tokio::test]
async fn a_condition_waits_for_its_count_and_fails_as_it_is_told() {
    let (host, provider) = (Host::new(), WaitConditionProvider::default());
    let call = host.call("1", 10);
    let wanted = values(json!({"handle": "h", "timeout": "60", "count": 2}));
    let begun = create(&provider, &call, CONDITION, &wanted).await;
    let Ok(Applied::Waits { made, longest }) = begun else {
        panic!("{begun:?}");
    };
    assert_eq!(longest, Some(Duration::from_secs(60)));
    let asked = (&provider, &call);

    let one = [signal(11, json!({"data": "a"}))];
    let waits = hear(asked, &made, &wanted, &one, false).await;
    assert!(matches!(waits, Ok(Applied::Waits { .. })), "{waits:?}");
    let late = hear(asked, &made, &wanted, &one, true).await.unwrap_err();
    assert_eq!(
        late.message,
        "Timed out: 1 of 2 received - Signal 11 received"
    );

    let two = [one[0].clone(), signal(12, json!({"status": "SUCCESS"}))];
    let ready = done(hear(asked, &made, &wanted, &two, true).await);
    assert_eq!(ready.attributes["data"], r#"{"11":"a","12":null}"#);

    let bad = [signal(
        13,
        json!({"status": "FAILURE", "reason": "no disk"}),
    )];
    let failed = hear(asked, &made, &wanted, &bad, false).await.unwrap_err();
    assert_eq!(failed.message, "Signalled as failed: no disk");
    // A later attempt counts what went well before, and no failure.
    let later = host.call("1", 20);
    let anew = update(&provider, &later, CONDITION, &made, &wanted).await;
    let Ok(Applied::Waits { made: anew, .. }) = anew else {
        panic!("{anew:?}");
    };
    let all = [two[0].clone(), two[1].clone(), bad[0].clone()];
    done(hear((&provider, &later), &anew, &wanted, &all, false).await);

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

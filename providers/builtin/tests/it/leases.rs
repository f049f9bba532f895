//! Tests that a call lasts as long as the engine renews its lease, and no longer.

use std::path::PathBuf;
use std::time::Duration;

use anneal_provider::{
    Applied, BootTime, CommandProvider, Companion, DelayProvider, Failure, FailureClass,
    FailureEffect, FileProvider, HttpProvider, ProcessProvider, Provider, Values,
};
use axum::{Router, routing::any};
use serde_json::json;

use crate::support::{Call, Host, create, delete, expect_done, retry_with_longer_timeouts, values};

const HTTP: &str = "Anneal::Http";
const LEASE: Duration = Duration::from_millis(300);
const LEASES_PER_CALL: u32 = 4;

fn companion() -> Companion {
    Companion {
        program: PathBuf::from(env!("CARGO_BIN_EXE_anneal-companion")),
    }
}

/// Runs `work` while the lease of `call` is renewed, as the engine's heartbeats do.
async fn renewing<T>(call: &Call, lease: Duration, work: impl Future<Output = T>) -> T {
    let renewals = async {
        loop {
            call.lease.send_replace(BootTime::now().after(lease));
            tokio::time::sleep(lease / 6).await;
        }
    };
    tokio::select! {
        biased;
        result = renewals => result,
        result = work => result,
    }
}

/// Creates and deletes an object. `slow` returns properties whose create takes the given time.
async fn assert_create_outlasts_leases(
    provider: &dyn Provider,
    type_name: &str,
    slow: impl AsyncFn(&Host, Duration) -> Values,
) {
    retry_with_longer_timeouts(async |time_scale| {
        let (host, lease) = (Host::with_unique_cluster(), LEASE.mul_f64(time_scale));
        let (call, wanted) = (
            host.call("1", 1),
            slow(&host, lease * LEASES_PER_CALL).await,
        );
        let created = renewing(&call, lease, create(provider, &call, type_name, &wanted)).await;
        let object = expect_done(Ok(created.map_err(|failure| failure.message)?));
        let deleted = delete(provider, &host.call("1", 2), type_name, &object).await;
        assert_eq!(deleted, Ok(Applied::Deleted));
        Ok(())
    })
    .await;
}

/// Returns the properties of an object whose service answers a create after `delay`.
async fn slow_service(delay: Duration) -> Values {
    let router = Router::new().fallback(any(move || async move {
        tokio::time::sleep(delay).await;
        r#"{"id": "1"}"#
    }));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async { axum::serve(listener, router).await });
    values(json!({"url": url, "body": {}, "create": {}, "timeout_seconds": 3600}))
}

#[tokio::test]
async fn http_request_outlasts_leases() {
    let slow = async |_: &Host, delay| slow_service(delay).await;
    assert_create_outlasts_leases(&HttpProvider::default(), HTTP, slow).await;
}

#[tokio::test]
async fn http_request_ends_with_its_timeout_or_a_lapsed_lease() {
    let (host, provider) = (Host::new(), HttpProvider::default());
    let mut wanted = slow_service(Duration::from_secs(3600)).await;
    let outcome = |failure: Failure| (failure.class, failure.verdict);

    let call = host.call("1", 1);
    let lapse = async { call.lease.send_replace(BootTime::now().after(LEASE)) };
    let (lapsed, _) = tokio::join!(biased; create(&provider, &call, HTTP, &wanted), lapse);
    assert_eq!(
        outcome(lapsed.unwrap_err()),
        (FailureClass::Aborted, FailureEffect::Unknown)
    );

    wanted["timeout_seconds"] = json!(0.1);
    let timed_out = create(&provider, &host.call("2", 1), HTTP, &wanted).await;
    assert_eq!(
        outcome(timed_out.unwrap_err()),
        (FailureClass::Transient, FailureEffect::Unknown)
    );
}

#[tokio::test]
async fn command_outlasts_leases() {
    let slow = async |_: &Host, time: Duration| {
        values(json!({"create": format!("sleep {}", time.as_secs_f64())}))
    };
    let provider = CommandProvider::new(companion());
    assert_create_outlasts_leases(&provider, "Anneal::Command", slow).await;
}

#[tokio::test]
async fn health_check_of_a_process_outlasts_leases() {
    let slow = async |host: &Host, time: Duration| {
        let (seconds, ready) = (time.as_secs_f64(), host.path("ready"));
        // The process ends with its directory, in case the create fails.
        let script =
            format!("sleep {seconds}; touch {ready}; while test -e {ready}; do sleep 1; done");
        values(json!({
            "command": script, "restart": "never",
            "health": {"command": format!("test -e {ready}"), "timeout_seconds": 3600},
        }))
    };
    let provider = ProcessProvider::new(companion());
    assert_create_outlasts_leases(&provider, "Anneal::Process", slow).await;
}

#[tokio::test]
async fn delay_outlasts_leases() {
    let slow = async |_: &Host, time: Duration| {
        values(json!({"min_wait": time.as_secs_f64(), "actions": ["CREATE"]}))
    };
    assert_create_outlasts_leases(&DelayProvider::default(), "OS::Heat::Delay", slow).await;
}

/// A write cannot be slowed down, so the call's context waits for the leases to pass instead.
#[tokio::test]
async fn file_is_written_several_leases_after_its_call_began() {
    retry_with_longer_timeouts(async |time_scale| {
        let (host, lease) = (Host::new(), LEASE.mul_f64(time_scale));
        let (call, provider) = (host.call("1", 1), FileProvider::default());
        let wanted = values(json!({"path": host.path("page"), "content": "late"}));
        let write = async {
            tokio::time::sleep(lease * LEASES_PER_CALL).await;
            create(&provider, &call, "Anneal::File", &wanted).await
        };
        let written = renewing(&call, lease, write).await;
        written.map_err(|failure| failure.message)?;
        assert_eq!(std::fs::read_to_string(host.path("page")).unwrap(), "late");
        Ok(())
    })
    .await;
}

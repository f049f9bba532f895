//! Tests updates and provisioners whose host was lost after they had committed their state.

use std::time::Duration;

use anneal_provider::{
    ActionKind, Aim, Applied, ApplyRequest, Failure, FailureEffect, Hosts as _, ObjectState,
    Observed,
};
use anneal_test_harness::cloud::{CallEffect, JournalEvent, read_journal};
use serde_json::json;

use super::{FIRST, Fixture, Relaxed, SECOND, is_tainted, present};

impl Fixture {
    /// Creates an object with the `value` 1, and then declares the value 2 and `fault`.
    async fn before_update(fault: &str) -> (Self, ObjectState) {
        let mut fixture = Self::new("").in_configuration(json!({}));
        fixture.set("value", json!(1));
        fixture.set("fault", json!(format!("{fault}@update")));
        let object = fixture.create().await;
        fixture.set("value", json!(2));
        (fixture, object)
    }

    fn set(&mut self, name: &str, value: serde_json::Value) {
        self.properties.insert(name.to_owned(), value);
    }

    fn recorded(&self) -> ObjectState {
        self.engine.recorded.lock().unwrap().clone()
    }

    async fn update(&self, host: &str, object: &ObjectState) -> Result<Applied, Failure> {
        let request = ApplyRequest::Update {
            type_name: self.type_name,
            prior: self.prior(object),
            properties: &self.properties,
            heard: None,
        };
        self.apply(host, request).await
    }

    /// Probes the last update, as if its result had been lost.
    async fn probe_update(&self, host: &str) -> Result<Observed, Failure> {
        let aim = Aim::new(ActionKind::Update, Some(&self.properties));
        self.look(host, self.prior(&self.recorded()), aim).await
    }

    fn updates(&self) -> usize {
        let journal = read_journal(&self.dir.path().join("cloud.jsonl")).unwrap();
        let is_update =
            |it: &JournalEvent| matches!(it, JournalEvent::Effect(CallEffect::Updated { .. }));
        journal.iter().filter(|it| is_update(&it.what)).count()
    }
}

/// Returns the object of a failure that ends the apply, and whose message contains `text`.
#[track_caller]
fn left_by_final(failure: Failure, text: &str) -> ObjectState {
    assert!(
        failure.is_final() && failure.message.contains(text),
        "{failure}"
    );
    match failure.verdict {
        FailureEffect::LeftBehind(object) => *object,
        other => panic!("expected an object: {other:?}"),
    }
}

#[tokio::test]
async fn visible_update_is_repeated_unless_its_response_is_saved() {
    let (fixture, object) = Fixture::before_update("none").await;
    fixture.update(FIRST, &object).await.unwrap();
    assert!(present(fixture.probe_update(FIRST).await).as_aimed);

    // The repeat is lost too.
    for (prober, updater, updates) in [(SECOND, FIRST, 2), (SECOND, SECOND, 3)] {
        let found = present(fixture.probe_update(prober).await);
        assert!(!found.as_aimed && found.differences.is_empty());
        fixture.update(updater, &found.made).await.unwrap();
        assert_eq!(fixture.updates(), updates);
    }
}

#[tokio::test]
async fn repair_is_repeated_from_the_drifted_state() {
    let (mut fixture, object) = Fixture::before_update("none").await;
    fixture.update(FIRST, &object).await.unwrap();
    // The stored state has the declared value, and only the cloud has another.
    fixture.set("value", json!(1));
    fixture.update(FIRST, &object).await.unwrap();
    let found = present(fixture.probe_update(SECOND).await);
    fixture.update(SECOND, &found.made).await.unwrap();
    assert_eq!(fixture.updates(), 3);
}

#[tokio::test]
async fn saved_failure_stays_a_failure_although_the_read_matches() {
    let (fixture, object) = Fixture::before_update("fail_after").await;
    fixture.update(FIRST, &object).await.unwrap_err();
    let left = left_by_final(
        fixture.probe_update(FIRST).await.unwrap_err(),
        "it was done",
    );
    fixture.update(FIRST, &left).await.unwrap();
    assert_eq!(fixture.updates(), 1);
}

#[tokio::test]
async fn saved_error_of_a_stopped_update_leads_to_a_repeat() {
    let (fixture, object) = Fixture::before_update("poll").await;
    let stop = async {
        while fixture.updates() == 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        fixture.hosts.stop_calls(&fixture.lease.subscribe());
    };
    let (result, ()) = tokio::join!(fixture.update(FIRST, &object), stop);
    let failure = result.unwrap_err();
    assert!(!failure.is_final(), "{failure}");
    assert!(!present(fixture.probe_update(FIRST).await).as_aimed);
}

#[tokio::test]
async fn failed_repeat_ends_the_apply_of_a_template_too() {
    let (mut fixture, object) = Fixture::before_update("fail_after").await;
    fixture.properties.remove("$terraform");
    assert!(!fixture.update(FIRST, &object).await.unwrap_err().is_final());
    let found = present(fixture.probe_update(SECOND).await);
    let failure = fixture.update(SECOND, &found.made).await.unwrap_err();
    let left = left_by_final(failure, "could not be repeated");
    fixture.update(SECOND, &left).await.unwrap();
    assert_eq!(fixture.updates(), 2);
}

#[tokio::test]
async fn update_that_leaves_nothing_to_plan_fails_once() {
    let (mut fixture, object) = Fixture::before_update("crash_before").await;
    fixture.update(FIRST, &object).await.unwrap_err();
    let found = present(fixture.probe_update(FIRST).await);
    fixture.set("value", json!(1));
    let failure = fixture.update(FIRST, &found.made).await.unwrap_err();
    let left = left_by_final(failure, "plans no change");
    fixture.update(FIRST, &left).await.unwrap();
}

#[tokio::test]
async fn update_that_always_crashes_the_plugin_is_given_up() {
    let (fixture, mut object) = Fixture::before_update("crash_after").await;
    for _ in 0..3 {
        assert!(!fixture.update(FIRST, &object).await.unwrap_err().is_final());
        object = present(fixture.probe_update(FIRST).await).made;
    }
    let failure = fixture.update(FIRST, &object).await.unwrap_err();
    let left = left_by_final(failure, "could not be repeated");
    fixture.update(FIRST, &left).await.unwrap();
}

#[tokio::test]
async fn object_without_an_identity_is_known_before_its_provisioner_runs() {
    let fixture = Fixture::new("REHEARSAL_IDENTITY=none");
    let fixture = fixture.in_configuration(json!({"provisioners": "create"}));
    let created = fixture.create().await;
    let recorded = fixture.recorded();
    let found = present(fixture.probe(SECOND, Some(&recorded)).await);
    assert!(is_tainted(&found) && found.made.physical_id == created.physical_id);
    assert!(present(fixture.probe(FIRST, Some(&found.made)).await).as_aimed);
    assert_eq!(fixture.engine.provisioner_runs.load(Relaxed), 1);
}

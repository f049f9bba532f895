//! Tests how a supervisor ends changes whose host has lost them, or whose member shuts down.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anneal_provider_core::BootTime;
use anneal_provider_core::host_lease::HostLease;
use anneal_terraform::value::ValueExt as _;
use anneal_terraform::wire::{ApplyResourceChangeRequest, ApplyResourceChangeResponse};
use anneal_terraform::{ApplyCall, CallError, CallLease, Client, Outcome};
use anneal_test_support::eventually_async;
use serde_json::json;
use tokio::task::JoinHandle;

use super::fixture::{PluginFixture, SchemaCodec};

const TOKEN: u64 = 7;

type Response = Result<ApplyResourceChangeResponse, CallError>;

/// A plugin whose faulty changes block while the file `gate` exists, and a host's lease file.
struct Plugin {
    fixture: PluginFixture,
    client: Client,
    codec: SchemaCodec,
    gate: PathBuf,
}

impl Plugin {
    async fn start(protocol: &str) -> Self {
        let fixture = PluginFixture::new().await;
        let calls = fixture.file("calls");
        let provider = fixture.provider(&[
            ("REHEARSAL_PROTOCOL", protocol),
            ("REHEARSAL_CALLS", calls.to_str().unwrap()),
        ]);
        let client = fixture.connect(&fixture.host(), &provider).await;
        let plugin = Self {
            codec: SchemaCodec::fetch(&client).await,
            gate: fixture.file("gate"),
            fixture,
            client,
        };
        plugin.set_lease(BootTime::NEVER, 0);
        plugin
    }

    fn set_lease(&self, cancel_at: BootTime, cancel_before: u64) {
        let lease = HostLease {
            cancel_at,
            cancel_before,
        };
        lease.write(&self.fixture.path("lease")).unwrap();
    }

    /// Returns how many requests the plugin's processes have received for a method.
    fn count(&self, method: &str) -> usize {
        let calls = fs::read_to_string(self.fixture.path("calls")).unwrap();
        calls.matches(method).count()
    }

    async fn creation(&self, name: &str, fault: &str) -> ApplyResourceChangeRequest {
        let attributes = json!({"name": name, "fault": fault, "while_file": self.gate});
        self.codec.plan_create(&self.client, &attributes).await
    }

    /// Creates an object, and returns the request that deletes the object.
    async fn deletion(&self, name: &str, fault: &str) -> ApplyResourceChangeRequest {
        let creation = self.creation(name, &format!("{fault}@delete")).await;
        let created = self.client.apply(name, &creation).await.unwrap();
        self.client.acknowledge(name).await.unwrap();
        ApplyResourceChangeRequest {
            type_name: creation.type_name,
            prior_state: created.new_state,
            ..ApplyResourceChangeRequest::default()
        }
    }

    /// Sends a change, with the lease unless the change is a create.
    fn send(&self, key: &'static str, request: ApplyResourceChangeRequest) -> JoinHandle<Response> {
        let call = ApplyCall {
            key,
            realm: "",
            lease: request.prior_state.is_some().then(|| CallLease {
                file: self.fixture.path("lease"),
                fencing_token: TOKEN,
            }),
        };
        let client = self.client.clone();
        tokio::spawn(async move { client.apply_in(&call, &request).await })
    }

    /// Sends a change, and waits until the plugin has received the change.
    async fn begin(
        &self,
        key: &'static str,
        request: ApplyResourceChangeRequest,
    ) -> JoinHandle<Response> {
        let before = self.count("ApplyResourceChange");
        let call = self.send(key, request);
        eventually_async("the plugin has received the change", async || {
            self.count("ApplyResourceChange") > before
        })
        .await;
        call
    }

    async fn wait_until_killed(&self) {
        eventually_async("the plugin has been killed", async || {
            self.fixture.providers().is_empty()
        })
        .await;
    }

    async fn finish(self) {
        drop(self.client);
        self.fixture.finish().await;
    }
}

fn assert_stopped(response: &Response) {
    assert_eq!(response.as_ref().unwrap().diagnostics[0].summary, "stopped");
}

fn assert_gone(response: &Response, has_begun: bool) {
    let is_gone = matches!(response, Err(CallError::Gone { begun, .. }) if *begun == has_begun);
    assert!(is_gone, "{response:?}");
}

#[tokio::test]
async fn lost_changes_are_stopped_without_their_engine_and_keep_their_responses() {
    for protocol in ["5", "6"] {
        let plugin = Plugin::start(protocol).await;
        for key in ["a", "b"] {
            let deletion = plugin.deletion(key, "poll").await;
            plugin.begin(key, deletion).await.abort();
        }
        plugin.set_lease(BootTime::now(), 0);
        for key in ["a", "b"] {
            match plugin.client.wait_for_outcome(key).await.unwrap() {
                Outcome::Answered(response) => assert_stopped(&response),
                other => panic!("{other:?}"),
            }
        }
        plugin.wait_until_killed().await;

        fs::remove_file(&plugin.gate).unwrap();
        let creation = plugin.creation("c", "hang").await;
        let created = plugin.client.apply("c", &creation).await.unwrap();
        assert_eq!(created.diagnostics, [], "a new process serves the call");
        plugin.finish().await;
    }
}

#[tokio::test]
async fn plugin_that_ignores_stop_is_killed() {
    let plugin = Plugin::start("6").await;
    let call = plugin.begin("a", plugin.deletion("a", "wait").await).await;
    plugin.set_lease(BootTime::NEVER, TOKEN + 1);
    assert_gone(&call.await.unwrap(), true);
    plugin.wait_until_killed().await;
    plugin.finish().await;
}

#[tokio::test]
async fn create_outlasts_a_lost_change_in_its_process() {
    let plugin = Plugin::start("6").await;
    let delete = plugin.begin("a", plugin.deletion("a", "poll").await).await;
    let create = plugin.begin("b", plugin.creation("b", "poll").await).await;
    plugin.set_lease(BootTime::now(), 0);
    assert_gone(&delete.await.unwrap(), true);
    assert_eq!(plugin.count("Stop"), 0);

    fs::remove_file(&plugin.gate).unwrap();
    assert_eq!(create.await.unwrap().unwrap().diagnostics, []);
    plugin.wait_until_killed().await;
    plugin.finish().await;
}

#[tokio::test]
async fn change_does_not_start_without_a_lease() {
    let plugin = Plugin::start("6").await;
    let deletion = plugin.deletion("a", "poll").await;
    plugin.set_lease(BootTime::now(), 0);
    assert_gone(&plugin.send("a", deletion.clone()).await.unwrap(), false);
    fs::remove_file(plugin.fixture.path("lease")).unwrap();
    assert_gone(&plugin.send("a", deletion).await.unwrap(), false);
    assert_eq!(plugin.count("ApplyResourceChange"), 1, "only the create");
    assert_eq!(plugin.client.outcome("a").await, Ok(Outcome::Unknown));
    plugin.finish().await;
}

#[tokio::test]
async fn last_lease_holds_while_its_file_is_unreadable() {
    let plugin = Plugin::start("6").await;
    let deletion = plugin.deletion("a", "poll").await;
    let cancel_at = BootTime::now().after(Duration::from_secs(3));
    plugin.set_lease(cancel_at, 0);
    let call = plugin.begin("a", deletion).await;
    fs::write(plugin.fixture.path("lease"), "").unwrap();
    assert_stopped(&call.await.unwrap());
    assert!(cancel_at.has_passed());
    plugin.finish().await;
}

#[tokio::test]
async fn stopped_create_returns_its_object_but_never_stops_another_change() {
    let plugin = Plugin::start("6").await;
    let ours = plugin.begin("a", plugin.creation("a", "poll").await).await;
    let gate = plugin.fixture.file("their gate");
    let attributes = json!({"name": "b", "fault": "poll", "while_file": gate});
    let creation = plugin.codec.plan_create(&plugin.client, &attributes).await;
    let theirs = plugin.begin("b", creation).await;
    plugin.client.stop_call("a").await.unwrap();
    assert_eq!(plugin.client.outcome("a").await, Ok(Outcome::Runs));

    fs::remove_file(gate).unwrap();
    assert_eq!(theirs.await.unwrap().unwrap().diagnostics, []);
    let response = ours.await.unwrap();
    assert_stopped(&response);
    let state = (plugin.codec).decode_thing(response.unwrap().new_state.as_ref());
    assert!(state.part("id").as_str().is_some(), "{state:?}");
    plugin.finish().await;
}

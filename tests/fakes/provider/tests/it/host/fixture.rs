//! Per-test fixture: a host directory, a simulated cloud and providers with injected faults.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anneal_provider::{Companion, Seals};
use anneal_terraform::schema::{FromWire as _, ProviderSchema, Schema};
use anneal_terraform::value::{Value, ValueExt as _};
use anneal_terraform::wire::{
    ApplyResourceChangeRequest, ConfigureRequest, DynamicValue, PlanResourceChangeRequest,
};
use anneal_terraform::{Client, Executable, Host, PluginTimeouts, Schemas};
use anneal_test_harness::cloud::{CallEffect, JournalEvent, read_journal, serve};
use anneal_test_support::{TEST_TIMEOUT, eventually_async, poll, write_executable};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value as Json, json};
use tempfile::TempDir;
use tokio::net::TcpListener;

const PROVIDER: &str = env!("CARGO_BIN_EXE_terraform-provider-rehearsal");

pub(crate) struct PluginFixture {
    dir: TempDir,
    url: String,
}

impl PluginFixture {
    pub(crate) async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let journal = dir.path().join("cloud.jsonl");
        fs::write(&journal, "").unwrap();
        tokio::spawn(async move { serve(listener, &journal).await });
        Self { dir, url }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Creates an empty marker file and returns its path.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        let path = self.path(name);
        fs::write(&path, "").unwrap();
        path
    }

    /// Returns a new `Host` for the fixture's directory. Each call simulates a separate engine on
    /// the same machine.
    pub(crate) fn host(&self) -> Host {
        self.host_with(Seals::default())
    }

    pub(crate) fn host_with(&self, seals: Seals) -> Host {
        let companion = Companion {
            program: PROVIDER.into(),
        };
        // Use a directory whose path exceeds the length limit for Unix socket paths, to test that
        // plugins still work there.
        let dir: Arc<Path> = self.path(&"host".repeat(40)).into();
        Host::new(companion, dir, seals).with_timeouts(PluginTimeouts {
            start: TEST_TIMEOUT,
            idle: Duration::from_millis(300),
        })
    }

    /// Returns a wrapper script that runs the test provider with the given environment variables.
    pub(crate) fn provider(&self, variables: &[(&str, &str)]) -> Executable {
        let mut script = "#!/bin/sh\n".to_owned();
        let fixture_dir = self.dir.path().display().to_string();
        for (name, value) in [("REHEARSAL_STAGE", fixture_dir.as_str())]
            .iter()
            .chain(variables)
        {
            script.push_str(&format!("export {name}='{value}'\n"));
        }
        script.push_str(&format!("exec '{PROVIDER}'\n"));
        self.executable(script.as_bytes())
    }

    /// Writes `bytes` to an executable file that poses as a provider.
    pub(crate) fn executable(&self, bytes: &[u8]) -> Executable {
        let number = fs::read_dir(self.dir.path()).unwrap().count();
        let path = self.path(&format!("provider-{number}"));
        write_executable(&path, bytes);
        Executable {
            name: "test/rehearsal 1.0.0".to_owned(),
            digest: path.display().to_string(),
            path,
        }
    }

    /// Configures the provider, as every engine does after connecting.
    pub(crate) async fn configure(&self, client: &Client) {
        let types = SchemaCodec::fetch(client).await;
        let config = types.config(&json!({ "endpoint": self.url }));
        let request = ConfigureRequest {
            terraform_version: "1.9.0".to_owned(),
            config: Some(config),
            client_capabilities: None,
        };
        let result = client.configure(&request).await.unwrap();
        assert_eq!(result.diagnostics, []);
    }

    pub(crate) async fn connect(&self, host: &Host, executable: &Executable) -> Client {
        let client = host.connect(executable, "a configuration").await.unwrap();
        self.configure(&client).await;
        client
    }

    /// Returns the total number of objects created, including objects deleted since.
    pub(crate) fn created_count(&self) -> usize {
        let journal = read_journal(&self.path("cloud.jsonl")).unwrap_or_default();
        let is_created = |happened: &JournalEvent| {
            matches!(happened, JournalEvent::Effect(CallEffect::Created { .. }))
        };
        journal
            .iter()
            .filter(|record| is_created(&record.what))
            .count()
    }

    /// Returns the PIDs of this fixture's plugin supervisors.
    pub(crate) fn supervisors(&self) -> Vec<i32> {
        self.processes("cmdline", "keep-provider")
    }

    /// Returns the PIDs of this fixture's provider processes.
    pub(crate) fn providers(&self) -> Vec<i32> {
        self.processes("environ", "REHEARSAL_STAGE")
    }

    fn processes(&self, file: &str, needle: &str) -> Vec<i32> {
        let fixture_dir = self.dir.path().display().to_string();
        let pids = fs::read_dir("/proc").unwrap().flatten();
        let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let matches_fixture = |pid: &i32| {
            let contents = fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
            let contents = String::from_utf8_lossy(&contents);
            contents.contains(needle) && contents.contains(&fixture_dir)
        };
        pids.filter(matches_fixture).collect()
    }

    /// Waits for all supervisors and providers to exit on their own, and checks that no supervisor
    /// files remain.
    pub(crate) async fn finish(self) {
        eventually_async("all supervisors and providers have exited", async || {
            self.supervisors().is_empty() && self.providers().is_empty()
        })
        .await;
        let supervisors_dir = self.path(&"host".repeat(40)).join("terraform/keepers");
        let remaining = fs::read_dir(supervisors_dir).map_or(0, Iterator::count);
        assert_eq!(
            remaining, 0,
            "supervisor directories should have been removed"
        );
    }
}

/// Kills a process and waits until all its threads have exited, which is when its locks and sockets
/// are released. Waiting for its command line to vanish from `/proc` is not enough, because that
/// happens earlier.
pub(crate) fn kill(pid: i32) {
    kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
    let exited = poll(TEST_TIMEOUT, || {
        let threads = fs::read_dir(format!("/proc/{pid}/task"));
        let mut statuses = (threads.into_iter().flatten().flatten())
            .filter_map(|thread| fs::read_to_string(thread.path().join("status")).ok());
        statuses.all(|status| status.contains("State:\tZ"))
    });
    exited.expect("the killed process should exit");
}

/// A provider's schema, with helpers to encode and decode values.
pub(crate) struct SchemaCodec(pub(crate) ProviderSchema);

impl SchemaCodec {
    pub(crate) async fn fetch(client: &Client) -> Self {
        let schemas = match client.schemas().await.unwrap() {
            Schemas::V5(schemas) => ProviderSchema::from_wire(&schemas),
            Schemas::V6(schemas) => ProviderSchema::from_wire(&schemas),
        };
        Self(schemas.unwrap())
    }

    pub(crate) fn config(&self, given: &Json) -> DynamicValue {
        encode(&self.0.config, given)
    }

    pub(crate) fn thing(&self, given: &Json) -> DynamicValue {
        encode(&self.0.resources["rehearsal_thing"], given)
    }

    /// Decodes a `rehearsal_thing` value returned by the provider.
    pub(crate) fn decode_thing(&self, encoded: Option<&DynamicValue>) -> Value {
        let ty = self.0.resources["rehearsal_thing"].block.implied_type();
        Value::from_wire(encoded, &ty).unwrap()
    }

    /// Plans a new `rehearsal_thing` and returns the request that applies the plan.
    pub(crate) async fn plan_create(
        &self,
        client: &Client,
        given: &Json,
    ) -> ApplyResourceChangeRequest {
        let config = self.thing(given);
        let plan = PlanResourceChangeRequest {
            type_name: "rehearsal_thing".to_owned(),
            proposed_new_state: Some(config.clone()),
            config: Some(config.clone()),
            ..PlanResourceChangeRequest::default()
        };
        let planned = client.plan(&plan).await.unwrap();
        assert_eq!(planned.diagnostics, []);
        ApplyResourceChangeRequest {
            type_name: plan.type_name,
            planned_state: planned.planned_state,
            config: Some(config),
            planned_private: planned.planned_private,
            ..ApplyResourceChangeRequest::default()
        }
    }
}

/// Encodes a value with the given attributes, leaving all other attributes empty.
pub(crate) fn encode(schema: &Schema, given: &Json) -> DynamicValue {
    let ty = schema.block.implied_type();
    let given = Value::from_state(given.to_string().as_bytes(), &ty).unwrap();
    let mut values = schema.block.empty().entries().clone();
    let given = given.entries().clone().into_iter();
    values.extend(given.filter(|(_, value)| !value.is_null()));
    Value::object(values).to_wire(&ty).unwrap()
}

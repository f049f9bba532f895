//! What each test has to itself: a host directory, a cloud, and providers that are told how to fail.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anneal_provider::{Companion, Seals};
use anneal_terraform::schema::{ProviderSchema, Schema};
use anneal_terraform::value::Value;
use anneal_terraform::wire::{
    ApplyResourceChangeRequest, ConfigureRequest, DynamicValue, PlanResourceChangeRequest,
};
use anneal_terraform::{Client, Executable, Host, Patience, Schemas};
use anneal_test_support::{PATIENCE, eventually_async, write_executable};
use anneal_tests::cloud::{Did, Happened, read_journal, serve};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value as Json, json};
use tempfile::TempDir;
use tokio::net::TcpListener;

const PROVIDER: &str = env!("CARGO_BIN_EXE_terraform-provider-rehearsal");

pub(crate) struct Stage {
    dir: TempDir,
    url: String,
}

impl Stage {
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

    /// A file that is there until a test removes it.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        let path = self.path(name);
        fs::write(&path, "").unwrap();
        path
    }

    /// The engine of this host, or another one.
    pub(crate) fn host(&self) -> Host {
        self.host_with(Seals::default())
    }

    pub(crate) fn host_with(&self, seals: Seals) -> Host {
        let companion = Companion {
            program: PROVIDER.into(),
        };
        // Longer than the socket's path may be.
        let dir: Arc<Path> = self.path(&"host".repeat(40)).into();
        Host::new(companion, dir, seals).with_patience(Patience {
            start: PATIENCE,
            idle: Duration::from_millis(300),
        })
    }

    /// The provider with these variables.
    pub(crate) fn provider(&self, variables: &[(&str, &str)]) -> Executable {
        let mut script = "#!/bin/sh\n".to_owned();
        let stage = self.dir.path().display().to_string();
        for (name, value) in [("REHEARSAL_STAGE", stage.as_str())]
            .iter()
            .chain(variables)
        {
            script.push_str(&format!("export {name}='{value}'\n"));
        }
        script.push_str(&format!("exec '{PROVIDER}'\n"));
        self.program(script.as_bytes())
    }

    /// Any program.
    pub(crate) fn program(&self, bytes: &[u8]) -> Executable {
        let number = fs::read_dir(self.dir.path()).unwrap().count();
        let path = self.path(&format!("provider-{number}"));
        write_executable(&path, bytes);
        Executable {
            name: "test/rehearsal 1.0.0".to_owned(),
            digest: path.display().to_string(),
            path,
        }
    }

    /// Gives a provider its configuration, as each engine does.
    pub(crate) async fn configure(&self, client: &Client) {
        let types = Types::of(client).await;
        let config = types.config(&json!({ "endpoint": self.url }));
        let request = ConfigureRequest {
            terraform_version: "1.9.0".to_owned(),
            config: Some(config),
            client_capabilities: None,
        };
        let answer = client.configure(&request).await.unwrap();
        assert_eq!(answer.diagnostics, []);
    }

    pub(crate) async fn connect(&self, host: &Host, executable: &Executable) -> Client {
        let client = host.connect(executable, "a configuration").await.unwrap();
        self.configure(&client).await;
        client
    }

    /// How many objects were ever made.
    pub(crate) fn made(&self) -> usize {
        let journal = read_journal(&self.path("cloud.jsonl")).unwrap_or_default();
        let is_made =
            |happened: &Happened| matches!(happened, Happened::Effect(Did::Created { .. }));
        journal
            .iter()
            .filter(|record| is_made(&record.what))
            .count()
    }

    /// The processes that keep providers here.
    pub(crate) fn keepers(&self) -> Vec<i32> {
        self.processes("cmdline", "keep-provider")
    }

    /// The processes of providers here.
    pub(crate) fn providers(&self) -> Vec<i32> {
        self.processes("environ", "REHEARSAL_STAGE")
    }

    fn processes(&self, file: &str, word: &str) -> Vec<i32> {
        let stage = self.dir.path().display().to_string();
        let pids = fs::read_dir("/proc").unwrap().flatten();
        let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let is_it = |pid: &i32| {
            let told = fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
            let told = String::from_utf8_lossy(&told);
            told.contains(word) && told.contains(&stage)
        };
        pids.filter(is_it).collect()
    }

    /// Ends the test, once all that it has started has ended by itself.
    pub(crate) async fn end(self) {
        eventually_async("all have ended", async || {
            self.keepers().is_empty() && self.providers().is_empty()
        })
        .await;
        let keepers = self.path(&"host".repeat(40)).join("terraform/keepers");
        let left = fs::read_dir(keepers).map_or(0, Iterator::count);
        assert_eq!(left, 0, "nothing is left of keepers");
    }
}

pub(crate) fn kill(pid: i32) {
    kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
}

/// A provider's types, to make its values by.
pub(crate) struct Types(pub(crate) ProviderSchema);

impl Types {
    pub(crate) async fn of(client: &Client) -> Self {
        let schemas = match client.schemas().await.unwrap() {
            Schemas::V5(schemas) => ProviderSchema::try_from(&schemas),
            Schemas::V6(schemas) => ProviderSchema::try_from(&schemas),
        };
        Self(schemas.unwrap())
    }

    pub(crate) fn config(&self, given: &Json) -> DynamicValue {
        wire(&self.0.config, given)
    }

    pub(crate) fn thing(&self, given: &Json) -> DynamicValue {
        wire(&self.0.resources["rehearsal_thing"], given)
    }

    /// What a provider has sent of a thing.
    pub(crate) fn read(&self, sent: Option<&DynamicValue>) -> Value {
        let of = self.0.resources["rehearsal_thing"].block.implied_type();
        Value::from_wire(sent, &of).unwrap()
    }

    /// The request that makes a new thing, once it is planned.
    pub(crate) async fn creation(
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

/// A value that has what is given, and nothing else.
pub(crate) fn wire(schema: &Schema, given: &Json) -> DynamicValue {
    let of = schema.block.implied_type();
    let given = Value::from_state(given.to_string().as_bytes(), &of).unwrap();
    let mut value = schema.block.empty();
    if let (Value::Map(values), Value::Map(given)) = (&mut value, given) {
        values.extend(given.into_iter().filter(|(_, value)| !value.is_null()));
    }
    value.to_wire(&of).unwrap()
}

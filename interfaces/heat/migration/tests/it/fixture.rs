//! A member in this process, together with a fake Heat.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anneal_client::{
    Client, Ended, Goal, Read, RequestId, StackName, Submission, SubmitOptions, v1,
};
use anneal_heat_migration::{Error, Migration};
use anneal_node::{Config, Member};
use anneal_openstack::OpenStackProvider;
use anneal_provider::{Companion, Registry};
use serde_json::Value;
use tempfile::TempDir;

use crate::fake_heat::{FakeHeat, Outage};

const WITH_SECRETS: Read = Read {
    local: false,
    show_secrets: true,
};

/// Returns the export and the outputs that real Heat reported for a stack.
pub(crate) fn recorded(name: &str) -> (Value, Value) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/recorded/{name}.json"));
    let mut recording: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    (recording["export"].take(), recording["outputs"].take())
}

/// Returns an endless sequence of connection failures: at the first request, at the second, and so
/// on. Each appears twice, once losing the request and once losing only the response.
pub(crate) fn outages() -> impl Iterator<Item = Outage> {
    (0..).flat_map(|after| {
        [false, true].map(|takes_effect| Outage {
            after,
            takes_effect,
        })
    })
}

pub(crate) struct Fixture {
    pub(crate) heat: FakeHeat,
    pub(crate) client: Client,
    /// Extra environments to add to each stack that is imported from Heat.
    pub(crate) environments: Vec<String>,
    member: Member,
    directory: TempDir,
}

impl Fixture {
    pub(crate) async fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut types = Registry::built_in(&Companion::this_program());
        types.add(Arc::new(OpenStackProvider::default())).unwrap();
        let mut config = Config::new(directory.path().join("data"));
        config.listen = Some("127.0.0.1:0".into());
        let member = Member::start(config, types).await.unwrap();
        Self {
            heat: FakeHeat::default(),
            client: Client::connect(member.address()).unwrap(),
            environments: Vec::new(),
            member,
            directory,
        }
    }

    pub(crate) async fn stop(self) {
        self.member.shutdown().await.unwrap();
    }

    pub(crate) fn backup_file(&self, name: &str) -> PathBuf {
        self.directory.path().join(format!("moves/{name}.json"))
    }

    pub(crate) async fn migration_to(&self, namespace: &str) -> Result<Migration<'_>, Error> {
        let directory = self.directory.path().join("moves");
        let mut migration = Migration::new(&self.heat, &self.client, namespace, &directory).await?;
        migration.environments.clone_from(&self.environments);
        Ok(migration)
    }

    pub(crate) async fn migration(&self) -> Migration<'_> {
        self.migration_to("default").await.unwrap()
    }

    pub(crate) async fn import(&self, name: &str) -> Result<(), Error> {
        let migration = self.migration().await;
        migration.apply(migration.plan_import(name).await?).await
    }

    pub(crate) async fn export(&self, name: &str) -> Result<(), Error> {
        let migration = self.migration().await;
        migration.apply(migration.plan_export(name).await?).await
    }

    pub(crate) async fn has(&self, name: &str) -> bool {
        let stack = StackName::new(name);
        let shown = self.client.show_stack(&stack, Read::default()).await;
        shown.is_ok_and(|stack| stack.status != "deleting")
    }

    /// Asserts that the stack is managed by exactly one of Heat and Anneal, or else is saved in the
    /// backup file.
    pub(crate) async fn assert_safe(&self, name: &str) {
        let (in_heat, in_anneal) = (self.heat.has(name), self.has(name).await);
        assert!(!(in_heat && in_anneal), "{name} has two owners");
        assert!(in_heat || in_anneal || self.backup_file(name).exists());
    }

    pub(crate) async fn outputs(&self, name: &str) -> Value {
        let stack = StackName::new(name);
        let outputs = self.client.outputs(&stack, &[], WITH_SECRETS).await;
        let outputs = outputs.unwrap().into_iter().map(|output| {
            let value: Value = serde_json::from_str(&output.json).unwrap();
            // The `ready` output holds a wait condition's data as a JSON string. Parse the string,
            // because the outputs recorded from real Heat hold the parsed value.
            match value.as_str().filter(|_| output.name == "ready") {
                Some(text) => (output.name, serde_json::from_str(text).unwrap()),
                None => (output.name, value),
            }
        });
        Value::Object(outputs.collect())
    }

    /// Returns the stack's export in Heat's format.
    pub(crate) async fn exported(&self, name: &str) -> Value {
        let stack = StackName::new(name);
        let text = self.client.export_stack(&stack, WITH_SECRETS).await;
        let mut export = serde_json::from_slice(&text.unwrap()).unwrap();
        anneal_heat_api::to_heat_format(&mut export);
        export
    }

    pub(crate) async fn converge(&self, submission: &Submission, options: &SubmitOptions) {
        let reply = self.client.submit_with(submission, options).await.unwrap();
        let revision = reply.revision;
        self.wait(&submission.stack, Goal::Converged { revision }, reply.index)
            .await;
    }

    pub(crate) async fn delete(&self, name: &str) {
        let (stack, id) = (StackName::new(name), RequestId::fresh());
        let reply = self.client.delete_stack(&id, &stack, None).await.unwrap();
        self.wait(&stack, Goal::Deleted, reply.index).await;
    }

    pub(crate) async fn wait(&self, stack: &StackName, goal: Goal, index: u64) {
        let ended = self.client.follow(stack, goal, index).to_end(None).await;
        let ended = ended.unwrap();
        if !matches!(ended, Ended::Reached(_) | Ended::Gone) {
            let explained = self.client.explain(stack, None, Read::default()).await;
            panic!("{ended:?}\n{explained:?}");
        }
    }

    /// Previews an update with the stack's current template and parameters. Returns the resources
    /// that would change or have drifted.
    pub(crate) async fn planned_changes(&self, name: &str) -> Vec<v1::PreviewResource> {
        let (submission, options) = parameter_update(name, &[]);
        let mut preview = self
            .client
            .preview_with(&submission, &options)
            .await
            .unwrap();
        let mut changes = Vec::new();
        while let Some(resource) = preview.next().await.unwrap() {
            if resource.action != "unchanged" || resource.drifted {
                changes.push(resource);
            }
        }
        changes
    }
}

/// Builds an update that changes only the given parameters.
pub(crate) fn parameter_update(name: &str, values: &[(&str, &str)]) -> (Submission, SubmitOptions) {
    let document = anneal_client::Text::new("", "");
    let mut submission = Submission::new(v1::Verb::Update, StackName::new(name), document);
    let values = values.iter();
    submission.parameters = values.map(|&(k, v)| (k.to_owned(), v.to_owned())).collect();
    let options = SubmitOptions {
        keep_absent: true,
        ..SubmitOptions::default()
    };
    (submission, options)
}

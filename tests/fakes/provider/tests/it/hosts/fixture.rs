//! Test fixture: a cluster with a separate simulated host for each member, and a simulated cloud
//! that records every effect.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anneal_test_harness::cloud::{CallEffect, JournalEvent, read_journal};
use anneal_test_harness::{Anneal, Cluster, TEST_TIMEOUT, Variables, eventually};
use serde_json::Value as Json;
use tempfile::TempDir;

use crate::cloud::start_cloud;

/// A cluster in which the member at index `n` runs on the simulated host `host-n`.
pub(crate) struct MultiHostFixture {
    pub(crate) cluster: Cluster,
    url: String,
    dir: TempDir,
}

/// Returns the host ID of the member at `position`.
pub(crate) fn host(position: usize) -> String {
    format!("host-{position}")
}

impl MultiHostFixture {
    /// Starts a cluster with the provider installed separately on every member.
    pub(crate) fn new(members: usize, variables: &[(&str, &str)]) -> Self {
        let fixture = Self::without_provider(members, variables);
        for position in 0..members {
            install(&fixture.plugins(position), "1.0.0");
        }
        fixture
    }

    /// Starts a cluster without the provider installed on any member.
    pub(crate) fn without_provider(members: usize, variables: &[(&str, &str)]) -> Self {
        let dir =
            TempDir::with_prefix("anneal-test-").expect("failed to create a temporary directory");
        let given = variables.iter();
        let given = given.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let given: Variables = given.collect();
        let variables_for =
            |position| [host_variables(dir.path(), position), given.clone()].concat();
        let mut cluster = Cluster::start_with(variables_for(0), 1, &["--host-id", &host(0)]);
        for position in 1..members {
            cluster.add_with(&variables_for(position), &["--host-id", &host(position)]);
        }
        cluster.wait_for_voters(members);
        Self {
            url: start_cloud(&dir.path().join("cloud.jsonl")),
            cluster,
            dir,
        }
    }

    /// Returns the directory in which a member finds installed providers.
    pub(crate) fn plugins(&self, position: usize) -> PathBuf {
        self.dir.path().join(host(position)).join("plugins")
    }

    /// Returns the directory shared by all engines on a member's host.
    pub(crate) fn host_dir(&self, position: usize) -> PathBuf {
        self.dir.path().join(host(position)).join("shared")
    }

    pub(crate) fn anneal(&self) -> Anneal {
        self.cluster.anneal()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes a stack's template to `{stack}.yaml`.
    pub(crate) fn declare(&self, stack: &str, resources: &str) {
        let template = format!(
            "heat_template_version: 2021-04-16\nproviders:\n  rehearsal: {{ source: anneal/rehearsal, version: \"~> 1.0\", config: {{ endpoint: \"{}\" }} }}\nresources:\n{resources}",
            self.url
        );
        let file = self.cluster.dir().join(format!("{stack}.yaml"));
        fs::write(file, template).expect("failed to write the template");
    }

    /// Writes a template whose provider region comes from the hidden parameter `where`.
    pub(crate) fn declare_in_region(&self, stack: &str, resources: &str) {
        let template = format!(
            "heat_template_version: 2021-04-16\nparameters:\n  where: {{ type: string, hidden: true }}\nproviders:\n  rehearsal: {{ source: anneal/rehearsal, config: {{ endpoint: \"{}\", region: {{ get_param: where }} }} }}\nresources:\n{resources}",
            self.url
        );
        let file = self.cluster.dir().join(format!("{stack}.yaml"));
        fs::write(file, template).expect("failed to write the template");
    }

    /// Creates a stack whose only resource blocks until the file `wait` is removed. Returns the
    /// position of the member that runs the create.
    pub(crate) fn start_blocked_create(&self, wait: &Path) -> usize {
        fs::write(wait, "").expect("failed to create the wait file");
        let resource = format!(
            "  slow:\n    type: rehearsal_thing\n    properties: {{ name: slow, fault: wait@create, while_file: \"{}\" }}\n",
            wait.display()
        );
        self.declare("stack", &resource);
        self.anneal().submit(&["stack", "-f", "stack.yaml"]);
        let member = eventually("the create is running", TEST_TIMEOUT, || {
            let shown = self.anneal().json(&["resource", "show", "stack", "slow"])?;
            let reason = shown["reason"].as_str().unwrap_or_default();
            let engine = reason.strip_prefix("create in progress on engine ");
            let member = engine.and_then(|engine| engine.split('.').next()?.parse().ok());
            member.ok_or_else(|| shown.to_string())
        });
        self.wait_for_call_record();
        self.position(member)
    }

    /// Waits until a Terraform provider call has started on any host, as shown by a record file in
    /// `terraform/calls`.
    pub(crate) fn wait_for_call_record(&self) {
        eventually("a call is recorded", TEST_TIMEOUT, || {
            let members = 0..self.cluster.members.len();
            let calls = members.map(|position| self.host_dir(position).join("terraform/calls"));
            let mut calls = calls.filter_map(|dir| fs::read_dir(dir).ok()).flatten();
            calls
                .next()
                .map(drop)
                .ok_or_else(|| "no call record found".to_owned())
        });
    }

    fn position(&self, member: u64) -> usize {
        let listing = self
            .cluster
            .list_members()
            .expect("failed to list the members");
        let mut found = listing
            .iter()
            .filter(|it| it["id"].as_u64() == Some(member));
        let address = found.next().expect("the member is not in the listing")["address"].clone();
        let mut members = self.cluster.members.iter();
        let position = members.position(|member| address == member.address());
        position.expect("no test member has this address")
    }

    /// Repeats the command `args` until its output contains every string in `expected`.
    pub(crate) fn wait_for_output(&self, args: &[&str], expected: &[&str]) {
        eventually(
            "the output contains the expected text",
            TEST_TIMEOUT,
            || {
                let output = self.anneal().run(args).out;
                let has_all = expected.iter().all(|expected| output.contains(expected));
                has_all.then_some(()).ok_or(output)
            },
        );
    }

    pub(crate) fn wait_for_convergence(&self, stack: &str) -> Json {
        eventually("the stack converges", TEST_TIMEOUT, || {
            let shown = self.anneal().json(&["stack", "show", stack])?;
            if shown["status"] == "converged" {
                Ok(shown)
            } else {
                Err(shown.to_string())
            }
        })
    }

    /// Previews `stack.yaml` and returns the plan ID.
    pub(crate) fn plan(&self) -> String {
        let shown = self.anneal().json(&["up", "stack.yaml", "--preview"]);
        let shown = shown.expect("failed to preview the change");
        shown["plan_id"]
            .as_str()
            .expect("missing `plan_id`")
            .to_owned()
    }

    /// Modifies an object directly in the cloud to cause drift. `operation` is `remove` or
    /// `change`.
    pub(crate) fn modify_out_of_band(&self, operation: &str, thing: &Json) {
        let call =
            anneal_test_support::http_client().post(format!("{}/control/{operation}", self.url));
        let call = call.body(thing.to_string());
        let runtime = tokio::runtime::Runtime::new().expect("failed to create a Tokio runtime");
        let result = runtime.block_on(async { call.send().await?.error_for_status() });
        result.expect("the cloud's control request failed");
    }

    /// Returns the IDs of all objects created, in order.
    pub(crate) fn created(&self) -> Vec<String> {
        self.filter_effects(|did| match did {
            CallEffect::Created { id, .. } => Some(id),
            _ => None,
        })
    }

    /// Returns the IDs of all objects deleted, in order.
    pub(crate) fn deleted(&self) -> Vec<String> {
        self.filter_effects(|did| match did {
            CallEffect::Deleted { id, .. } => Some(id),
            _ => None,
        })
    }

    /// Returns the IDs of the updated objects, once per update.
    pub(crate) fn updated(&self) -> Vec<String> {
        self.filter_effects(|did| match did {
            CallEffect::Updated { id, .. } => Some(id),
            _ => None,
        })
    }

    /// Returns the number of objects created before the first deletion.
    pub(crate) fn created_before_first_deletion(&self) -> usize {
        let all = self.filter_effects(Some).into_iter();
        let before = all.take_while(|did| !matches!(did, CallEffect::Deleted { .. }));
        before
            .filter(|did| matches!(did, CallEffect::Created { .. }))
            .count()
    }

    fn filter_effects<T>(&self, select: impl Fn(CallEffect) -> Option<T>) -> Vec<T> {
        let journal =
            read_journal(&self.path("cloud.jsonl")).expect("failed to read the cloud's journal");
        let effects = journal.into_iter().filter_map(|record| match record.what {
            JournalEvent::Effect(did) => select(did),
            _ => None,
        });
        effects.collect()
    }
}

fn host_variables(dir: &Path, position: usize) -> Variables {
    let home = dir.join(host(position));
    fs::create_dir_all(&home).expect("failed to create the host directory");
    let settings = format!(
        "provider_installation {{\n  filesystem_mirror {{\n    path = \"{}\"\n  }}\n}}\n",
        home.join("plugins").display()
    );
    fs::write(home.join("terraformrc"), settings).expect("failed to write `terraformrc`");
    let variable =
        |name: &str, path: &str| (name.to_owned(), home.join(path).display().to_string());
    vec![
        variable("ANNEAL_HOST_DIR", "shared"),
        variable("TF_CLI_CONFIG_FILE", "terraformrc"),
        variable("HOME", "home"),
    ]
}

/// Installs the provider in the layout of a Terraform filesystem mirror. Returns the path of the
/// symlink to the binary.
pub(crate) fn install(mirror: &Path, version: &str) -> PathBuf {
    let platform = match std::env::consts::ARCH {
        "aarch64" => "linux_arm64",
        _ => "linux_amd64",
    };
    let dir = mirror
        .join("registry.terraform.io/anneal/rehearsal")
        .join(version)
        .join(platform);
    fs::create_dir_all(&dir).expect("failed to create the plugin directory");
    let executable = dir.join(format!("terraform-provider-rehearsal_v{version}"));
    symlink(
        env!("CARGO_BIN_EXE_terraform-provider-rehearsal"),
        &executable,
    )
    .expect("failed to link the provider binary");
    executable
}

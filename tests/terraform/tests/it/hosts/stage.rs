//! A cluster whose members are on hosts of their own, as far as they can tell, with the simulated cloud as the witness.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anneal_tests::cloud::{Did, Happened, read_journal};
use anneal_tests::{Anneal, Cluster, PATIENCE, Variables, eventually};
use serde_json::Value as Json;
use tempfile::TempDir;

use crate::cloud::start_cloud;

/// The members, in the order of their hosts, and what they find there.
pub(crate) struct Stage {
    pub(crate) cluster: Cluster,
    url: String,
    dir: TempDir,
}

/// The name of a member's host.
pub(crate) fn host(position: usize) -> String {
    format!("host-{position}")
}

impl Stage {
    /// Each member has the provider installed, in a place of its own.
    pub(crate) fn new(members: usize, variables: &[(&str, &str)]) -> Self {
        let stage = Self::bare(members, variables);
        for position in 0..members {
            install(&stage.plugins(position), "1.0.0");
        }
        stage
    }

    /// None of them has it.
    pub(crate) fn bare(members: usize, variables: &[(&str, &str)]) -> Self {
        let dir = TempDir::with_prefix("anneal-test-").expect("a directory");
        let given = variables.iter();
        let given = given.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let given: Variables = given.collect();
        let of = |position| [variables_of(dir.path(), position), given.clone()].concat();
        let mut cluster = Cluster::start_with(of(0), 1, &["--host-id", &host(0)]);
        for position in 1..members {
            cluster.add_with(&of(position), &["--host-id", &host(position)]);
        }
        cluster.wait_for_voters(members);
        Self {
            url: start_cloud(&dir.path().join("cloud.jsonl")),
            cluster,
            dir,
        }
    }

    /// Where a member finds providers that are installed.
    pub(crate) fn plugins(&self, position: usize) -> PathBuf {
        self.dir.path().join(host(position)).join("plugins")
    }

    /// What engines of a host share.
    pub(crate) fn host_dir(&self, position: usize) -> PathBuf {
        self.dir.path().join(host(position)).join("shared")
    }

    pub(crate) fn anneal(&self) -> Anneal {
        self.cluster.anneal()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes the template of a stack.
    pub(crate) fn declare(&self, stack: &str, resources: &str) {
        let template = format!(
            "heat_template_version: 2021-04-16\nproviders:\n  rehearsal: {{ source: anneal/rehearsal, version: \"~> 1.0\", config: {{ endpoint: \"{}\" }} }}\nresources:\n{resources}",
            self.url
        );
        let file = self.cluster.dir().join(format!("{stack}.yaml"));
        fs::write(file, template).expect("a template");
    }

    /// The same with a region that nobody may see.
    pub(crate) fn declare_in_region(&self, stack: &str, resources: &str) {
        let template = format!(
            "heat_template_version: 2021-04-16\nparameters:\n  where: {{ type: string, hidden: true }}\nproviders:\n  rehearsal: {{ source: anneal/rehearsal, config: {{ endpoint: \"{}\", region: {{ get_param: where }} }} }}\nresources:\n{resources}",
            self.url
        );
        let file = self.cluster.dir().join(format!("{stack}.yaml"));
        fs::write(file, template).expect("a template");
    }

    /// Declares a stack with one thing that is not made before a file has gone, and waits until a member makes it: which one.
    pub(crate) fn begin_slowly(&self, wait: &Path) -> usize {
        fs::write(wait, "").expect("a file");
        let resource = format!(
            "  slow:\n    type: rehearsal_thing\n    properties: {{ name: slow, fault: wait@create, while_file: \"{}\" }}\n",
            wait.display()
        );
        self.declare("stack", &resource);
        self.anneal()
            .ok(&["stack", "create", "stack", "-f", "stack.yaml"]);
        let member = eventually("it is being made", PATIENCE, || {
            let shown = self.anneal().json(&["resource", "show", "stack", "slow"])?;
            let reason = shown["reason"].as_str().unwrap_or_default();
            let engine = reason.strip_prefix("create in progress on engine ");
            let member = engine.and_then(|engine| engine.split('.').next()?.parse().ok());
            member.ok_or_else(|| shown.to_string())
        });
        self.has_begun();
        self.position(member)
    }

    /// Waits until some provider has got the call: its keeper has written that down.
    pub(crate) fn has_begun(&self) {
        eventually("a call is written down", PATIENCE, || {
            let members = 0..self.cluster.members.len();
            let calls = members.map(|position| self.host_dir(position).join("terraform/calls"));
            let mut calls = calls.filter_map(|dir| fs::read_dir(dir).ok()).flatten();
            calls
                .next()
                .map(drop)
                .ok_or_else(|| "there is none".to_owned())
        });
    }

    fn position(&self, member: u64) -> usize {
        let listing = self.cluster.listing().expect("a listing");
        let mut found = listing
            .iter()
            .filter(|it| it["id"].as_u64() == Some(member));
        let address = found.next().expect("a member")["address"].clone();
        let mut members = self.cluster.members.iter();
        let position = members.position(|member| address == member.address());
        position.expect("one of ours")
    }

    /// Waits until an explanation has all of these words.
    pub(crate) fn is_explained(&self, args: &[&str], words: &[&str]) {
        eventually("it is explained", PATIENCE, || {
            let said = self.anneal().run(args).out;
            let has_all = words.iter().all(|words| said.contains(words));
            has_all.then_some(()).ok_or(said)
        });
    }

    pub(crate) fn converges(&self, stack: &str) -> Json {
        eventually("the stack converges", PATIENCE, || {
            let shown = self.anneal().json(&["stack", "show", stack])?;
            match shown["status"] == "converged" {
                true => Ok(shown),
                false => Err(shown.to_string()),
            }
        })
    }

    /// The id of the plan for `stack.yaml`.
    pub(crate) fn plan(&self) -> String {
        let shown = self.anneal().json(&["up", "stack.yaml", "--preview"]);
        let shown = shown.expect("a preview");
        shown["plan_id"].as_str().expect("a plan").to_owned()
    }

    /// Does something behind Anneal's back: `remove` or `change`.
    pub(crate) fn by_hand(&self, what: &str, thing: &Json) {
        anneal_provider::choose_tls();
        let call = reqwest::Client::new().post(format!("{}/control/{what}", self.url));
        let call = call.body(thing.to_string());
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let answer = runtime.block_on(async { call.send().await?.error_for_status() });
        answer.expect("the cloud does it");
    }

    /// Things that were made in the cloud.
    pub(crate) fn made(&self) -> Vec<String> {
        self.done(|did| match did {
            Did::Created { id, .. } => Some(id),
            _ => None,
        })
    }

    /// Those that were deleted.
    pub(crate) fn deleted(&self) -> Vec<String> {
        self.done(|did| match did {
            Did::Deleted { id, .. } => Some(id),
            _ => None,
        })
    }

    /// The ids of the objects that were updated, once for each update.
    pub(crate) fn updated(&self) -> Vec<String> {
        self.done(|did| match did {
            Did::Updated { id, .. } => Some(id),
            _ => None,
        })
    }

    /// How many things were made before the first was deleted.
    pub(crate) fn made_before_a_deletion(&self) -> usize {
        let all = self.done(Some).into_iter();
        let before = all.take_while(|did| !matches!(did, Did::Deleted { .. }));
        before
            .filter(|did| matches!(did, Did::Created { .. }))
            .count()
    }

    fn done<T>(&self, what: impl Fn(Did) -> Option<T>) -> Vec<T> {
        let journal = read_journal(&self.path("cloud.jsonl")).expect("a journal");
        let done = journal.into_iter().filter_map(|record| match record.what {
            Happened::Effect(did) => what(did),
            _ => None,
        });
        done.collect()
    }
}

fn variables_of(dir: &Path, position: usize) -> Variables {
    let home = dir.join(host(position));
    fs::create_dir_all(&home).expect("a directory");
    let settings = format!(
        "provider_installation {{\n  filesystem_mirror {{\n    path = \"{}\"\n  }}\n}}\n",
        home.join("plugins").display()
    );
    fs::write(home.join("terraformrc"), settings).expect("a file");
    let variable =
        |name: &str, path: &str| (name.to_owned(), home.join(path).display().to_string());
    vec![
        variable("ANNEAL_HOST_DIR", "shared"),
        variable("TF_CLI_CONFIG_FILE", "terraformrc"),
        variable("HOME", "home"),
    ]
}

/// Lays the provider out as Terraform's mirrors do. Returns the path of the link to the program.
pub(crate) fn install(mirror: &Path, version: &str) -> PathBuf {
    let platform = match std::env::consts::ARCH {
        "aarch64" => "linux_arm64",
        _ => "linux_amd64",
    };
    let dir = mirror
        .join("registry.terraform.io/anneal/rehearsal")
        .join(version)
        .join(platform);
    fs::create_dir_all(&dir).expect("a directory");
    let program = dir.join(format!("terraform-provider-rehearsal_v{version}"));
    symlink(env!("CARGO_BIN_EXE_terraform-provider-rehearsal"), &program).expect("a link");
    program
}

//! Templates whose types a Terraform provider brings, with real members and the simulated cloud as the witness.

mod export;
mod moving;
mod references;
mod viewer;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anneal_tests::cloud::{Did, Happened, read_journal};
use anneal_tests::{Anneal, Cluster, PATIENCE, Variables, eventually};
use serde_json::Value as Json;
use tempfile::TempDir;

use crate::cloud::start_cloud;

/// A cluster whose members find the provider, and its cloud.
struct Stage {
    cluster: Cluster,
    url: String,
    /// By which members and commands find the provider.
    variables: Variables,
    dir: TempDir,
}

impl Stage {
    fn new(members: usize) -> Self {
        let dir = TempDir::with_prefix("anneal-test-").expect("a directory");
        install(&dir.path().join("plugins"), "1.0.0");
        let variable = |name: &str, path: &str| {
            let path = dir.path().join(path);
            (name.to_owned(), path.display().to_string())
        };
        // Nothing is looked for anywhere else, on no server either.
        let mirror = dir.path().join("plugins");
        let settings = format!(
            "provider_installation {{\n  filesystem_mirror {{\n    path = \"{}\"\n  }}\n}}\n",
            mirror.display()
        );
        fs::write(dir.path().join("terraformrc"), settings).expect("a file");
        let variables = vec![
            variable("ANNEAL_HOST_DIR", "host"),
            variable("TF_CLI_CONFIG_FILE", "terraformrc"),
            variable("HOME", "home"),
        ];
        Self {
            cluster: Cluster::start_with(variables.clone(), members, &[]),
            variables,
            url: start_cloud(&dir.path().join("cloud.jsonl")),
            dir,
        }
    }

    fn anneal(&self) -> Anneal {
        self.cluster.anneal().showing(self.variables.clone())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn declare(&self, resources: &str) {
        let template = format!(
            "heat_template_version: 2021-04-16\nproviders:\n  rehearsal: {{ source: anneal/rehearsal, version: \"~> 1.0\", config: {{ endpoint: \"{}\" }} }}\nresources:\n{resources}",
            self.url
        );
        fs::write(self.cluster.dir().join("stack.yaml"), template).expect("a template");
    }

    fn up(&self, resources: &str) {
        self.declare(resources);
        self.anneal().ok(&["up", "stack.yaml"]);
    }

    fn attributes(&self, resource: &str) -> BTreeMap<String, Json> {
        let shown = self.anneal().json(&["resource", "show", "stack", resource]);
        let shown = shown.expect("a resource");
        let attributes = shown["attributes"].as_object().expect("attributes");
        attributes.clone().into_iter().collect()
    }

    /// What has happened in the cloud, but for looks.
    fn effects(&self) -> Vec<Did> {
        let journal = read_journal(&self.path("cloud.jsonl")).expect("a journal");
        let effects = journal.into_iter().filter_map(|record| match record.what {
            Happened::Effect(did) => Some(did),
            _ => None,
        });
        let looks = |did: &Did| matches!(did, Did::Looked { .. });
        effects.filter(|did| !looks(did)).collect()
    }

    fn count(&self, is_it: impl Fn(&Did) -> bool) -> usize {
        self.effects().iter().filter(|did| is_it(did)).count()
    }
}

fn is_made(did: &Did) -> bool {
    matches!(did, Did::Created { .. })
}

fn is_deleted(did: &Did) -> bool {
    matches!(did, Did::Deleted { .. })
}

/// Lays the provider out as Terraform's cache does.
fn install(cache: &Path, version: &str) {
    let platform = match std::env::consts::ARCH {
        "aarch64" => "linux_arm64",
        _ => "linux_amd64",
    };
    let dir = cache
        .join("registry.terraform.io/anneal/rehearsal")
        .join(version)
        .join(platform);
    fs::create_dir_all(&dir).expect("a directory");
    let program = dir.join(format!("terraform-provider-rehearsal_v{version}"));
    symlink(env!("CARGO_BIN_EXE_terraform-provider-rehearsal"), program).expect("a link");
}

#[test]
fn what_a_provider_brings_is_made_changed_replaced_healed_and_deleted() {
    let stage = Stage::new(1);
    let two = |value: u32, place: &str| {
        format!(
            "  first:\n    type: rehearsal_thing\n    properties: {{ name: one, value: {value}, place: {place}, port: [{{ number: 80 }}] }}\n  second:\n    type: rehearsal_thing\n    properties: {{ name: two, refs: [{{ get_resource: first }}], comment: {{ get_attr: [first, port, 0, number] }} }}\n"
        )
    };
    stage.up(&two(1, "here"));
    assert_eq!(stage.count(is_made), 2);
    let first = stage.attributes("first");
    let second = stage.attributes("second");
    assert_eq!(second["refs"][0], first["id"]);
    assert_eq!(second["comment"], "80");

    // Nothing has changed, so nothing happens.
    let before = stage.effects().len();
    stage.up(&two(1, "here"));
    assert_eq!(stage.effects().len(), before);

    // In place.
    stage.up(&two(2, "here"));
    assert_eq!((stage.count(is_made), stage.count(is_deleted)), (2, 0));
    assert_eq!(stage.attributes("first")["value"], 2);

    // This one can only be had anew.
    stage.up(&two(2, "there"));
    assert_eq!((stage.count(is_made), stage.count(is_deleted)), (3, 1));

    let anneal = stage.anneal();
    anneal.ok(&["stack", "delete", "stack", "--wait=90s"]);
    assert_eq!(stage.count(is_made), stage.count(is_deleted));
}

#[test]
fn a_create_that_outlives_its_engine_is_taken_up_and_not_made_twice() {
    let mut stage = Stage::new(1);
    let wait = stage.path("wait");
    fs::write(&wait, "").expect("a file");
    stage.declare(&format!(
        "  slow:\n    type: rehearsal_thing\n    properties: {{ name: slow, fault: wait, while_file: \"{}\" }}\n",
        wait.display()
    ));
    let anneal = stage.anneal();
    anneal.ok(&["stack", "create", "stack", "-f", "stack.yaml"]);
    eventually("it is being made", PATIENCE, || {
        let shown = anneal.json(&["resource", "show", "stack", "slow"])?;
        match shown["phase"] == "in_flight" {
            true => Ok(()),
            false => Err(shown.to_string()),
        }
    });
    stage.cluster.members[0].kill();
    stage.cluster.members[0].restart();
    fs::remove_file(&wait).expect("the file");
    eventually("the stack converges", PATIENCE, || {
        let shown = anneal.json(&["stack", "show", "stack"])?;
        match shown["status"] == "converged" {
            true => Ok(()),
            false => Err(shown.to_string()),
        }
    });
    assert_eq!(stage.count(is_made), 1);
}

#[test]
fn a_mistake_is_told_with_its_place_before_anything_is_made() {
    let stage = Stage::new(1);
    stage.declare(
        "  one:\n    type: rehearsal_thing\n    properties:\n      name: one\n      valeu: 7\n  two: { type: rehearsal_thnig, properties: {} }\n  three: { type: aws_s3_bucket }\n",
    );
    let answer = stage.anneal().run(&["validate", "stack.yaml"]);
    let said = format!("{}{}", answer.out, answer.err);
    assert_ne!(answer.code, 0, "{said}");
    for words in [
        "`value`",
        "rehearsal_thing",
        "providers: { aws: { source: hashicorp/aws } }",
    ] {
        assert!(said.contains(words), "{words} in {said}");
    }
    assert!(said.contains(":11:"), "line 11 in {said}");
}

#[test]
fn a_plan_that_would_replace_more_than_was_shown_is_refused() {
    let stage = Stage::new(1);
    let strict = stage.path("strict");
    let valued = |value: u32| {
        let file = strict.display();
        format!(
            "  one:\n    type: rehearsal_thing\n    properties: {{ name: one, value: {value}, fault: replace, while_file: {file} }}\n"
        )
    };
    stage.up(&valued(1));
    stage.declare(&valued(2));
    let shown = || {
        let preview = stage.anneal().json(&["up", "stack.yaml", "--preview"]);
        let preview = preview.expect("a preview");
        let action = preview["resources"][0]["action"].as_str();
        let plan = preview["plan_id"].as_str().expect("a plan");
        (action.expect("an action").to_owned(), plan.to_owned())
    };
    let (action, plan) = shown();
    assert_eq!(action, "update");

    // The declaration and the stack are as they were, and the provider means something else by them.
    fs::write(&strict, "").expect("a file");
    let refused = stage.anneal().run(&["up", "stack.yaml", "--plan", &plan]);
    assert_ne!(refused.code, 0, "{}", refused.out);
    assert!(refused.err.contains("stale"), "{}", refused.err);
    assert_eq!((stage.count(is_made), stage.count(is_deleted)), (1, 0));

    let (action, plan) = shown();
    assert_eq!(action, "replace");
    stage.anneal().ok(&["up", "stack.yaml", "--plan", &plan]);
    assert_eq!((stage.count(is_made), stage.count(is_deleted)), (2, 1));
}

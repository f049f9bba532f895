//! Tests templates with Terraform resource types on a real cluster, verified against the simulated
//! cloud's journal.

mod export;

mod viewer;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anneal_test_harness::cloud::{CallEffect, JournalEvent, read_journal};
use anneal_test_harness::{Anneal, Cluster, TEST_TIMEOUT, Variables, eventually};
use serde_json::Value as Json;
use tempfile::TempDir;

use crate::cloud::start_cloud;

/// A cluster with the test provider installed, and a simulated cloud.
struct ClusterFixture {
    cluster: Cluster,
    url: String,
    /// Environment variables with which members and CLI commands locate the provider.
    variables: Variables,
    dir: TempDir,
}

impl ClusterFixture {
    fn new(members: usize) -> Self {
        let dir =
            TempDir::with_prefix("anneal-test-").expect("failed to create a temporary directory");
        install(&dir.path().join("plugins"), "1.0.0");
        let variable = |name: &str, path: &str| {
            let path = dir.path().join(path);
            (name.to_owned(), path.display().to_string())
        };
        // Use only the local mirror, so that no registry is contacted.
        let mirror = dir.path().join("plugins");
        let settings = format!(
            "provider_installation {{\n  filesystem_mirror {{\n    path = \"{}\"\n  }}\n}}\n",
            mirror.display()
        );
        fs::write(dir.path().join("terraformrc"), settings).expect("failed to write `terraformrc`");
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
        self.cluster.anneal().with_variables(self.variables.clone())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn declare(&self, resources: &str) {
        let template = format!(
            "heat_template_version: 2021-04-16\nproviders:\n  rehearsal: {{ source: anneal/rehearsal, version: \"~> 1.0\", config: {{ endpoint: \"{}\" }} }}\nresources:\n{resources}",
            self.url
        );
        fs::write(self.cluster.dir().join("stack.yaml"), template)
            .expect("failed to write the template");
    }

    fn up(&self, resources: &str) {
        self.declare(resources);
        self.anneal().ok(&["up", "stack.yaml"]);
    }

    fn attributes(&self, resource: &str) -> BTreeMap<String, Json> {
        let shown = self.anneal().json(&["resource", "show", "stack", resource]);
        let shown = shown.expect("failed to show the resource");
        let attributes = shown["attributes"].as_object().expect("attributes");
        attributes.clone().into_iter().collect()
    }

    /// Returns the effects recorded by the cloud, excluding reads.
    fn effects(&self) -> Vec<CallEffect> {
        let journal =
            read_journal(&self.path("cloud.jsonl")).expect("failed to read the cloud's journal");
        let effects = journal.into_iter().filter_map(|record| match record.what {
            JournalEvent::Effect(did) => Some(did),
            _ => None,
        });
        let is_read = |did: &CallEffect| matches!(did, CallEffect::Looked { .. });
        effects.filter(|did| !is_read(did)).collect()
    }

    fn count(&self, predicate: impl Fn(&CallEffect) -> bool) -> usize {
        self.effects().iter().filter(|did| predicate(did)).count()
    }
}

fn is_created(did: &CallEffect) -> bool {
    matches!(did, CallEffect::Created { .. })
}

fn is_deleted(did: &CallEffect) -> bool {
    matches!(did, CallEffect::Deleted { .. })
}

/// Installs the provider in the directory layout of Terraform's plugin cache.
fn install(cache: &Path, version: &str) {
    let platform = match std::env::consts::ARCH {
        "aarch64" => "linux_arm64",
        _ => "linux_amd64",
    };
    let dir = cache
        .join("registry.terraform.io/anneal/rehearsal")
        .join(version)
        .join(platform);
    fs::create_dir_all(&dir).expect("failed to create the plugin directory");
    let executable = dir.join(format!("terraform-provider-rehearsal_v{version}"));
    symlink(
        env!("CARGO_BIN_EXE_terraform-provider-rehearsal"),
        executable,
    )
    .expect("failed to link the provider binary");
}

#[test]
fn terraform_resource_is_created_updated_replaced_and_deleted() {
    let fixture = ClusterFixture::new(1);
    let two_resources = |value: u32, place: &str| {
        format!(
            "  first:\n    type: rehearsal_thing\n    properties: {{ name: one, value: {value}, place: {place}, port: [{{ number: 80 }}] }}\n  second:\n    type: rehearsal_thing\n    properties: {{ name: two, refs: [{{ get_resource: first }}], comment: {{ get_attr: [first, port, 0, number] }} }}\n"
        )
    };
    fixture.up(&two_resources(1, "here"));
    assert_eq!(fixture.count(is_created), 2);
    let first = fixture.attributes("first");
    let second = fixture.attributes("second");
    assert_eq!(second["refs"][0], first["id"]);
    assert_eq!(second["comment"], "80");

    // Applying an unchanged template has no effect.
    let before = fixture.effects().len();
    fixture.up(&two_resources(1, "here"));
    assert_eq!(fixture.effects().len(), before);

    // Changing `value` updates the object in place.
    fixture.up(&two_resources(2, "here"));
    assert_eq!(
        (fixture.count(is_created), fixture.count(is_deleted)),
        (2, 0)
    );
    assert_eq!(fixture.attributes("first")["value"], 2);

    // Changing `place` forces a replacement.
    fixture.up(&two_resources(2, "there"));
    assert_eq!(
        (fixture.count(is_created), fixture.count(is_deleted)),
        (3, 1)
    );

    let anneal = fixture.anneal();
    anneal.ok(&["stack", "delete", "stack", "--wait=90s"]);
    assert_eq!(fixture.count(is_created), fixture.count(is_deleted));
}

#[test]
fn delete_first_frees_a_unique_name_that_a_dependent_still_uses() {
    let fixture = ClusterFixture::new(1);
    let lock = fixture.path("name");
    let resources = |name: &str, value: u32| {
        format!(
            "  {name}:\n    type: rehearsal_thing\n    properties: {{ name: one, value: {value}, fault: unique, while_file: {lock:?} }}\n  user:\n    type: rehearsal_thing\n    properties: {{ name: two, refs: [{{ get_resource: {name} }}] }}\n"
        )
    };
    fixture.up(&resources("old", 1));
    // Someone else may hold the name, so the old object must stay, and the create is not repeated.
    fixture.declare(&resources("new", 2));
    let refused = fixture.anneal().run(&["up", "stack.yaml"]);
    assert!(refused.err.contains("EntityAlreadyExists"), "{refused:?}");
    assert!(refused.err.contains("no retry is scheduled"), "{refused:?}");
    assert!(refused.err.contains("removed resource old"), "{refused:?}");
    assert_eq!(fixture.count(is_deleted), 0);

    let declared = "new:\n    replacement_policy: delete_first";
    fixture.up(&resources("new", 2).replace("new:", declared));
    assert_eq!(
        (fixture.count(is_created), fixture.count(is_deleted)),
        (3, 1)
    );
    assert_eq!(
        fixture.attributes("user")["refs"][0],
        fixture.attributes("new")["id"]
    );
}

#[test]
fn create_that_outlives_its_engine_is_not_repeated() {
    let mut fixture = ClusterFixture::new(1);
    let wait = fixture.path("wait");
    fs::write(&wait, "").expect("failed to create the wait file");
    fixture.declare(&format!(
        "  slow:\n    type: rehearsal_thing\n    properties: {{ name: slow, fault: wait, while_file: \"{}\" }}\n",
        wait.display()
    ));
    let anneal = fixture.anneal();
    anneal.submit(&["stack", "-f", "stack.yaml"]);
    eventually("the create is in flight", TEST_TIMEOUT, || {
        let shown = anneal.json(&["resource", "show", "stack", "slow"])?;
        if shown["phase"] == "in_flight" {
            Ok(())
        } else {
            Err(shown.to_string())
        }
    });
    fixture.cluster.members[0].kill();
    fixture.cluster.members[0].restart();
    fs::remove_file(&wait).expect("failed to remove the wait file");
    eventually("the stack converges", TEST_TIMEOUT, || {
        let shown = anneal.json(&["stack", "show", "stack"])?;
        if shown["status"] == "converged" {
            Ok(())
        } else {
            Err(shown.to_string())
        }
    });
    assert_eq!(fixture.count(is_created), 1);
}

#[test]
fn validate_reports_template_errors_with_line_numbers() {
    let fixture = ClusterFixture::new(1);
    fixture.declare(
        "  one:\n    type: rehearsal_thing\n    properties:\n      name: one\n      valeu: 7\n  two: { type: rehearsal_thnig, properties: {} }\n  three: { type: aws_s3_bucket }\n",
    );
    let result = fixture.anneal().run(&["validate", "stack.yaml"]);
    let output = format!("{}{}", result.out, result.err);
    assert_ne!(result.code, 0, "{output}");
    for words in [
        "`value`",
        "rehearsal_thing",
        "providers: { aws: { source: hashicorp/aws } }",
    ] {
        assert!(output.contains(words), "expected {words} in {output}");
    }
    assert!(output.contains(":11:"), "expected line 11 in {output}");
}

#[test]
fn plan_is_rejected_if_update_became_replacement() {
    let fixture = ClusterFixture::new(1);
    let strict = fixture.path("strict");
    let with_value = |value: u32| {
        let file = strict.display();
        format!(
            "  one:\n    type: rehearsal_thing\n    properties: {{ name: one, value: {value}, fault: replace, while_file: {file} }}\n"
        )
    };
    fixture.up(&with_value(1));
    fixture.declare(&with_value(2));
    let run_preview = || {
        let preview = fixture.anneal().json(&["up", "stack.yaml", "--preview"]);
        let preview = preview.expect("failed to preview the change");
        let action = preview["resources"][0]["action"].as_str();
        let plan = preview["plan_id"].as_str().expect("missing `plan_id`");
        (
            action.expect("missing `action`").to_owned(),
            plan.to_owned(),
        )
    };
    let (action, plan) = run_preview();
    assert_eq!(action, "update");

    // Make the provider plan a replacement instead of an update. The previewed plan must then be
    // rejected as stale, although neither the template nor the stack has changed.
    fs::write(&strict, "").expect("failed to create the fault file");
    let rejected = fixture.anneal().run(&["up", "stack.yaml", "--plan", &plan]);
    assert_ne!(rejected.code, 0, "{}", rejected.out);
    assert!(rejected.err.contains("stale"), "{}", rejected.err);
    assert_eq!(
        (fixture.count(is_created), fixture.count(is_deleted)),
        (1, 0)
    );

    let (action, plan) = run_preview();
    assert_eq!(action, "replace");
    fixture.anneal().ok(&["up", "stack.yaml", "--plan", &plan]);
    assert_eq!(
        (fixture.count(is_created), fixture.count(is_deleted)),
        (2, 1)
    );
}

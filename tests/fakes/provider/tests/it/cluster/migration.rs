//! Tests migration from and to Terraform. The input state file is exported from another stack, so
//! Terraform itself is not needed.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use serde_json::{Value as Json, json};

use super::{CallEffect, ClusterFixture};

/// A secret that must not appear in templates or command output.
const SECRET: &str = "hush-hush-hush";
const THINGS: &str = "  first:\n    type: rehearsal_thing\n    properties: { name: one, value: 7, secret: hush-hush-hush, disk: { size: 3 }, port: [{ number: 80 }] }\n  second:\n    type: rehearsal_thing\n    properties: { name: two, comment: mine, refs: [{ get_resource: first }], tags: { of: two } }\n";

impl ClusterFixture {
    pub(super) fn in_dir(&self, name: &str) -> std::path::PathBuf {
        self.cluster.dir().join(name)
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.in_dir(name)).expect(name)
    }

    pub(super) fn state(&self, name: &str) -> Json {
        serde_json::from_str(&self.read(name)).expect("invalid state file")
    }

    /// Creates two unmanaged objects and a `terraform.tfstate` for both. The second object has a
    /// module path and an index key.
    fn create_terraform_state(&self) {
        let anneal = self.anneal();
        self.up(THINGS);
        anneal.ok(&[
            "stack",
            "export",
            "stack",
            "--show-secrets",
            "--tfstate",
            "made.tfstate",
        ]);
        anneal.ok(&["stack", "abandon", "stack", "--wait=60s"]);
        let mut state = self.state("made.tfstate");
        let resources = state["resources"].as_array_mut().expect("resources");
        for resource in resources {
            if resource["name"] == "second" {
                resource["module"] = "module.in[\"a\"]".into();
                resource["instances"][0]["index_key"] = "eu/1".into();
            }
            resource["instances"][0]["identity"] = json!(null);
        }
        fs::write(self.in_dir("terraform.tfstate"), state.to_string())
            .expect("failed to write the state file");
        self.write_main_tf(&format!(
            "provider \"rehearsal\" {{\n  endpoint = \"{}\"\n}}\n",
            self.url
        ));
    }

    pub(super) fn write_main_tf(&self, text: &str) {
        fs::write(self.in_dir("main.tf"), text).expect("failed to write `main.tf`");
    }
}

fn mode(path: &Path) -> u32 {
    let metadata = fs::metadata(path).expect("failed to read the file's metadata");
    metadata.permissions().mode() & 0o777
}

#[test]
fn terraform_state_round_trips_through_import_and_export() {
    let fixture = ClusterFixture::new(1);
    fixture.create_terraform_state();
    let anneal = fixture.anneal();
    let before = fixture.effects().len();
    let import = ["stack", "import", "moved", "--tfstate", "terraform.tfstate"];

    let shown = anneal.ok(&[&import[..], &["--preview"]].concat());
    assert!(shown.out.contains("2 to import"), "{}", shown.out);
    assert!(shown.out.contains("in_a_second_eu_1"), "{}", shown.out);
    assert!(!fixture.in_dir("moved.yaml").exists());
    assert_eq!(anneal.run(&["stack", "show", "moved"]).code, 1);

    let imported = anneal.ok(&[&import[..], &["--wait=90s"]].concat());
    assert_eq!(fixture.effects().len(), before, "{}", imported.err);
    let template = fixture.read("moved.yaml");
    for output in [
        &template,
        &shown.out,
        &shown.err,
        &imported.out,
        &imported.err,
    ] {
        assert!(!output.contains(SECRET), "{output}");
    }
    // The import can reconstruct a reference only from the `.tf` source, and this resource has no
    // source. So the generated template must preserve the dependency with `depends_on`.
    assert!(
        template.contains("depends_on:\n      - first"),
        "{template}"
    );
    // Computed attributes are not written to the template.
    assert!(!template.contains("password_length"), "{template}");
    assert_eq!(mode(&fixture.in_dir("moved.secrets.yaml")), 0o600);

    // The generated template matches the existing objects.
    let up = ["up", "moved.yaml", "-e", "moved.secrets.yaml"];
    anneal.ok(&up);
    assert_eq!(fixture.effects().len(), before);
    fs::write(
        fixture.in_dir("moved.yaml"),
        template.replace("value: 7", "value: 8"),
    )
    .expect("failed to write the template");
    anneal.ok(&up);
    assert_eq!(fixture.effects().len(), before + 1);

    // Export back to the original state file.
    let export = ["stack", "export", "moved", "--tfstate", "terraform.tfstate"];
    assert_eq!(
        anneal.run(&export).code,
        2,
        "the export should require `--show-secrets`"
    );
    anneal.ok(&[&export[..], &["--show-secrets"]].concat());
    let (old, new) = (
        fixture.state("terraform.tfstate.backup"),
        fixture.state("terraform.tfstate"),
    );
    assert_eq!(mode(&fixture.in_dir("terraform.tfstate")), 0o600);
    assert_eq!(new["lineage"], old["lineage"]);
    assert!(new["serial"].as_u64() > old["serial"].as_u64());
    let find = |state: &Json, name: &str| {
        let mut resources = state["resources"].as_array().into_iter().flatten();
        resources
            .find(|it| it["name"] == name)
            .cloned()
            .expect(name)
    };
    for name in ["first", "second"] {
        let (old, new) = (find(&old, name), find(&new, name));
        for key in ["module", "mode", "type", "provider"] {
            assert_eq!(old[key], new[key], "{name}: {key}");
        }
        for key in ["index_key", "private", "schema_version", "dependencies"] {
            assert_eq!(
                old["instances"][0][key], new["instances"][0][key],
                "{name}: {key}"
            );
        }
    }
    let first = find(&new, "first");
    assert_eq!(first["instances"][0]["attributes"]["value"], 8);
    assert_eq!(first["instances"][0]["attributes"]["secret"], SECRET);
}

#[test]
fn import_is_rejected_if_an_object_is_missing() {
    let fixture = ClusterFixture::new(1);
    fixture.create_terraform_state();
    let anneal = fixture.anneal();
    let mut state = fixture.state("terraform.tfstate");
    let resources = state["resources"].as_array_mut().expect("resources");
    for resource in resources {
        if resource["name"] == "second" {
            resource["instances"][0]["attributes"]["id"] = "gone".into();
        }
    }
    fs::write(fixture.in_dir("other.tfstate"), state.to_string())
        .expect("failed to write the state file");
    let before = fixture.effects().len();
    let import = ["stack", "import", "moved", "--tfstate", "other.tfstate"];
    let result = anneal.run(&import);
    assert_eq!(result.code, 1, "{}", result.out);
    assert!(
        result.out.contains("the object no longer exists"),
        "{}",
        result.out
    );
    assert!(result.err.contains("import aborted"), "{}", result.err);
    assert_eq!(anneal.run(&["stack", "show", "moved"]).code, 1);
    assert!(!fixture.in_dir("moved.yaml").exists());
    // The aborted import must not have changed the cloud, so the count of recorded effects is the
    // same as before. `Missing` is excluded, because that effect only means that a read found no
    // object.
    assert_eq!(
        fixture.count(|did| !matches!(did, CallEffect::Missing)),
        before
    );
}

#[test]
fn import_reads_state_from_stdin_without_configuration() {
    let fixture = ClusterFixture::new(1);
    fixture.create_terraform_state();
    fs::remove_file(fixture.in_dir("main.tf")).expect("failed to remove `main.tf`");
    let environment = format!(
        "providers: {{ rehearsal: {{ source: anneal/rehearsal, config: {{ endpoint: \"{}\" }} }} }}\n",
        fixture.url
    );
    fs::write(fixture.in_dir("where.yaml"), environment)
        .expect("failed to write the environment file");
    let anneal = fixture.anneal();
    let before = fixture.effects().len();
    let import = [
        "stack",
        "import",
        "moved",
        "--tfstate",
        "-",
        "-e",
        "where.yaml",
        "--wait=90s",
    ];
    let mut command = anneal.command(&import);
    let state =
        fs::File::open(fixture.in_dir("terraform.tfstate")).expect("failed to open the state file");
    let result = command
        .stdin(state)
        .output()
        .expect("failed to run the import");
    let output = String::from_utf8_lossy(&result.stderr);
    assert!(result.status.success(), "{output}");
    assert_eq!(fixture.effects().len(), before);
    anneal.ok(&[
        "up",
        "moved.yaml",
        "-e",
        "moved.secrets.yaml",
        "-e",
        "where.yaml",
    ]);
    assert_eq!(fixture.effects().len(), before);
}

#[test]
fn invalid_state_file_is_rejected_with_advice() {
    let fixture = ClusterFixture::new(1);
    let anneal = fixture.anneal();
    fs::write(
        fixture.in_dir("old.tfstate"),
        r#"{"version": 3, "modules": []}"#,
    )
    .expect("failed to write the state file");
    fs::write(fixture.in_dir("empty.tfstate"), "").expect("failed to write the state file");
    for (file, expected) in [
        ("old.tfstate", "version 3"),
        ("empty.tfstate", "terraform state pull"),
        (".", "is a directory"),
        ("missing", "cannot read"),
    ] {
        let result = anneal.run(&["stack", "import", "x", "--tfstate", file]);
        assert_eq!(result.code, 1, "{file}");
        assert!(result.err.contains(expected), "{file}: {}", result.err);
    }
}

#[test]
fn import_rejects_objects_owned_by_another_stack() {
    let fixture = ClusterFixture::new(1);
    fixture.create_terraform_state();
    let anneal = fixture.anneal();
    let before = fixture.effects().len();
    let import = |stack, extra_args: &[&'static str]| {
        let import = ["stack", "import", stack, "--tfstate", "terraform.tfstate"];
        [&import[..], extra_args].concat()
    };
    anneal.ok(&import("moved", &["--wait=90s"]));
    for extra_args in [&["--wait=90s"][..], &["--accept-changes", "--wait=90s"]] {
        let result = anneal.run(&import("again", extra_args));
        assert_eq!(result.code, 1, "{}", result.out);
        let reason = "another resource already owns the object";
        assert_eq!(result.out.matches(reason).count(), 2, "{}", result.out);
        assert!(result.err.contains("import aborted"), "{}", result.err);
        assert_eq!(anneal.run(&["stack", "show", "again"]).code, 1);
        assert!(!fixture.in_dir("again.yaml").exists());
    }
    assert_eq!(fixture.effects().len(), before);
    // Abandoning the first stack releases its objects for import.
    anneal.ok(&["stack", "abandon", "moved", "--wait=60s"]);
    anneal.ok(&import("again", &["--wait=90s"]));
    assert_eq!(fixture.effects().len(), before);
}

#[test]
fn export_does_not_overwrite_state_with_extra_resources() {
    let fixture = ClusterFixture::new(1);
    fixture.create_terraform_state();
    let anneal = fixture.anneal();
    let import = [
        "stack",
        "import",
        "moved",
        "--tfstate",
        "terraform.tfstate",
        "--wait=90s",
    ];
    anneal.ok(&import);
    let mut state = fixture.state("terraform.tfstate");
    let resources = state["resources"].as_array_mut().expect("resources");
    let mut added = resources[0].clone();
    added["name"] = "colleagues".into();
    resources.push(added);
    let state = state.to_string();
    fs::write(fixture.in_dir("terraform.tfstate"), &state).expect("failed to write the state file");
    let export = [
        "stack",
        "export",
        "moved",
        "--show-secrets",
        "--tfstate",
        "terraform.tfstate",
    ];
    let result = anneal.run(&export);
    assert_eq!(result.code, 1, "{}", result.err);
    assert!(
        result.err.contains("rehearsal_thing.colleagues"),
        "{}",
        result.err
    );
    assert_eq!(fixture.read("terraform.tfstate"), state);
}

#[test]
fn imported_template_omits_provider_secrets_and_honors_ignore_changes() {
    let fixture = ClusterFixture::new(1);
    fixture.create_terraform_state();
    let anneal = fixture.anneal();
    fixture.write_main_tf(&format!(
        "variable \"pass\" {{}}\nprovider \"rehearsal\" {{\n  endpoint = \"{}\"\n  token = var.pass\n}}\n\
         resource \"rehearsal_thing\" \"first\" {{\n  name = \"one\"\n  value = 7\n  secret = \"x\"\n  disk {{}}\n  port {{}}\n  \
         lifecycle {{ ignore_changes = [value] }}\n}}\n",
        fixture.url
    ));
    fs::write(
        fixture.in_dir("terraform.tfvars"),
        "pass = \"hush-hush-hush\"\n",
    )
    .expect("failed to write `terraform.tfvars`");
    let import = [
        "stack",
        "import",
        "moved",
        "--tfstate",
        "terraform.tfstate",
        "--wait=90s",
    ];
    anneal.ok(&import);
    let template = fixture.read("moved.yaml");
    assert!(!template.contains(SECRET), "{template}");
    assert!(
        template.contains("get_param: rehearsal_token"),
        "{template}"
    );
    assert!(template.contains("drift: report"), "{template}");
}

#[test]
fn export_has_current_outputs_and_omits_external_objects() {
    let fixture = ClusterFixture::new(1);
    fixture.create_terraform_state();
    let external_id =
        &fixture.state("made.tfstate")["resources"][0]["instances"][0]["attributes"]["id"];
    for value in [1, 2] {
        fixture.up(&format!(
            "  own: {{ type: rehearsal_thing, properties: {{ name: own, value: {value}, password: {SECRET} }} }}\n  theirs: {{ type: rehearsal_thing, external_id: {external_id} }}\noutputs:\n  value: {{ value: {{ get_attr: [own, value] }} }}\n"
        ));
        let export = [
            "stack",
            "export",
            "stack",
            "--show-secrets",
            "--tfstate",
            "out.tfstate",
        ];
        fixture.anneal().ok(&export);
        let state = fixture.state("out.tfstate");
        assert_eq!(state["outputs"]["value"]["value"], value);
        assert_eq!(state["resources"].as_array().map(Vec::len), Some(1));
        assert!(
            !state.to_string().contains(SECRET),
            "the write-only password should not be exported"
        );
    }
}

#[test]
fn import_requires_value_for_write_only_argument() {
    let fixture = ClusterFixture::new(1);
    fixture.create_terraform_state();
    let first = "resource \"rehearsal_thing\" \"first\" {\n  password = var.password\n}\n";
    fixture.write_main_tf(&(fixture.read("main.tf") + first));
    let import = ["stack", "import", "moved", "--tfstate", "terraform.tfstate"];
    let rejected = fixture.anneal().run(&import).err;
    assert!(rejected.contains("first_password"), "{rejected}");
    let given = [
        "-p",
        "first_password=four",
        "--accept-changes",
        "--wait=90s",
    ];
    fixture.anneal().ok(&[&import[..], &given].concat());
    assert!(
        fixture
            .read("moved.yaml")
            .contains("get_param: first_password")
    );
}

//! Moving in from Terraform, and out again. What Terraform would have made, another stack makes: its export is the state file.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use serde_json::{Value as Json, json};

use super::{Did, Stage};

/// Secret, and to be seen nowhere.
const SECRET: &str = "hush-hush-hush";
const THINGS: &str = "  first:\n    type: rehearsal_thing\n    properties: { name: one, value: 7, secret: hush-hush-hush, disk: { size: 3 }, port: [{ number: 80 }] }\n  second:\n    type: rehearsal_thing\n    properties: { name: two, comment: mine, refs: [{ get_resource: first }], tags: { of: two } }\n";

impl Stage {
    pub(super) fn in_dir(&self, name: &str) -> std::path::PathBuf {
        self.cluster.dir().join(name)
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.in_dir(name)).expect(name)
    }

    pub(super) fn state(&self, name: &str) -> Json {
        serde_json::from_str(&self.read(name)).expect("a state file")
    }

    /// Two objects as Terraform would have them, in modules and with keys, and no stack that has them.
    fn as_terraform_has_them(&self) {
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
        fs::write(self.in_dir("terraform.tfstate"), state.to_string()).expect("a file");
        self.configure(&format!(
            "provider \"rehearsal\" {{\n  endpoint = \"{}\"\n}}\n",
            self.url
        ));
    }

    pub(super) fn configure(&self, text: &str) {
        fs::write(self.in_dir("main.tf"), text).expect("a file");
    }
}

fn mode(path: &Path) -> u32 {
    let about = fs::metadata(path).expect("a file");
    about.permissions().mode() & 0o777
}

#[test]
fn what_terraform_has_made_is_taken_over_and_given_back() {
    let stage = Stage::new(1);
    stage.as_terraform_has_them();
    let anneal = stage.anneal();
    let before = stage.effects().len();
    let import = ["stack", "import", "moved", "--tfstate", "terraform.tfstate"];

    let shown = anneal.ok(&[&import[..], &["--preview"]].concat());
    assert!(shown.out.contains("2 to take over"), "{}", shown.out);
    assert!(shown.out.contains("in_a_second_eu_1"), "{}", shown.out);
    assert!(!stage.in_dir("moved.yaml").exists());
    assert_eq!(anneal.run(&["stack", "show", "moved"]).code, 1);

    let taken = anneal.ok(&[&import[..], &["--wait=90s"]].concat());
    assert_eq!(stage.effects().len(), before, "{}", taken.err);
    let template = stage.read("moved.yaml");
    for said in [&template, &shown.out, &shown.err, &taken.out, &taken.err] {
        assert!(!said.contains(SECRET), "{said}");
    }
    // Without the resource's source, no reference is written.
    assert!(
        template.contains("depends_on:\n      - first"),
        "{template}"
    );
    // What only the provider gives is not asked for.
    assert!(!template.contains("password_length"), "{template}");
    assert_eq!(mode(&stage.in_dir("moved.secrets.yaml")), 0o600);

    // The template says what is there.
    let up = ["up", "moved.yaml", "-e", "moved.secrets.yaml"];
    anneal.ok(&up);
    assert_eq!(stage.effects().len(), before);
    fs::write(
        stage.in_dir("moved.yaml"),
        template.replace("value: 7", "value: 8"),
    )
    .expect("a file");
    anneal.ok(&up);
    assert_eq!(stage.effects().len(), before + 1);

    // Out again, into the file that it came from.
    let export = ["stack", "export", "moved", "--tfstate", "terraform.tfstate"];
    assert_eq!(anneal.run(&export).code, 2, "secrets are asked for");
    anneal.ok(&[&export[..], &["--show-secrets"]].concat());
    let (old, new) = (
        stage.state("terraform.tfstate.backup"),
        stage.state("terraform.tfstate"),
    );
    assert_eq!(mode(&stage.in_dir("terraform.tfstate")), 0o600);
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
fn what_would_not_stay_as_it_is_is_not_taken_over() {
    let stage = Stage::new(1);
    stage.as_terraform_has_them();
    let anneal = stage.anneal();
    let mut state = stage.state("terraform.tfstate");
    let resources = state["resources"].as_array_mut().expect("resources");
    for resource in resources {
        if resource["name"] == "second" {
            resource["instances"][0]["attributes"]["id"] = "gone".into();
        }
    }
    fs::write(stage.in_dir("other.tfstate"), state.to_string()).expect("a file");
    let before = stage.effects().len();
    let import = ["stack", "import", "moved", "--tfstate", "other.tfstate"];
    let answer = anneal.run(&import);
    assert_eq!(answer.code, 1, "{}", answer.out);
    assert!(
        answer.out.contains("it is not there any more"),
        "{}",
        answer.out
    );
    assert!(
        answer.err.contains("nothing was taken over"),
        "{}",
        answer.err
    );
    assert_eq!(anneal.run(&["stack", "show", "moved"]).code, 1);
    assert!(!stage.in_dir("moved.yaml").exists());
    // It was only looked for.
    assert_eq!(stage.count(|did| !matches!(did, Did::Missing)), before);
}

#[test]
fn a_state_is_read_from_a_pipe_without_its_configuration() {
    let stage = Stage::new(1);
    stage.as_terraform_has_them();
    fs::remove_file(stage.in_dir("main.tf")).expect("the file");
    let environment = format!(
        "providers: {{ rehearsal: {{ source: anneal/rehearsal, config: {{ endpoint: \"{}\" }} }} }}\n",
        stage.url
    );
    fs::write(stage.in_dir("where.yaml"), environment).expect("a file");
    let anneal = stage.anneal();
    let before = stage.effects().len();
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
    let state = fs::File::open(stage.in_dir("terraform.tfstate")).expect("the file");
    let answer = command.stdin(state).output().expect("an answer");
    let said = String::from_utf8_lossy(&answer.stderr);
    assert!(answer.status.success(), "{said}");
    assert_eq!(stage.effects().len(), before);
    anneal.ok(&[
        "up",
        "moved.yaml",
        "-e",
        "moved.secrets.yaml",
        "-e",
        "where.yaml",
    ]);
    assert_eq!(stage.effects().len(), before);
}

#[test]
fn what_is_no_state_file_is_refused_with_what_to_do() {
    let stage = Stage::new(1);
    let anneal = stage.anneal();
    fs::write(
        stage.in_dir("old.tfstate"),
        r#"{"version": 3, "modules": []}"#,
    )
    .expect("a file");
    fs::write(stage.in_dir("empty.tfstate"), "").expect("a file");
    for (file, words) in [
        ("old.tfstate", "version 3"),
        ("empty.tfstate", "terraform state pull"),
        (".", "is a directory"),
        ("missing", "cannot read"),
    ] {
        let answer = anneal.run(&["stack", "import", "x", "--tfstate", file]);
        assert_eq!(answer.code, 1, "{file}");
        assert!(answer.err.contains(words), "{file}: {}", answer.err);
    }
}

#[test]
fn what_one_stack_has_no_other_takes_over_or_makes_again() {
    let stage = Stage::new(1);
    stage.as_terraform_has_them();
    let anneal = stage.anneal();
    let before = stage.effects().len();
    let import = |stack, more: &[&'static str]| {
        let import = ["stack", "import", stack, "--tfstate", "terraform.tfstate"];
        [&import[..], more].concat()
    };
    anneal.ok(&import("moved", &["--wait=90s"]));
    for more in [&["--wait=90s"][..], &["--accept-changes", "--wait=90s"]] {
        let answer = anneal.run(&import("again", more));
        assert_eq!(answer.code, 1, "{}", answer.out);
        let why = "another resource has it already";
        assert_eq!(answer.out.matches(why).count(), 2, "{}", answer.out);
        assert!(
            answer.err.contains("nothing was taken over"),
            "{}",
            answer.err
        );
        assert_eq!(anneal.run(&["stack", "show", "again"]).code, 1);
        assert!(!stage.in_dir("again.yaml").exists());
    }
    assert_eq!(stage.effects().len(), before);
    // Given up there, it is free.
    anneal.ok(&["stack", "abandon", "moved", "--wait=60s"]);
    anneal.ok(&import("again", &["--wait=90s"]));
    assert_eq!(stage.effects().len(), before);
}

#[test]
fn a_state_file_with_more_than_the_stack_is_left_as_it_is() {
    let stage = Stage::new(1);
    stage.as_terraform_has_them();
    let anneal = stage.anneal();
    let import = [
        "stack",
        "import",
        "moved",
        "--tfstate",
        "terraform.tfstate",
        "--wait=90s",
    ];
    anneal.ok(&import);
    let mut state = stage.state("terraform.tfstate");
    let resources = state["resources"].as_array_mut().expect("resources");
    let mut added = resources[0].clone();
    added["name"] = "colleagues".into();
    resources.push(added);
    let state = state.to_string();
    fs::write(stage.in_dir("terraform.tfstate"), &state).expect("a file");
    let export = [
        "stack",
        "export",
        "moved",
        "--show-secrets",
        "--tfstate",
        "terraform.tfstate",
    ];
    let answer = anneal.run(&export);
    assert_eq!(answer.code, 1, "{}", answer.err);
    assert!(
        answer.err.contains("rehearsal_thing.colleagues"),
        "{}",
        answer.err
    );
    assert_eq!(stage.read("terraform.tfstate"), state);
}

#[test]
fn a_template_has_no_secret_of_a_provider_and_leaves_alone_what_terraform_does() {
    let stage = Stage::new(1);
    stage.as_terraform_has_them();
    let anneal = stage.anneal();
    stage.configure(&format!(
        "variable \"pass\" {{}}\nprovider \"rehearsal\" {{\n  endpoint = \"{}\"\n  token = var.pass\n}}\n\
         resource \"rehearsal_thing\" \"first\" {{\n  name = \"one\"\n  value = 7\n  secret = \"x\"\n  disk {{}}\n  port {{}}\n  \
         lifecycle {{ ignore_changes = [value] }}\n}}\n",
        stage.url
    ));
    fs::write(
        stage.in_dir("terraform.tfvars"),
        "pass = \"hush-hush-hush\"\n",
    )
    .expect("a file");
    let import = [
        "stack",
        "import",
        "moved",
        "--tfstate",
        "terraform.tfstate",
        "--wait=90s",
    ];
    anneal.ok(&import);
    let template = stage.read("moved.yaml");
    assert!(!template.contains(SECRET), "{template}");
    assert!(
        template.contains("get_param: rehearsal_token"),
        "{template}"
    );
    assert!(template.contains("drift: report"), "{template}");
}

#[test]
fn an_export_has_the_outputs_of_today_and_no_object_of_others() {
    let stage = Stage::new(1);
    stage.as_terraform_has_them();
    let theirs = &stage.state("made.tfstate")["resources"][0]["instances"][0]["attributes"]["id"];
    for value in [1, 2] {
        stage.up(&format!(
            "  own: {{ type: rehearsal_thing, properties: {{ name: own, value: {value}, password: {SECRET} }} }}\n  theirs: {{ type: rehearsal_thing, external_id: {theirs} }}\noutputs:\n  value: {{ value: {{ get_attr: [own, value] }} }}\n"
        ));
        let export = [
            "stack",
            "export",
            "stack",
            "--show-secrets",
            "--tfstate",
            "out.tfstate",
        ];
        stage.anneal().ok(&export);
        let state = stage.state("out.tfstate");
        assert_eq!(state["outputs"]["value"]["value"], value);
        assert_eq!(state["resources"].as_array().map(Vec::len), Some(1));
        assert!(!state.to_string().contains(SECRET), "it is write-only");
    }
}

#[test]
fn a_write_only_argument_is_asked_for() {
    let stage = Stage::new(1);
    stage.as_terraform_has_them();
    let first = "resource \"rehearsal_thing\" \"first\" {\n  password = var.password\n}\n";
    stage.configure(&(stage.read("main.tf") + first));
    let import = ["stack", "import", "moved", "--tfstate", "terraform.tfstate"];
    let refused = stage.anneal().run(&import).err;
    assert!(refused.contains("first_password"), "{refused}");
    let given = [
        "-p",
        "first_password=four",
        "--accept-changes",
        "--wait=90s",
    ];
    stage.anneal().ok(&[&import[..], &given].concat());
    assert!(
        stage
            .read("moved.yaml")
            .contains("get_param: first_password")
    );
}

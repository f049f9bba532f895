//! Tests when an apply may use the result of its preview.

use std::fs;

use crate::project::Project;

const PLAIN: &str = r#"resource "terraform_data" "a" { input = "1" }"#;

#[test]
fn preview_is_confirmed_only_while_every_local_file_is_unchanged() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    let root = r#"
        module "m" { source = "./m" }
        resource "terraform_data" "a" {
          input = [file("read"), fileexists("flag"), fileset("set", "*"), try(file("late"), "")]
        }"#;
    for (name, text) in [
        ("main.tf", root),
        ("m/main.tf", PLAIN),
        ("read", ""),
        ("set/a", ""),
    ] {
        write(name, text);
    }
    let mut project = Project::new("");
    project.allows_local_directory = true;
    project.configuration.local_directory = directory.path().display().to_string();
    for name in [
        "m/main.tf",
        "m/new.tf",
        "new.tf",
        ".terraform.lock.hcl",
        "read",
        "flag",
        "set/b",
        "late",
    ] {
        let preview = project.preview().unwrap();
        write("unrelated", name);
        assert!(project.confirms(&preview), "before {name}");
        write(name, "# edited");
        assert!(!project.confirms(&preview), "after {name}");
    }
    let preview = project.preview().unwrap();
    project.allows_local_directory = false;
    assert!(!project.confirms(&preview));
}

#[test]
fn reusable_preview_has_the_result_and_the_effects_of_its_apply() {
    let mut project = Project::applied(PLAIN);
    project.write("main.tf", &PLAIN.replace('1', "2"));
    for destroy in [false, true] {
        project.configuration.destroy = destroy;
        let preview = project.preview().unwrap();
        assert!(project.confirms(&preview));
        assert_eq!(project.storage("destroyed.json").exists(), destroy);
        let applied = project.apply(&preview).unwrap();
        let [kept, second] = [preview, applied].map(|plan| {
            format!(
                "{:?}",
                (plan.compiled, plan.instances, plan.blocks, plan.retained)
            )
        });
        assert_eq!(kept, second);
    }
}

#[test]
fn preview_that_stages_files_or_reads_a_remote_state_is_not_reusable() {
    for source in [
        r#"resource "terraform_data" "a" { input = "./other.tfstate" }"#,
        r#"data "terraform_remote_state" "a" {
             backend = "local"
             config  = { path = join(".", ["other", "tfstate"]) }
           }"#,
    ] {
        let mut project = Project::new(source);
        project.write("other.tfstate", r#"{"version": 4, "outputs": {}}"#);
        let preview = project.preview().unwrap();
        assert!(
            !preview.record.is_empty() && preview.reusable.is_none(),
            "{source}"
        );
    }
}

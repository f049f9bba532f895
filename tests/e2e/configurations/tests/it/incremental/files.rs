//! Tests that a plan sees the edit of a file that only a provider reads.
//!
//! In the mode `on`, these stacks are too small to be incremental. In the mode `verify`, they get
//! the shortcuts of a large stack.

use std::fs;

use anneal_test_configurations::Project;

use super::{create, generator, headings, last_omitted, served};

/// Each module instance names its files in another way.
const MAIN: &str = r#"
resource "terraform_data" "path" { input = "./data/computed" }
module "relative" {
  source = "./tagged"
  path   = "data/relative/a.txt"
}
module "directory" {
  source = "./tagged"
  path   = "${path.module}/data/directory"
}
module "absolute" {
  source = "./tagged"
  path   = abspath("${path.module}/data/absolute")
}
module "computed" {
  source = "./tagged"
  path   = terraform_data.path.output
}
module "nested" { source = "./nested" }
module "plain" { source = "./plain" }
"#;

const TAGGED: &str = r#"
variable "path" {}
resource "rehearsal_thing" "thing" {
  name       = "thing"
  tags       = { upload = var.path }
  fault      = "fail_before@update"
  while_file = "@OUTAGE@"
}"#;

const NESTED: &str = r#"
resource "rehearsal_thing" "thing" {
  name = "nested"
  rule {
    name   = "upload"
    action = "${path.module}/../data/nested"
  }
}"#;

const PLAIN: &str = r#"resource "rehearsal_thing" "thing" { name = "plain" }"#;

/// The modules that name a file. Each has a directory of the same name in `data/`.
const MODULES: [&str; 5] = ["relative", "directory", "absolute", "computed", "nested"];

fn created(mode: &str) -> Project {
    let project = served(mode).with_provider();
    let outage = project.path("../outage").display().to_string();
    project.write("main.tf", MAIN);
    project.write("tagged/main.tf", &TAGGED.replace("@OUTAGE@", &outage));
    project.write("nested/main.tf", NESTED);
    project.write("plain/main.tf", PLAIN);
    for module in MODULES {
        project.write(&format!("data/{module}/a.txt"), "first");
    }
    create(&project);
    project
}

fn update(module: &str) -> [String; 1] {
    [format!(
        "module.{module}.rehearsal_thing.thing will be updated in-place"
    )]
}

/// Returns how many objects a plan reads, and how many provider plans it requests.
fn calls(project: &Project) -> (usize, usize) {
    project.take_calls();
    project.ok(&["plan"]);
    let calls = project.take_calls();
    let count = |method: &str| calls.get(method).copied().unwrap_or_default();
    (count("ReadResource"), count("PlanResourceChange"))
}

fn apply_in_outage(project: &Project) -> bool {
    project.write("../outage", "");
    let has_failed = project.anneal().run(&["apply", "--yes"]).code != 0;
    fs::remove_file(project.path("../outage")).unwrap();
    has_failed
}

#[test]
fn small_stack_plans_every_object_and_reads_only_those_that_change() {
    let project = created("on");
    assert_eq!(calls(&project), (0, 6));
    project.write("data/directory/a.txt", "second");
    assert_eq!(calls(&project), (1, 7));
    assert_eq!(headings(&project, &["-refresh=false"]), update("directory"));

    // No argument tells that the provider now plans something else.
    project.write("../mode", "rename_in_plan");
    project.fails(&["plan", "-target=module.plain"]);
}

#[test]
fn large_stack_plans_only_the_module_that_names_an_edited_file() {
    let project = created("verify");
    assert_eq!(calls(&project), (0, 0));
    for module in MODULES {
        project.write(&format!("data/{module}/a.txt"), "second");
        assert_eq!(headings(&project, &[]), update(module));
        assert_eq!(last_omitted(&project), 5);
        project.cloud.take_changes();
        project.apply();
        assert_eq!(project.cloud.take_changes().len(), 1, "{module}");
    }
    project.write("data/relative/unnamed.txt", "");
    assert_eq!(calls(&project), (0, 0));

    project.write("data/absolute/below/new.txt", "");
    assert_eq!(headings(&project, &["-refresh=false"]), update("absolute"));
    project.apply();
    fs::remove_file(project.path("data/relative/a.txt")).unwrap();
    assert_eq!(headings(&project, &[]), update("relative"));
}

#[test]
fn edit_outlasts_an_apply_that_uploads_the_file_without_updating_its_object() {
    let project = created("verify");
    project.write("data/directory/a.txt", "second");
    project.ok(&["apply", "--yes", "-target=module.plain"]);
    assert_eq!(headings(&project, &[]), update("directory"));
    assert!(apply_in_outage(&project));
    assert_eq!(headings(&project, &[]), update("directory"));
    project.ok(&["apply", "--yes", "-target=module.plain"]);
    assert_eq!(headings(&project, &[]), update("directory"));
    project.apply();
    assert_eq!(calls(&project), (0, 0));
}

#[test]
fn large_stack_sees_a_file_that_a_provisioner_rewrites() {
    let project = created("verify");
    let build = r#"
resource "terraform_data" "build" {
  triggers_replace = VERSION
  provisioner "local-exec" { command = "echo VERSION > data/nested/built.txt" }
}"#;
    for version in ["1", "2"] {
        project.write("build.tf", &build.replace("VERSION", version));
        project.apply();
        assert_eq!(headings(&project, &[]), update("nested"));
        project.apply();
    }
}

#[test]
fn plans_with_and_without_a_refresh_agree_over_random_edits() {
    let steps: u64 = anneal_test_support::repetitions(6, 60);
    let seed = std::env::var("ANNEAL_TEST_SEED").map_or(1, |it| it.parse().unwrap());
    let mut random = generator(seed);
    for mode in ["on", "verify"] {
        let project = created(mode);
        for step in 0..steps {
            println!("seed {seed}, mode {mode}, step {step}");
            for _ in 0..=random(2) {
                edit(&project, &mut random);
            }
            let expected = headings(&project, &["--refresh"]);
            assert_eq!(headings(&project, &[]), expected);
            assert_eq!(headings(&project, &["-refresh=false"]), expected);
            let module = MODULES[random(MODULES.len())];
            let thing = format!("module.{module}.rehearsal_thing.thing");
            let apply = |flags: &[&str]| {
                project.ok(&[&["apply", "--yes"], flags].concat());
            };
            match random(8) {
                0 => {}
                1 => {
                    apply_in_outage(&project);
                }
                2 => apply(&["--target", &thing]),
                3 => apply(&["--replace", &thing]),
                4 => apply(&["--refresh"]),
                _ => apply(&[]),
            }
        }
    }
}

/// Writes, adds or removes a file. Contents repeat, so that some edits restore an earlier version.
fn edit(project: &Project, random: &mut impl FnMut(usize) -> usize) {
    let module = MODULES[random(MODULES.len())];
    let name = ["a.txt", "a.txt", "b.txt", "below/c.txt"][random(4)];
    let name = format!("data/{module}/{name}");
    let content = ["first", "second", "third"][random(3)];
    match random(6) {
        0 => project.write("plain/main.tf", &PLAIN.replace("plain", content)),
        1 if project.path(&name).exists() => fs::remove_file(project.path(&name)).unwrap(),
        _ => project.write(&name, content),
    }
}

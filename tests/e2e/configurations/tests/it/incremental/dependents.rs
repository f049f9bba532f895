//! Tests that plans read the objects that an apply may have changed as a side effect.

use anneal_test_configurations::{Project, ROOT};

use super::{create, headings, last_omitted, served};
use crate::lifecycle::thing;

const MAIN: &str = r#"
module "database" {
  source   = "./database"
  for_each = toset(["a", "b"])
  name     = each.key
}"#;

/// No attribute connects the blocks, so replacing the database changes no argument.
const DATABASE: &str = r#"
variable "name" {}
resource "rehearsal_thing" "database" { name = "database-${var.name}" }
resource "rehearsal_thing" "schema" {
  name       = "schema-${var.name}"
  depends_on = [rehearsal_thing.database]
}
resource "rehearsal_thing" "grant" {
  name       = "grant-${var.name}"
  depends_on = [rehearsal_thing.schema]
}"#;

fn created(mode: &str) -> Project {
    let project = served(mode).with_provider();
    project.write("main.tf", MAIN);
    project.write("database/main.tf", DATABASE);
    create(&project);
    project
}

fn reads(project: &Project) -> usize {
    project.take_calls();
    project.ok(&["plan"]);
    let calls = project.take_calls();
    calls.get("ReadResource").copied().unwrap_or_default()
}

const GRANT_IS_CREATED: &str = r#"module.database["a"].rehearsal_thing.grant will be created"#;

#[test]
fn indirect_dependent_that_went_with_a_replaced_object_is_created_again() {
    for mode in ["on", "verify"] {
        let project = created(mode);
        let database = r#"module.database["a"].rehearsal_thing.database"#;
        project.ok(&["apply", "--yes", "--replace", database]);
        project.cloud.remove("grant-a");
        assert_eq!(headings(&project, &[]), [GRANT_IS_CREATED]);
        if mode == "on" {
            assert_eq!(reads(&project), 6, "a small stack reads the whole type");
        } else {
            assert_eq!(last_omitted(&project), 3);
        }

        // Neither of these applies reads the grant.
        project.ok(&["apply", "--yes", "-refresh=false"]);
        project.ok(&["apply", "--yes", "--target", database]);
        assert_eq!(headings(&project, &[]), [GRANT_IS_CREATED]);
        project.apply();
        assert_eq!(reads(&project), 0);
    }
}

#[test]
fn former_dependent_of_a_deleted_object_is_read_again() {
    let project = created("verify");
    let lines = DATABASE.lines().filter(|line| {
        !line.contains("\"database\"") && !line.contains("rehearsal_thing.database")
    });
    project.write("database/main.tf", &Vec::from_iter(lines).join("\n"));
    project.apply();
    project.cloud.remove("grant-a");
    assert_eq!(headings(&project, &[]), [GRANT_IS_CREATED]);
}

#[test]
fn dependent_that_went_with_a_repaired_object_is_created_again() {
    let project = created("on");
    project.ok(&["apply", "--yes", "--drift=heal"]);
    assert_eq!(reads(&project), 0);
    project.cloud.remove("database-a");
    project.ok(&["stack", "check", ROOT, "--wait"]);
    project.cloud.remove("grant-a");
    assert_eq!(headings(&project, &[]), [GRANT_IS_CREATED]);
}

#[test]
fn sibling_that_an_apply_has_damaged_is_repaired_by_the_next_apply() {
    let project = served("on").with_provider();
    let declare = |things: &[(&str, u8)]| {
        let blocks = things.iter();
        let blocks = blocks.map(|(name, value)| thing(name, &format!("value = {value}")));
        project.write("main.tf", &String::from_iter(blocks));
        project.apply();
    };
    declare(&[("old", 1), ("new", 1), ("other", 1)]);
    declare(&[("old", 2), ("new", 1), ("other", 1)]);
    assert_eq!(reads(&project), 0, "a single update is trusted");

    let after_updates = [("old", 3), ("new", 1), ("other", 2)];
    let after_a_deletion = [("new", 1), ("other", 2)];
    for things in [&after_updates[..], &after_a_deletion] {
        declare(things);
        project.cloud.set_field("new", "value", 0.into());
        project.apply();
        assert_eq!(project.cloud.object("new")["value"], 1);
    }
}

//! Tests that a plan skips the large blocks of the root module, and of a large child module.

use anneal_test_configurations::{Project, ROOT};

use super::{counts, create, last_omitted, saved, served, write_files};

const FILES: [(&str, &str); 4] = [
    ("main.tf", MAIN),
    ("records.json", r#"{"size": «16|17», "ttl": «1|2»}"#),
    ("leaf/main.tf", LEAF),
    (
        "terraform.tfvars",
        "label = \"«a|b»\"\nsecret = \"«red|blue»\"",
    ),
];

const MAIN: &str = r#"«|
»
variable "label" {}
variable "secret" { sensitive = true }
provider "rehearsal" { endpoint = "@ENDPOINT@" }
data "rehearsal_thing" "outside" { name = "outside«|${substr(rehearsal_thing.record["r1"].id, 0, 0)}»" }
locals {
  settings = jsondecode(file("${path.module}/records.json"))
  records  = { for n in range(local.settings.size) : "r${n}" => (local.settings.ttl + «0|1») }
  note     = <<«|-»EOT
    ${var.label}
    EOT
  «|unread = length(terraform_data.user)»
}
resource "terraform_data" "beside" { input = «1|2» }
resource "terraform_data" "zone" {
  input            = «1|2»
  triggers_replace = «1|2»
}
resource "rehearsal_thing" "record" {
  for_each = local.records
  name     = each.key
  value    = each.value
  refs     = [terraform_data.zone.id]
}
resource "terraform_data" "check" {
  for_each = «rehearsal_thing.record|{}»
  input    = each.value.«id|value»
  lifecycle { create_before_destroy = «false|true» }
}
resource "terraform_data" "«user|member»" {
  count      = «20|18»
  input      = [local.note, «0|var.secret», «0|module.leaf[0].id», «0|uuid()»]
  depends_on = [«|module.leaf»]
  «|lifecycle {
    postcondition {
      condition     = self.id != ""
      error_message = "no id"
    }
  }»
}
resource "terraform_data" "copy" {
  count = 16
  input = «data.rehearsal_thing.outside.value|local.settings.ttl»
}
resource "terraform_data" "collector" {
  input            = «0|terraform_data.copy[3].output»
  triggers_replace = «0|local.settings.size»
  depends_on       = [«|rehearsal_thing.record»]
}
module "leaf" {
  source = "./leaf"
  count  = «1|2»
  value  = «0|terraform_data.copy[count.index].id»
}
output "ids" { value = { for key, record in rehearsal_thing.record : key => record.«id|value» } }
"#;

const LEAF: &str = r#"
variable "value" {}
resource "terraform_data" "item" { input = var.value }
output "id" { value = terraform_data.item.id }
"#;

fn choice_count() -> usize {
    FILES.iter().map(|it| it.1.matches('«').count()).sum()
}

const CALLER: &str = r#"
variable "label" {}
variable "secret" { sensitive = true }
module "app" {
  source = "./app"
  label  = var.label
  secret = var.secret
}
output "ids" { value = module.app.ids }
"#;

const MANY: &str = r#"
resource "terraform_data" "many" { count = 500 }
output "unread" { value = terraform_data.many[*].id }
"#;

/// Writes the files to `directory`, which is empty for the root module.
fn write(project: &Project, directory: &str, choices: u64) {
    let names = FILES.map(|(name, _)| match name {
        "terraform.tfvars" => name.to_owned(),
        _ => format!("{directory}{name}"),
    });
    let files = Vec::from_iter(names.iter().zip(FILES).map(|(name, it)| (&**name, it.1)));
    write_files(project, &files, choices);
    // The local must follow its block's new name.
    let main = project.read(&names[0]);
    if main.contains("\"member\"") {
        project.write(&names[0], &main.replace("data.user", "data.member"));
    }
}

fn verified(directory: &str) -> Project {
    let project = served("verify");
    project.cloud.insert("outside", 0);
    write(&project, directory, 0);
    if !directory.is_empty() {
        project.write("main.tf", CALLER);
        project.write("app/many.tf", MANY);
    }
    create(&project);
    project
}

#[test]
fn incremental_and_full_plans_agree_on_every_single_edit() {
    let project = verified("");
    project.assert_no_changes();
    assert_eq!(last_omitted(&project), 16 + 16 + 20 + 16 + 1);
    for choice in 0..choice_count() {
        println!("choice {choice}");
        write(&project, "", 1 << choice);
        project.ok(&["plan"]);
    }
    let omitted = counts(&project, "omitted");
    let large = omitted.iter().filter(|it| **it >= 16).count();
    assert!(large > choice_count() * 3 / 4, "{omitted:?}");
}

#[test]
fn incremental_and_full_plans_agree_over_random_edits() {
    edit_randomly("", anneal_test_support::repetitions(6, 16));
}

#[test]
fn blocks_of_a_large_child_module_are_skipped_separately() {
    let project = edit_randomly("app/", 6);
    project.apply();
    project.write("app/more.tf", "resource \"terraform_data\" \"more\" {}");
    project.apply();
    assert!(last_omitted(&project) >= 500);

    // The module becomes small, and then large again.
    for count in ["20", "500"] {
        project.write("app/many.tf", &MANY.replace("500", count));
        project.apply();
    }
    project.assert_no_changes();
    assert!(last_omitted(&project) >= 500);
}

fn edit_randomly(directory: &str, steps: u64) -> Project {
    let mut state: u64 = std::env::var("ANNEAL_TEST_SEED").map_or(1, |it| it.parse().unwrap());
    let mut random = |bound: usize| {
        state = (state.wrapping_mul(6_364_136_223_846_793_005)).wrapping_add(1);
        (state >> 33) as usize % bound
    };
    let (project, mut choices) = (verified(directory), 0);
    for step in 0..steps {
        choices ^= 1 << random(choice_count());
        println!("step {step}, choices {choices:b}");
        write(&project, directory, choices);
        if random(6) == 0 {
            project.cloud.set_value("r2", 100 + step);
            project.ok(&["stack", "check", ROOT]);
        }
        match random(4) {
            0 => project.ok(&["plan"]),
            1 => saved::plan_and_apply(&project),
            _ => project.apply(),
        };
    }
    assert!(counts(&project, "omitted").iter().any(|it| *it >= 16));
    project
}

#[test]
fn edit_above_a_block_skips_it_and_an_edit_of_one_entry_calls_the_provider_for_that_entry() {
    let project = served("verify").with_provider();
    let main = r#"
resource "rehearsal_thing" "record" {
  for_each = jsondecode(file("records.json"))
  name     = each.key
  value    = each.value
}"#;
    let records = Vec::from_iter((0..20).map(|n| format!("\"r{n}\": {n}")));
    let records = format!("{{{}}}", records.join(","));
    project.write("records.json", &records);
    project.write("main.tf", main);
    create(&project);
    let above = "resource \"terraform_data\" \"above\" {}\n";
    project.write("main.tf", &format!("{above}{main}"));
    project.apply();
    assert_eq!(last_omitted(&project), 20);

    project.write("records.json", &records.replace(": 7", ": 70"));
    project.take_calls();
    assert!(project.ok(&["plan"]).out.contains("1 to change"));
    assert_eq!(project.take_calls()["PlanResourceChange"], 1);

    project.write("records.json", &records);
    let changed = "resource \"rehearsal_thing\" \"record\" { value = 0 }";
    project.write("override.tf", changed);
    assert!(project.ok(&["plan"]).out.contains("19 to change"));
}

#[test]
fn plan_without_a_refresh_needs_no_drift_check() {
    let project = served("verify");
    project.write(
        "main.tf",
        "resource \"terraform_data\" \"item\" { count = 20 }",
    );
    project.ok(&["apply", "--yes", "--observe-interval", "0"]);
    for (flags, omitted) in [(&[][..], 0), (&["-refresh=false"], 20)] {
        project.ok(&[&["tofu", "plan", "-detailed-exitcode"], flags].concat());
        assert_eq!(last_omitted(&project), omitted);
    }
}

#[test]
fn argument_that_is_no_longer_ignored_is_planned() {
    let project = served("verify").with_provider();
    let main = r#"
resource "rehearsal_thing" "record" {
  count = 16
  name  = "r${count.index}"
  value = 1
  lifecycle { ignore_changes = [value] }
}"#;
    project.write("main.tf", main);
    create(&project);
    project.cloud.set_value("r2", 9);
    project.ok(&["apply", "--yes", "-refresh=true"]);
    project.edit("[value]", "[]");
    for flags in [&[][..], &["-refresh=false"]] {
        let plan = project.ok(&[&["plan"], flags].concat()).out;
        assert!(plan.contains("1 to change"), "{plan}");
    }
}

#[test]
fn block_is_loaded_to_order_deletions_only_if_it_lies_between_two_actions() {
    let project = served("verify");
    let main = r#"
resource "terraform_data" "zone" { input = "zone-1" }
resource "terraform_data" "domain" { input = terraform_data.zone.id }
resource "terraform_data" "record" {
  count = 20
  input = terraform_data.domain.id
}
resource "terraform_data" "reader" { triggers_replace = [terraform_data.record[1].id, "reader-1"] }
resource "terraform_data" "unrelated" { triggers_replace = "unrelated-1" }"#;
    project.write("main.tf", main);
    create(&project);
    for (edited, omitted) in [
        (&["unrelated"][..], 20),
        (&["reader"], 20),
        (&["unrelated", "zone"], 20),
        (&["reader", "zone"], 0),
    ] {
        for name in edited {
            project.edit(&format!("{name}-"), &format!("{name}-0"));
        }
        project.apply();
        assert_eq!(last_omitted(&project), omitted, "{edited:?}");
    }
}

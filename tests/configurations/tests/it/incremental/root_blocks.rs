//! Tests that a plan skips the large blocks of the root module.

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

fn write(project: &Project, choices: u64) {
    write_files(project, &FILES, choices);
    // The local must follow its block's new name.
    if project.read("main.tf").contains("\"member\"") {
        let main = project.read("main.tf");
        project.write("main.tf", &main.replace("data.user", "data.member"));
    }
}

fn verified() -> Project {
    let project = served("verify");
    project.cloud.insert("outside", 0);
    write(&project, 0);
    create(&project);
    project
}

#[test]
fn incremental_and_full_plans_agree_on_every_single_edit() {
    let project = verified();
    project.assert_no_changes();
    assert_eq!(last_omitted(&project), 16 + 16 + 20 + 16 + 1);
    for choice in 0..choice_count() {
        println!("choice {choice}");
        write(&project, 1 << choice);
        project.ok(&["plan"]);
    }
    let omitted = counts(&project, "omitted");
    let large = omitted.iter().filter(|it| **it >= 16).count();
    assert!(large > choice_count() * 3 / 4, "{omitted:?}");
}

#[test]
fn incremental_and_full_plans_agree_over_random_edits() {
    let mut state: u64 = std::env::var("ANNEAL_TEST_SEED").map_or(1, |it| it.parse().unwrap());
    let mut random = |bound: usize| {
        state = (state.wrapping_mul(6_364_136_223_846_793_005)).wrapping_add(1);
        (state >> 33) as usize % bound
    };
    let (project, mut choices) = (verified(), 0);
    for step in 0..16 {
        choices ^= 1 << random(choice_count());
        println!("step {step}, choices {choices:b}");
        write(&project, choices);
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

//! Tests for incremental plans, which skip the blocks and modules that have not changed.
//!
//! In `verify` mode, the member also computes a full plan for each incremental plan, and the
//! command fails if the two differ.

mod blocks;
mod dependents;
mod files;
mod recent;
mod saved;
mod secrets;
mod upgrade;

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{Launch, MemberProcess};

/// The names and contents of the test configuration's files. `«a|b»` marks two alternative texts,
/// of which `write` picks one. Tests edit the configuration by picking differently.
const FILES: [(&str, &str); 6] = [
    ("main.tf", MAIN),
    ("service/main.tf", SERVICE),
    ("leaf/main.tf", LEAF),
    ("service/note.txt", "«one|two»"),
    ("service/page.tftpl", "«a|b» ${id}«|${file(note)}»"),
    ("terraform.tfvars", "secret = \"«red|blue»\""),
];

const MAIN: &str = r#"
variable "secret" { sensitive = true }
provider "rehearsal" { endpoint = "@ENDPOINT@" }
provider "rehearsal" {
  alias    = "other"
  endpoint = "@ENDPOINT@"
}
data "rehearsal_thing" "outside" { name = "outside" }
resource "terraform_data" "left" {
  input = "same"
  «|lifecycle {
    postcondition {
      condition     = self.id != ""
      error_message = "no id"
    }
  }»
}
resource "terraform_data" "right" { input = "same" }
resource "terraform_data" "base" {
  input            = «1|2»
  triggers_replace = «1|2»
}
resource "terraform_data" "gate" { count = «1|2» }
module "service" {
  source    = "./service"
  for_each  = { a = «1|2», "b/c" = «2|0», d = 2, e = 2, «|f = 1» }
  name      = each.key
  size      = each.value
  providers = { rehearsal = «rehearsal|rehearsal.other» }
}
module "reference" {
  source = "./leaf"
  value  = terraform_data.«left|right».output
}
module "checked" {
  source = "./leaf"
  value  = [terraform_data.left.id, terraform_data.base.output]
}
module "ordered" {
  source     = "./leaf"
  value      = «"x"|sensitive("x")»
  depends_on = [terraform_data.gate«|, module.reference»]
}
module "secret" {
  source = "./leaf"
  value  = [var.secret, «tolist|toset»(["a"]), data.rehearsal_thing.outside.value]
}
module "chained" {
  source = "./leaf"
  count  = «2|1»
  value  = «0|module.secret.id»
}
module "volatile" {
  source = "./leaf"
  value  = «0|uuid()»
}
output "ids" { value = «0|[for it in module.chained : it.id]» }
module "user" {
  source   = "./leaf"
  for_each = module.service
  value    = each.value.«id|thing.value»
}
resource "terraform_data" "collector" {
  input      = module.checked.id
  depends_on = [«|module.ordered»]
}
data "rehearsal_thing" "inside" { name = «"outside"|module.service["d"].thing.name» }
output "things" { value = { for key, service in module.service : key => service.thing.«id|value» } }
"#;

const SERVICE: &str = r#"
variable "name" {}
variable "size" {}
locals { size = var.size }
resource "rehearsal_thing" "thing" {
  name  = "thing-${replace(var.name, "/", "-")}"
  value = var.size
}
resource "terraform_data" "worker" {
  count            = local.size
  triggers_replace = var.size
  input            = [rehearsal_thing.thing.id, «0|module.inner.id»]
  lifecycle { create_before_destroy = «false|true» }
}
resource "terraform_data" "note" { input = file("${path.module}/note.txt") }
module "inner" {
  source = "../leaf"
  value  = var.size
}
resource "terraform_data" "page" {
  input = templatefile("${path.module}/page.tftpl", {
    id   = rehearsal_thing.thing.id
    note = "${path.module}/note.txt"
  })
  lifecycle {
    precondition {
      condition     = «var.size >= 0|rehearsal_thing.thing.id != ""»
      error_message = "no thing"
    }
    postcondition {
      condition     = «self.id != ""|var.size >= 0»
      error_message = "no page"
    }
  }
}
output "id" { value = terraform_data.page.id }
output "thing" { value = rehearsal_thing.thing }
"#;

const LEAF: &str = r#"«|
»
variable "value" {
  «|validation {
    condition     = var.value != null
    error_message = "no value"
  }»
}
resource "terraform_data" "first" { input = var.value }
resource "terraform_data" "second" { input = terraform_data.first.id }
output "id" { value = terraform_data.first.id }
"#;

pub(crate) fn served(mode: &str) -> Project {
    served_with(mode, &[])
}

pub(crate) fn served_with(mode: &str, further: &[(&str, &str)]) -> Project {
    let mut project = Project::new("");
    let mut variables = project.variables();
    variables.extend(further.iter().map(|it| (it.0.into(), it.1.into())));
    let log = "info,anneal_changes::configuration=debug";
    variables.push(("ANNEAL_INCREMENTAL_PLANS".into(), mode.into()));
    variables.push(("ANNEAL_LOG".into(), log.into()));
    let mut member = MemberProcess::start(Launch {
        variables,
        ..Launch::new(project.path("../member"))
    });
    member.wait_until_serving();
    project.member = Some(member);
    project
}

fn create(project: &Project) {
    project.ok(&["apply", "--yes", "--observe-interval", "1000h"]);
}

/// Returns the counter `field` for each plan in the member's log. `field` is `read` or `omitted`,
/// the number of resource instances that the plan read or skipped.
fn counts(project: &Project, field: &str) -> Vec<usize> {
    let log = project.member.as_ref().unwrap().log();
    let plans = log
        .lines()
        .filter(|it| it.contains("planned a configuration"));
    let words = plans.flat_map(str::split_whitespace);
    let numbers = words.filter_map(|it| it.strip_prefix(field)?.strip_prefix('='));
    numbers.map(|it| it.parse().unwrap()).collect()
}

fn last_omitted(project: &Project) -> usize {
    counts(project, "omitted").pop().unwrap()
}

/// Writes the configuration. Bit N of `choices` selects the text for the Nth `«a|b»` marker: 0 for
/// `a`, and 1 for `b`.
fn write(project: &Project, choices: u64) {
    write_files(project, &FILES, choices);
}

fn write_files(project: &Project, files: &[(&str, &str)], mut choices: u64) {
    for (name, source) in files {
        let mut text = String::new();
        for part in source.split(['«', '»']) {
            text += part.split_once('|').map_or(part, |(first, second)| {
                let chosen = if choices & 1 == 0 { first } else { second };
                choices >>= 1;
                chosen
            });
        }
        project.write(name, &text);
    }
}

fn choice_count() -> usize {
    FILES.iter().map(|it| it.1.matches('«').count()).sum()
}

/// Returns a function that yields pseudo-random numbers below its argument.
fn generator(mut state: u64) -> impl FnMut(usize) -> usize {
    move |bound| {
        state = (state.wrapping_mul(6_364_136_223_846_793_005)).wrapping_add(1);
        (state >> 33) as usize % bound
    }
}

/// Returns the headings of a plan's changes, such as `a.b will be created`. Unlike
/// `Project::actions`, this lets the plan be incremental.
fn headings(project: &Project, flags: &[&str]) -> Vec<String> {
    let plan = project.ok(&[&["plan"], flags].concat()).out;
    let comments = plan.lines().filter_map(|line| line.strip_prefix("  # "));
    let changes = comments.filter(|line| line.contains(" will be ") || line.contains(" must be "));
    changes.map(str::to_owned).collect()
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
    for choice in 0..choice_count() {
        println!("choice {choice}");
        write(&project, 1 << choice);
        project.ok(&["plan"]);
        write(&project, 0);
        project.assert_no_changes();
    }
    let omitted = counts(&project, "omitted");
    let incremental = omitted.iter().filter(|it| **it > 0).count();
    assert!(incremental > choice_count(), "{omitted:?}");
}

#[test]
fn incremental_and_full_plans_agree_over_random_edits() {
    let steps: u64 = anneal_test_support::repetitions(8, 24);
    let seed = std::env::var("ANNEAL_TEST_SEED").map_or(1, |it| it.parse().unwrap());
    let mut random = generator(seed);
    let (project, mut choices) = (verified(), 0);
    for step in 0..steps {
        choices ^= 1 << random(choice_count());
        println!("seed {seed}, step {step}, choices {choices:b}");
        write(&project, choices);
        match random(6) {
            0 => project.cloud.set_value("outside", step),
            1 => {
                project.cloud.set_value("thing-d", 100 + step);
                project.ok(&["stack", "check", ROOT]);
            }
            _ => {}
        }
        match random(6) {
            0 | 1 => project.ok(&["plan"]),
            // `--refresh` forces a full plan, which must also record the modules.
            2 => project.ok(&["apply", "--yes", "--refresh"]),
            3 => saved::plan_and_apply(&project),
            _ => project.apply(),
        };
    }
    let omitted = counts(&project, "omitted");
    let incremental = omitted.iter().filter(|it| **it > 0).count();
    assert!(incremental as u64 > steps / 2, "{omitted:?}");
}

#[test]
fn changes_outside_the_configuration_reach_omitted_modules() {
    let project = verified();
    let assert_plans = |expected: &str| {
        let plan = project.ok(&["plan"]).out;
        assert!(plan.contains(expected), "{plan}");
        assert_ne!(last_omitted(&project), 0);
    };
    project.cloud.set_value("thing-d", 9);
    project.ok(&["stack", "check", ROOT]);
    assert_plans("module.service[\"d\"].rehearsal_thing.thing will be updated");
    project.cloud.set_value("outside", 9);
    assert_plans("module.secret.terraform_data.first will be updated");

    // Restored files do not match the records of the apply in between.
    project.edit("e = 2,", "");
    project.ok(&["apply", "--yes", "--refresh"]);
    write(&project, 0);
    assert_plans("module.service[\"e\"].module.inner.terraform_data.first will be created");
}

#[test]
fn applies_that_cover_part_of_the_stack_drop_the_records() {
    let project = verified();
    let first = "module.reference.terraform_data.first";
    let moved = "module.ordered.terraform_data.third";
    let mut applies = 0;
    let mut record = || {
        applies += 1;
        project.write(
            "step.tf",
            &format!("output \"step\" {{ value = {applies} }}"),
        );
        project.apply();
        project.assert_no_changes();
        assert_ne!(last_omitted(&project), 0);
    };
    let assert_full_plan = |expected: &str| {
        let plan = project.ok(&["plan"]).out;
        assert!(plan.contains(expected), "{plan}");
        assert_eq!(last_omitted(&project), 0);
    };
    for (edit, expected) in [
        (&["taint", first][..], "first must be replaced"),
        (&["state", "mv", first, moved], "third will be destroyed"),
        (&["state", "rm", first], "first will be created"),
    ] {
        project.ok(&[&["tofu"], edit].concat());
        assert_full_plan(expected);
        record();
    }

    // Both applies store a new attribute, and leave its reader in `module.checked` outdated.
    project.edit("input            = 1", "input            = 5");
    project.ok(&["apply", "--yes", "-target=terraform_data.base"]);
    assert_full_plan("module.checked.terraform_data.first will be updated");
    record();
    project.cloud.set_value("thing-d", 9);
    project.ok(&["apply", "--yes", "-refresh-only"]);
    assert_full_plan("thing will be updated");
}

const PARTS: &str = r#"
provider "rehearsal" { endpoint = "@ENDPOINT@" }
data "rehearsal_thing" "outside" { name = "outside" }
resource "terraform_data" "gate" { count = 2 }
module "keyed" {
  source   = "./part"
  for_each = toset(["a", "b/c"])
  value    = terraform_data.gate[0].id
}
module "part" {
  source     = "./part"
  count      = 52
  value      = count.index == 7 ? "old" : data.rehearsal_thing.outside.name
  depends_on = [terraform_data.gate]
}
module "user" {
  source = "./part"
  value  = module.part[7].id
}
output "ids" { value = module.part[*].id }
output "values" { value = module.part[*].value }
output "keyed" { value = { for key, part in module.keyed : key => part.all } }
"#;

const PART: &str = r#"
variable "value" {}
resource "terraform_data" "item" {
  count = 10
  input = templatefile("${path.module}/item.tftpl", { value = var.value })
  lifecycle {
    precondition {
      condition     = var.value != ""
      error_message = "no value"
    }
  }
}
output "id" { value = terraform_data.item[0].id }
output "value" { value = terraform_data.item[9].output }
output "all" { value = terraform_data.item[*].id }
"#;

#[test]
fn changing_an_input_reads_only_the_instances_of_its_module() {
    let mut project = served("on");
    project.cloud.insert("outside", 0);
    project.write("part/item.tftpl", "${value}!");
    project.write("part/main.tf", PART);
    project.write("main.tf", PARTS);
    create(&project);
    let change = |project: &Project, old: &str, new: &str| {
        project.edit(old, new);
        let applied = project.apply().out;
        assert!(applied.contains("10 to change"), "{applied}");
        // The apply checks the preconditions of three modules, which takes 30 helper resources.
        let read = counts(project, "read").pop().unwrap();
        assert_eq!((read, last_omitted(project)), (12, 570));
        let values = project.output("values");
        assert_eq!([&values[6], &values[7]], ["outside!", &format!("{new}!")]);
    };
    change(&project, "old", "new");
    let member = project.member.as_mut().unwrap();
    member.restart();
    member.wait_until_serving();
    change(&project, "new", "restarted");
    project.write("unused.tf", "");
    change(&project, "restarted", "uploaded");
    project.ok(&["plan", "--refresh", "--detailed-exitcode"]);
}

#[test]
fn values_that_only_a_plan_evaluates_are_not_taken_from_the_records() {
    let main = r#"
resource "rehearsal_thing" "source" {
  name  = "source"
  value = 1
}
resource "terraform_data" "late" {}
module "counted" {
  source = "./part"
  size   = rehearsal_thing.source.value
}
module "marked" {
  source = "./part"
  list   = split("-", terraform_data.late.id)
}
module "nested" {
  source = "./part"
  value  = terraform_data.store.input
  key    = terraform_data.key.output
}
resource "terraform_data" "store" { input = { key = sensitive("secret"), other = "" } }
resource "terraform_data" "key" { input = "key" }
module "plain" { source = "./part" }"#;
    let part = r#"
variable "size" { default = 1 }
variable "list" { default = [] }
variable "value" { default = { key = "" } }
variable "key" { default = "key" }
resource "terraform_data" "copy" { input = var.value[var.key] }
resource "terraform_data" "item" {
  count = var.size
  input = [for item in var.list : sensitive("secret")]
}"#;
    let project = verified_with(main, part);
    project.ok(&["plan"]);
    assert_eq!(last_omitted(&project), 2);
}

/// Creates a verified project with a configured provider. `part` is the source of `./part`.
fn verified_with(main: &str, part: &str) -> Project {
    let project = served("verify").with_provider();
    project.cloud.insert("outside", 0);
    project.write("part/main.tf", part);
    project.write("main.tf", main);
    create(&project);
    project
}

#[test]
fn omitted_modules_keep_the_barriers_that_they_wait_for() {
    // 102 × 100 dependencies need a barrier, and 102 × 98 do not.
    let main = r#"
module "first" {
  source = "./part"
  count  = 51
  value  = 0
}
module "second" {
  source     = "./part"
  count      = 50
  value      = count.index == 7 ? "old" : "same"
  depends_on = [module.first]
}"#;
    let part = r#"
variable "value" {}
resource "terraform_data" "item" {
  count = 2
  input = var.value
}"#;
    let project = verified_with(main, part);
    let omitted_after = |old: &str, new: &str| {
        project.write("main.tf", &main.replace(old, new));
        project.ok(&["plan"]);
        last_omitted(&project)
    };
    assert_eq!(omitted_after("old", "old"), 202);
    assert_eq!(omitted_after("old", "new"), 200);
    assert_eq!(omitted_after("= 51", "= 52"), 102);
    assert_eq!(omitted_after("old", "old"), 202);
    omitted_after("= 50", "= 49");
}

#[test]
fn data_source_is_not_read_ahead_of_a_change_in_a_module() {
    let main = r#"
module "part" {
  source = "./part"
  value  = "old"
}
module "other" {
  source = "./part"
  value  = 0
}
data "rehearsal_thing" "outside" {
  name       = "outside"
  depends_on = [module.part]
}"#;
    let part = r#"
variable "value" {}
resource "terraform_data" "item" { input = var.value }"#;
    let project = verified_with(main, part);
    project.edit("old", "new");
    project.take_calls();
    project.ok(&["plan"]);
    assert!(!project.take_calls().contains_key("ReadDataSource"));
    assert_eq!(counts(&project, "omitted").pop(), Some(1));
}

#[test]
fn object_that_an_omitted_module_manages_too_is_not_destroyed() {
    let call = |name: &str| format!("module \"{name}\" {{ source = \"./part\" }}\n");
    let part = r#"resource "rehearsal_thing" "file" { name = "file-a" }"#;
    let project = verified_with(&call("old"), part);
    project.write("main.tf", &(call("old") + &call("new")));
    create(&project);
    project.write("main.tf", &call("new"));
    project.apply();
    assert!(project.cloud.names().contains(&"file-a".to_owned()));
}

/// A Terraform module that always outputs the first input it was applied with. `ignore_changes`
/// discards later values.
const PIN: &str = r#"
variable "value" {}
resource "terraform_data" "pin" {
  input = var.value
  lifecycle { ignore_changes = [input] }
}
output "value" { value = terraform_data.pin.input }
"#;

const REGIONS: &str = r#"
provider "rehearsal" {
  alias    = "region"
  for_each = { north = "@ENDPOINT@", south = "@SOUTH@" }
  endpoint = each.value
}
module "region" {
  source = "./pin"
  value  = "north"
}
module "unchanged" {
  source = "./pin"
  value  = 0
}
data "rehearsal_thing" "outside" {
  provider = rehearsal.region["north"]
  name     = "outside"
}
# Keeps both provider configurations in the stack. Otherwise, the edit would force a full plan.
data "rehearsal_thing" "each" {
  for_each = toset(["north", "south"])
  provider = rehearsal.region[each.key]
  name     = terraform_data.name.input
}
resource "terraform_data" "name" { input = "outside" }
resource "terraform_data" "item" { count = data.rehearsal_thing.outside.value }
"#;

#[test]
fn data_sources_are_read_again_after_an_attempt_without_stored_objects() {
    let (project, south) = (served("verify"), Project::new(""));
    project.cloud.insert("outside", 2);
    south.cloud.insert("outside", 0);
    project.write("pin/main.tf", PIN);
    project.write("main.tf", REGIONS);
    project.edit("@SOUTH@", south.cloud.endpoint());
    create(&project);

    // Change the input of `module.region` to `south`. The module ignores changes, so its output
    // stays `north` and the plan must be empty.
    //
    // The planner's first attempt lacks the stored output, so it wrongly reads the data source
    // through the `south` provider. The second attempt must read the data source again. Reusing the
    // first result would plan to destroy both existing objects.
    project.edit(r#"= "north""#, r#"= "south""#);
    project.edit(r#"region["north"]"#, "region[module.region.value]");
    project.assert_no_changes();
    assert_eq!(last_omitted(&project), 1);
}

#[test]
fn verified_apply_stages_the_changed_files_of_a_pinned_stack() {
    let project = served("verify");
    let item = r#"resource "terraform_data" "item" { input = "cert.pem" }"#;
    project.write("only/main.tf", item);
    project.write("main.tf", r#"module "only" { source = "./only" }"#);
    project.write("cert.pem", "old");
    create(&project);
    project.write("cert.pem", "new");
    project.ok(&["apply", "--yes"]);
    assert_eq!(last_omitted(&project), 1);
}

#[test]
fn plan_that_omits_every_instance_is_not_reported_as_empty() {
    let project = served("verify");
    project.write("only/main.tf", r#"resource "terraform_data" "item" {}"#);
    project.write("main.tf", r#"module "only" { source = "./only" }"#);
    create(&project);
    project.assert_no_changes();
    assert_eq!(last_omitted(&project), 1);
}

#[test]
fn skipped_module_does_not_hide_a_change_of_region() {
    let main = r#"
provider "rehearsal" {
  alias    = "moved"
  endpoint = "@ENDPOINT@"
  region   = "west"
}
resource "rehearsal_thing" "a" {
  provider = rehearsal.moved
  name     = "a"
}
module "only" { source = "./part" }"#;
    let project = verified_with(main, r#"resource "terraform_data" "item" { count = 4 }"#);
    project.cloud.remove("a");
    project.ok(&["stack", "check", ROOT]);
    project.write("main.tf", &main.replace("west", "east"));
    let warning = project.ok(&["plan"]).err;
    assert!(warning.contains("not found since `region`"), "{warning}");
}

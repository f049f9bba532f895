//! Blocks that a plan leaves out, because they are deferred or not targeted.

use anneal_tf_plan::{DeferralReason, PlannedChanges, State};

use crate::harness::{Setup, actions, assert_contains};

fn deferring(files: &[(&str, &str)]) -> Setup {
    let mut setup = Setup::load(files, &[]);
    setup.options.allow_deferral = true;
    setup
}

fn deferred(plan: &PlannedChanges) -> Vec<String> {
    let blocks = plan.deferred.iter();
    (blocks.map(|(block, reason)| format!("{block}: {reason}"))).collect()
}

fn covers(plan: &PlannedChanges, address: &str) -> bool {
    plan.covers_instance(&address.parse().unwrap())
}

#[test]
fn unknown_instances_defer_the_block_and_its_dependents() {
    let main = r#"
        resource "fake_server" "a" {}
        resource "fake_server" "b" { count = length(fake_server.a.id) > 0 ? 1 : 0 }
        locals { names = fake_server.b[*].name }
        resource "fake_server" "c" { name = local.names[0] }
        module "m" {
          source   = "./m"
          for_each = toset([fake_server.a.id])
        }
        output "a" { value = fake_server.a.id }
        output "c" { value = fake_server.c.id }
        check "c" {
          assert {
            condition     = fake_server.c.id != ""
            error_message = "No id."
          }
        }
    "#;
    let module = r#"resource "fake_server" "d" {}"#;
    let setup = deferring(&[("main.tf", main), ("m/main.tf", module)]);
    let plan = setup.plan(&State::default());
    assert_eq!(actions(&plan), ["fake_server.a create"]);
    assert_eq!(
        deferred(&plan),
        [
            "fake_server.b: `count` is not known yet",
            "fake_server.c: depends on fake_server.b, which is deferred to a later plan",
            "module.m.fake_server.d: the instances of module.m are not known yet",
        ]
    );
    assert_eq!(Vec::from_iter(plan.outputs.keys().map(|it| &**it)), ["a"]);
    assert!(plan.checks.is_empty());
    assert_eq!(setup.apply().resources.len(), 4);
}

#[test]
fn a_value_that_no_apply_makes_known_is_an_error() {
    let main = r#"resource "fake_server" "a" { count = length(timestamp()) }"#;
    let errors = deferring(&[("main.tf", main)]).errors();
    assert_contains(&errors, &["`count` is not known until apply"]);
}

const UNKNOWN_REGION: &str = r#"
    resource "terraform_data" "region" { input = "west" }
    provider "fake" { region = terraform_data.region.output }
    resource "fake_server" "kept" {}
"#;

/// Returns a change of the region that also removes an object, and the state before that change.
fn moving() -> (Setup, State) {
    let before = format!(r#"{UNKNOWN_REGION} resource "fake_server" "removed" {{}}"#);
    let after = UNKNOWN_REGION.replace("west", "east");
    (
        deferring(&[("main.tf", &after)]),
        deferring(&[("main.tf", &before)]).apply(),
    )
}

#[test]
fn a_provider_with_unknown_settings_plans_its_objects() {
    let (setup, state) = moving();
    let plan = setup.plan(&state);
    assert_eq!(deferred(&plan), [""; 0]);
    assert_contains(
        &actions(&plan).join(","),
        &["fake_server.removed delete", "terraform_data.region update"],
    );
}

#[test]
fn a_provider_that_misses_an_object_without_its_settings_is_deferred() {
    let (mut setup, state) = moving();
    setup.fake.drift.insert("fake_server.kept", None);
    let plan = setup.plan(&state);
    assert_eq!(actions(&plan), ["terraform_data.region update"]);
    assert_eq!(plan.deferred.len(), 2);
    assert!(!covers(&plan, "fake_server.removed"));
    assert_eq!(plan.prior_state.resources.len(), 3);
}

#[test]
fn a_failed_call_defers_a_provider_with_unknown_settings_but_an_invalid_block_does_not() {
    let read = format!(
        r#"{UNKNOWN_REGION} data "local_file" "a" {{
        provider = fake
        filename = "absent"
    }}"#
    );
    let plan = deferring(&[("main.tf", &read)]).plan(&State::default());
    assert_eq!(actions(&plan), ["terraform_data.region create"]);
    assert_contains(&deferred(&plan)[0], &["is not known yet"]);
    let invalid = format!(
        r#"{UNKNOWN_REGION} resource "fake_server" "a" {{ zone = terraform_data.zone.input }}
        resource "terraform_data" "zone" {{ input = "bad" }}"#
    );
    assert_contains(
        &deferring(&[("main.tf", &invalid)]).errors(),
        &["unsuitable zone"],
    );
}

#[test]
fn a_deferred_object_is_not_moved_and_keeps_its_dependencies() {
    let before = r#"
        resource "fake_server" "base" {}
        resource "fake_server" "old" { name = fake_server.base.id }
        resource "fake_server" "unrelated" {}
    "#;
    let after = r#"
        resource "fake_server" "a" {}
        resource "fake_server" "new" { count = length(fake_server.a.id) }
        moved {
          from = fake_server.old
          to   = fake_server.new[0]
        }
    "#;
    let plan = deferring(&[("main.tf", after)]).plan(&Setup::new(before).apply());
    assert_eq!(
        actions(&plan),
        ["fake_server.a create", "fake_server.unrelated delete"]
    );
    assert!(!covers(&plan, "fake_server.old") && !covers(&plan, "fake_server.base"));
    assert!(covers(&plan, "fake_server.unrelated"));
}

const CHAIN: &str = r#"
    resource "fake_server" "a" {}
    resource "fake_server" "b" {
      count = 2
      name  = fake_server.a.id
    }
    resource "fake_server" "c" { name = fake_server.b[0].id }
"#;

#[test]
fn deferring_a_planned_block_removes_its_changes_and_those_of_dependents() {
    let mut plan = Setup::new(CHAIN).plan(&State::default());
    let block = plan.resources[1].address.config_resource();
    plan.defer(block.clone(), DeferralReason::UnknownValue);
    assert_eq!(actions(&plan), ["fake_server.a create"]);
    assert!(!plan.covers(&block) && !covers(&plan, "fake_server.c"));
}

#[test]
fn a_targeted_plan_covers_the_targets_and_their_dependencies() {
    let mut setup = Setup::new(CHAIN);
    setup.options.targets = vec!["fake_server.b[1]".parse().unwrap()];
    let plan = setup.plan(&State::default());
    let covered = ["a", "b[0]", "b[1]", "c"].map(|it| covers(&plan, &format!("fake_server.{it}")));
    assert_eq!(covered, [true, false, true, false]);
}

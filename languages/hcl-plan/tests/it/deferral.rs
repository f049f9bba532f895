//! Blocks that a plan leaves out, because they are deferred or not targeted.

use anneal_hcl_plan::{DeferralReason, Plan, State};

use crate::harness::{Setup, actions, assert_contains};

fn deferring(files: &[(&str, &str)]) -> Setup {
    let mut setup = Setup::load(files, &[]);
    setup.options.allow_deferral = true;
    setup
}

fn deferred(plan: &Plan) -> Vec<String> {
    let blocks = plan.deferred.iter();
    (blocks.map(|(block, reason)| format!("{block}: {reason}"))).collect()
}

fn covers(plan: &Plan, address: &str) -> bool {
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

#[test]
fn an_unknown_provider_is_not_configured_and_its_objects_are_kept() {
    let base = r#"
        resource "terraform_data" "region" { input = "west" }
        provider "fake" { region = terraform_data.region.output }
        resource "fake_server" "kept" {}
    "#;
    let before = format!(r#"{base} resource "fake_server" "removed" {{}}"#);
    let state = deferring(&[("main.tf", &before)]).apply();
    let setup = deferring(&[("main.tf", &base.replace("west", "east"))]);
    let plan = setup.plan(&state);
    assert_eq!(actions(&plan), ["terraform_data.region update"]);
    assert_eq!(plan.deferred.len(), 2);
    assert!(!covers(&plan, "fake_server.removed"));
    assert_eq!(plan.prior_state.resources.len(), 3);
    assert_eq!(setup.fake.log.take(), [""; 0]);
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

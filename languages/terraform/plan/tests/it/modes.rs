//! Tests `-exclude` and `-refresh-only`.

use anneal_tf_plan::{PlannedChanges, State};

use crate::harness::{Setup, actions, assert_contains, messages, render};

const MAIN: &str = r#"
    resource "fake_server" "base" { count = 2 }
    resource "fake_server" "user" { zone = fake_server.base[1].id }
    resource "fake_server" "last" { depends_on = [fake_server.user] }
    resource "fake_server" "other" { name = "one" }
    module "app" {
      source = "./app"
      count  = 2
    }
    output "bases" { value = fake_server.base[*].name }
    output "other" { value = fake_server.other.name }
    output "user" { value = fake_server.user.name }
"#;

fn setup(main: &str) -> Setup {
    let app = r#"resource "fake_server" "inner" {}"#;
    Setup::load(&[("main.tf", main), ("app/main.tf", app)], &[])
}

fn excluding(main: &str, address: &str) -> Setup {
    let mut setup = setup(main);
    setup.options.excludes = vec![address.parse().unwrap()];
    setup
}

fn addresses(plan: &PlannedChanges) -> String {
    let addresses = Vec::from_iter(plan.resources.iter().map(|it| it.address.to_string()));
    addresses.join(" ").replace("fake_server.", "")
}

fn outputs(plan: &PlannedChanges) -> String {
    let outputs = plan.outputs.iter();
    Vec::from_iter(outputs.map(|(name, change)| format!("{name}={}", render(&change.after))))
        .join(" ")
}

#[test]
fn exclude_leaves_out_dependents_and_a_destroy_leaves_out_dependencies() {
    let state = setup(MAIN).apply();
    let inner = "module.app[0].inner module.app[1].inner";
    for (address, planned, destroyed) in [
        ("fake_server.user", "base[0] base[1] other", "last other"),
        ("fake_server.base", "other", "last other user"),
        (
            "fake_server.base[0]",
            "base[1] other",
            "base[1] last other user",
        ),
        ("fake_server.last", "base[0] base[1] other user", "other"),
    ] {
        let mut setup = excluding(MAIN, address);
        assert_eq!(addresses(&setup.plan(&state)), format!("{planned} {inner}"));
        let log = setup.fake.log.take().join("\n");
        assert!(!log.contains(address), "{log}");
        setup.options.destroy = true;
        let plan = setup.plan(&state);
        assert_eq!(addresses(&plan), format!("{destroyed} {inner}"));
        assert_eq!(outputs(&plan), "");
    }
    let root = "base[0] base[1] last other user";
    assert_eq!(addresses(&excluding(MAIN, "module.app").plan(&state)), root);
    let plan = excluding(MAIN, "module.app[0]").plan(&state);
    assert_eq!(addresses(&plan), format!("{root} module.app[1].inner"));
}

#[test]
fn destroy_spares_a_dependency_only_in_the_excluded_module_instance() {
    let app = r#"
        resource "fake_server" "base" {}
        resource "fake_server" "user" { zone = fake_server.base.id }
    "#;
    let main = "module \"app\" {\n source = \"./app\"\n count = 2\n}\n";
    let mut setup = Setup::load(&[("main.tf", main), ("app/main.tf", app)], &[]);
    let state = setup.apply();
    setup.options.excludes = vec!["module.app[0].fake_server.user".parse().unwrap()];
    setup.options.destroy = true;
    let destroyed = addresses(&setup.plan(&state));
    assert_eq!(destroyed, "module.app[1].base module.app[1].user");
}

#[test]
fn exclude_plans_only_the_outputs_whose_objects_are_planned_or_exist() {
    let setup = excluding(MAIN, "fake_server.base[0]");
    assert_eq!(outputs(&setup.plan(&State::default())), r#"other="one""#);
    let plan = setup.plan(&self::setup(MAIN).apply());
    assert_eq!(outputs(&plan), r#"bases=[null,null] other="one""#);
}

#[test]
fn exclude_spares_orphans_and_postpones_the_moves_of_dependents() {
    let state = setup(MAIN).apply();
    let plan = excluding("", "module.app").plan(&state);
    assert_eq!(addresses(&plan), "base[0] base[1] last other user");
    let moved = MAIN.replace(r#""last""#, r#""final""#)
        + "moved {\n from = fake_server.last\n to = fake_server.final\n}\n";
    let plan = excluding(&moved, "fake_server.user").plan(&state);
    assert!(!plan.has_changes());
    assert!(!plan.covers_instance(&"fake_server.last".parse().unwrap()));
    for (address, destroy) in [("fake_server.last", true), ("fake_server.final", false)] {
        let mut setup = excluding(&moved, address);
        setup.options.destroy = destroy;
        let errors = setup.try_plan(&state).unwrap_err();
        assert_contains(&errors, &["-exclude leaves out the move"]);
    }
    let setup = excluding(MAIN, "fake_server.typo");
    let warnings = messages(&anneal_tf_plan::plan(setup.context(), &setup.options, &state).1);
    assert_contains(&warnings, &["limited by -exclude", "matches no resource"]);
}

#[test]
fn refresh_only_reads_every_object_and_plans_none() {
    let state = setup(&format!("{MAIN}output \"kept\" {{ value = [\"old\"] }}")).apply();
    let changed = r#"
        resource "fake_server" "base" { count = 3 }
        resource "fake_server" "new" {}
        resource "fake_server" "other" {
          name = "two"
          lifecycle {
            postcondition {
              condition     = self.name == "two"
              error_message = "The name is wrong."
            }
          }
        }
        import {
          to = fake_server.new
          id = "new"
        }
        output "bases" { value = fake_server.base[*].name }
        output "new" { value = fake_server.new.name }
        output "other" { value = fake_server.other.name }
        output "kept" { value = ["old", fake_server.new.name] }
    "#;
    let mut setup = setup(changed);
    setup.options.refresh_only = true;
    setup.fake.drift.insert("fake_server.base[1]", None);
    setup
        .fake
        .drift
        .insert("fake_server.other", Some("drifted"));
    setup.fake.drift.insert("fake_server.user", Some("orphan"));
    let (plan, diagnostics) = anneal_tf_plan::plan(setup.context(), &setup.options, &state);
    assert_contains(&messages(&diagnostics), &["postcondition failed"]);
    let plan = plan.unwrap();
    assert!(actions(&plan).is_empty() && plan.has_changes());
    let drift = plan.drift.iter();
    let drift = drift.map(|change| format!("{} {:?}", change.address.resource.name, change.action));
    assert_eq!(
        Vec::from_iter(drift),
        ["base Delete", "other Update", "user Update"]
    );
    assert_eq!(
        outputs(&plan),
        r#"bases=[null] kept=["old"] new=? other="drifted" user=null"#
    );
    let log = setup.fake.log.take().join("\n");
    assert!(!log.contains("plan "), "{log}");
}

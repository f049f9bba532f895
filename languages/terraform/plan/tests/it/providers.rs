//! Provider configurations, and the requests that providers receive.

use anneal_tf_plan::{Action, ActionReason, State, plan, validate};

use crate::harness::{Setup, actions, assert_contains, messages, render};

const SERVER: &str = r#"resource "fake_server" "a" { name = "declared" }"#;

#[test]
fn independent_resources_share_a_batch() {
    let setup = Setup::new(
        r#"
        resource "fake_server" "a" { count = 2 }
        resource "fake_server" "b" { name = fake_server.a[0].id }
        resource "fake_server" "c" {}
        "#,
    );
    setup.plan(&State::default());
    assert_eq!(
        *setup.fake.log.borrow(),
        [
            "configure default {region=null}",
            "plan fake_server.a[0] fake_server.a[1] fake_server.c",
            "plan fake_server.b",
        ]
    );
}

#[test]
fn modules_inherit_and_receive_provider_instances() {
    let main = r#"
        provider "fake" { region = terraform_data.region.input }
        provider "fake" {
          alias    = "each"
          for_each = { a = 1, b = 2 }
          region   = each.value
        }
        provider "fake" { alias = "unused" }
        resource "terraform_data" "region" { input = "x" }
        resource "fake_server" "own" { provider = fake.each["b"] }
        module "inherits" { source = "./m" }
        module "receives" {
          source    = "./m"
          for_each  = toset(["a"])
          providers = { fake = fake.each[each.key] }
        }
    "#;
    let setup = Setup::load(&[("main.tf", main), ("m/main.tf", SERVER)], &[]);
    let plan = setup.plan(&State::default());
    let keys = plan.resources.iter().map(|it| it.provider.key.to_string());
    assert_eq!(Vec::from_iter(keys), [r#"["b"]"#, "", "", r#"["a"]"#]);
    let mut log = setup.fake.log.take();
    log.retain(|entry| entry.starts_with("configure"));
    assert_eq!(
        log,
        [
            r#"configure each["a"] {region="1"}"#,
            r#"configure each["b"] {region="2"}"#,
            r#"configure default {region="x"}"#,
        ]
    );
    let dependencies = &plan.dependencies[&plan.resources[2].address.config_resource()];
    let dependencies = Vec::from_iter(dependencies.iter().map(ToString::to_string));
    assert_eq!(dependencies, ["terraform_data.region"]);
}

#[test]
fn a_deletion_needs_its_provider_configuration() {
    let before = r#"
        provider "fake" { alias = "old" }
        resource "fake_server" "a" { provider = fake.old }
    "#;
    let state = Setup::new(before).apply();
    let kept = Setup::new(r#"provider "fake" { alias = "old" }"#);
    assert_eq!(actions(&kept.plan(&state)), ["fake_server.a delete"]);
    let errors = Setup::new("locals {}").try_plan(&state).unwrap_err();
    assert_contains(&errors, &[".old` is no longer configured", "fake_server.a"]);
}

#[test]
fn the_refresh_reports_drift_unless_skipped() {
    let mut setup = Setup::new(&format!("{SERVER}\nresource \"fake_server\" \"b\" {{}}"));
    let state = setup.apply();
    setup.fake.drift = [("fake_server.a", Some("actual")), ("fake_server.b", None)].into();
    let plan = setup.plan(&state);
    assert_eq!(
        actions(&plan),
        ["fake_server.a update", "fake_server.b create"]
    );
    let drift = plan.drift.iter().map(|change| change.action.names()[0]);
    assert_eq!(Vec::from_iter(drift), ["update", "delete"]);
    assert_eq!(
        render(plan.resources[0].before.get("name").unwrap()),
        r#""actual""#
    );
    setup.options.skip_refresh = true;
    assert!(!setup.plan(&state).has_changes());
}

#[test]
fn only_changed_attributes_force_a_replacement() {
    let state = Setup::new(SERVER).apply();
    let plan = Setup::new(r#"resource "fake_server" "a" { zone = "z" }"#).plan(&state);
    assert_eq!(actions(&plan), ["fake_server.a delete,create"]);
    assert_eq!(plan.resources[0].replace_paths[0].to_string(), ".zone");
    assert!(plan.resources[0].after.get("id").unwrap().is_unknown());
}

#[test]
fn a_tainted_object_is_replaced() {
    let setup = Setup::new(SERVER);
    let mut state = setup.apply();
    (state.resources.values_mut()).for_each(|object| object.tainted = true);
    let plan = setup.plan(&state);
    assert_eq!(actions(&plan), ["fake_server.a delete,create"]);
    assert_eq!(
        plan.resources[0].reason,
        Some(ActionReason::ReplaceBecauseTainted)
    );
}

#[test]
fn an_import_block_for_a_tainted_object_warns() {
    let mut state = Setup::new(SERVER).apply();
    let setup = Setup::new(&format!(
        "{SERVER}\nimport {{\nto = fake_server.a\nid = 7\n}}"
    ));
    let warnings = |state: &State| messages(&plan(setup.context(), &setup.options, state).1);
    assert_eq!(warnings(&state), "");
    (state.resources.values_mut()).for_each(|object| object.tainted = true);
    assert_contains(&warnings(&state), &["has no effect", "untaint"]);
}

#[test]
fn an_import_block_keeps_the_object_of_a_lost_create() {
    let mut state = Setup::new(SERVER).apply();
    let (address, object) = state.resources.iter_mut().next().unwrap();
    object.tainted = true;
    let address = address.clone();
    let id = object.value.get("id").unwrap().as_str().unwrap().to_owned();
    let with_block = |id: &str| {
        let block = format!("import {{\nto = fake_server.a\nid = {id:?}\n}}");
        let mut setup = Setup::new(&format!("{SERVER}\n{block}"));
        setup.options.lost_creates.insert(address.clone());
        setup
    };
    let mut setup = with_block(&id);
    let plan = setup.plan(&state);
    assert_eq!(plan.resources[0].action, Action::NoOp);
    assert!(plan.has_changes());

    setup.options.replace.push(address.clone());
    assert_eq!(
        actions(&setup.plan(&state)),
        ["fake_server.a delete,create"]
    );

    let error = with_block("mistyped").try_plan(&state).err().unwrap();
    assert_contains(&error, &["names another object"]);
}

#[test]
fn importing_a_missing_object_fails() {
    let mut setup = Setup::new(&format!(
        "{SERVER}\nimport {{\nto = fake_server.a\nid = 7\n}}"
    ));
    assert_eq!(
        actions(&setup.plan(&State::default())),
        ["fake_server.a update"]
    );
    setup.fake.drift = [("fake_server.a", None)].into();
    assert_contains(&setup.errors(), &[r#"cannot import "7""#]);
}

#[test]
fn provider_errors_name_the_argument_and_the_instance() {
    let main = "module \"m\" {\nsource = \"./m\"\ncount = 1\n}";
    let module =
        "resource \"fake_server\" \"a\" {\ncount = 2\nzone = [\"x\", \"bad\"][count.index]\n}";
    let errors = Setup::load(&[("main.tf", main), ("m/main.tf", module)], &[]).errors();
    assert_contains(&errors, &["m/main.tf:3:8", "module.m[0].fake_server.a[1]"]);
}

#[test]
fn a_warning_appears_once_for_all_instances() {
    let setup = Setup::new("resource \"fake_server\" \"a\" {\ncount = 3\nzone = \"old\"\n}");
    let (plan, diagnostics) = plan(setup.context(), &setup.options, &State::default());
    assert!(plan.is_some());
    assert_eq!(diagnostics.len(), 1, "{}", messages(&diagnostics));
}

#[test]
fn validate_needs_no_variables_and_configures_no_provider() {
    let setup = Setup::new(
        r#"
        variable "n" {}
        resource "fake_server" "a" { count = var.n }
        resource "fake_sever" "b" {}
        resource "missing_a" "c" {}
        resource "missing_a" "d" {}
        "#,
    );
    let diagnostics = validate(setup.context());
    let text = messages(&diagnostics);
    assert_contains(&text, &["Did you mean `fake_server`?", "not installed"]);
    assert_eq!(diagnostics.len(), 2, "{text}");
    assert!(setup.fake.log.borrow().is_empty());
}

#[test]
fn ephemeral_values_reach_only_write_only_arguments() {
    let config = |argument: &str| {
        Setup::new(&format!(
            "ephemeral \"fake_file\" \"e\" {{ filename = \"f\" }}\n\
             resource \"fake_server\" \"a\" {{ {argument} = ephemeral.fake_file.e.content }}"
        ))
    };
    let plan = config("token").plan(&State::default());
    assert_eq!(
        actions(&plan),
        ["ephemeral.fake_file.e open", "fake_server.a create"]
    );
    assert!(!format!("{plan:?}").contains("\"text\""));
    assert_contains(
        &config("name").errors(),
        &["cannot take an ephemeral value"],
    );
}

#[test]
fn provider_functions_and_metadata_use_the_local_name() {
    let setup = Setup::new(
        r#"
        terraform {
          required_providers {
            fake = { source = "hashicorp/fake" }
          }
          provider_meta "fake" { agent = "test" }
        }
        resource "fake_server" "a" {
          name = provider::fake::twice(sensitive(1))
          zone = try(provider::fake::twice(null), "failed")
        }
        "#,
    );
    let after = &setup.plan(&State::default()).resources[0].after;
    assert_contains(&render(after), &[r#"name=!"11""#, r#"zone="failed""#]);
    assert_eq!(
        setup.fake.log.borrow()[1],
        r#"plan fake_server.a{agent="test"}"#
    );
    let undeclared = Setup::new(r#"output "o" { value = try(provider::fake::twice(1), 1) }"#);
    assert_contains(
        &undeclared.errors(),
        &["not listed in `required_providers`"],
    );
}

#[test]
fn a_conversion_error_hides_sensitive_keys() {
    let setup = Setup::new(
        r#"
        locals { key = "hunter${2}" }
        resource "null_resource" "a" { triggers = sensitive({ (local.key) = [] }) }
        "#,
    );
    let errors = setup.errors();
    assert_contains(&errors, &["invalid value for `triggers`"]);
    assert!(!errors.contains("hunter2"), "{errors}");
}

#[test]
fn a_target_that_matches_nothing_is_reported() {
    let mut setup = Setup::new(SERVER);
    setup.options.targets = ["fake_server.a", "fake_server.typo"]
        .map(|it| it.parse().unwrap())
        .into();
    let text = messages(&plan(setup.context(), &setup.options, &State::default()).1);
    assert_contains(&text, &["-target=fake_server.typo matches no resource"]);
    assert!(!text.contains("-target=fake_server.a "), "{text}");
}

#[test]
fn provider_errors_do_not_quote_secrets() {
    let setup = Setup::new(
        r#"
        resource "fake_server" "a" {
          name     = sensitive("hunter\n${1}")
          password = "hunter${2}"
          zone     = "bad"
        }
        "#,
    );
    let masked = [r#"name="******""#, r#"password="******""#];
    assert_contains(&setup.errors(), &masked);
}

#[test]
fn an_alias_that_the_root_module_only_declares_cannot_be_planned() {
    let setup = Setup::new(
        r#"
        terraform {
          required_providers {
            fake = { configuration_aliases = [fake.other] }
          }
        }
        resource "fake_server" "a" { provider = fake.other }
        "#,
    );
    assert!(validate(setup.context()).is_empty());
    assert_contains(&setup.errors(), &[".other` is not configured"]);
}

#[test]
fn validate_knows_marks_and_computed_attributes() {
    let setup = Setup::new(
        r#"
        variable "id" { sensitive = true }
        ephemeral "fake_file" "e" { filename = "f" }
        resource "fake_server" "a" {
          name = ephemeral.fake_file.e.content
          lifecycle { ignore_changes = [id] }
        }
        import {
          to = fake_server.a
          id = var.id
        }
        "#,
    );
    let expected = [
        "an ephemeral value",
        "invalid import id",
        "listing `id` in `ignore_changes` has no effect",
    ];
    assert_contains(&messages(&validate(setup.context())), &expected);
}

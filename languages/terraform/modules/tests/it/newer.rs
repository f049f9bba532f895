//! Tests the constructs of recent Terraform and OpenTofu releases, and the errors for those that
//! Anneal refuses.

use anneal_tf_modules::address::ProviderAddress;

use crate::{errors, flag, load};

#[test]
fn unsupported_construct_is_named_with_its_release() {
    let lifecycle = "resource \"a\" \"b\" {\n lifecycle {\n action_trigger {}\n }\n}";
    let symbols = "symbols \"a\" { source = \"./a\" }\nvariable \"b\" { type = symbols::a::b() }";
    for (source, construct, release) in [
        ("action \"a\" \"b\" {}", "`action` block", "Terraform 1.14"),
        ("list \"a\" \"b\" {}", "`list` block", "Terraform 1.14"),
        (lifecycle, "`action_trigger` block", "Terraform 1.14"),
        (
            "terraform {\n state_store \"a\" {}\n}",
            "`state_store`",
            "Terraform 1.13",
        ),
        (symbols, "`symbols` block", "OpenTofu 1.13"),
    ] {
        let text = errors(&[("main.tf", source)], &[]);
        assert!(text.contains(construct) && text.contains(release), "{text}");
        assert_eq!(text.matches("error:").count(), 1, "{text}");
    }
    let text = errors(&[("main.tf.json", r#"{"action": {"a": {"b": {}}}}"#)], &[]);
    assert!(text.contains("`action` block"), "{text}");
    let text = errors(
        &[("main.tf", "language { experiments = [symbol_libraries] }")],
        &[],
    );
    assert!(text.contains("experiment `symbol_libraries`"), "{text}");
}

#[test]
fn same_names_are_valid_in_other_places() {
    let main = r#"
        resource "a" "b" {
          action { type = "allow" }
          store = provider::a::convert(1)
        }
        module "m" {
          source                     = "./m"
          ignore_nested_deprecations = []
        }"#;
    let child = r#"variable "ignore_nested_deprecations" { type = list(string) }"#;
    load(&[("main.tf", main), ("m/main.tf", child)], &[]);
}

const REQUIRING: &str = r#"
    variable "team" {}
    variable "release" { default = null }
    locals { source = "example.com/${var.team}/dns" }
    terraform {
      required_providers {
        dns = { source = local.source, version = var.release }
      }
    }"#;

#[test]
fn each_call_of_a_module_computes_its_own_requirements() {
    let main = r#"
        variable "team" { const = true }
        module "a" {
          source  = "./m"
          team    = var.team
          release = "~> 2.0"
        }
        module "b" {
          source = "./m"
          team   = "blue"
        }"#;
    let files = [("main.tf", main), ("m/main.tf", REQUIRING)];
    let requirements = load(&files, &[flag("team", "Red_Team")])
        .config
        .provider_requirements();
    let describe = |(address, version): (&ProviderAddress, _)| format!("{address} {version}");
    assert_eq!(
        Vec::from_iter(requirements.iter().map(describe)),
        ["example.com/blue/dns ", "example.com/red_team/dns ~> 2.0"]
    );
}

#[test]
fn invalid_computed_requirement_is_explained() {
    let team = || flag("team", "red");
    let secret = REQUIRING.replace("\"team\" {}", "\"team\" { sensitive = true }");
    let from_resource = REQUIRING.replace("var.release", "terraform_data.a.id");
    for (source, inputs, message) in [
        (REQUIRING, vec![], "Variable `team` has no value"),
        (
            REQUIRING,
            vec![flag("team", "_red")],
            "invalid provider source",
        ),
        (
            REQUIRING,
            vec![team(), flag("release", "new")],
            "invalid version constraint",
        ),
        (&secret, vec![team()], "cannot be sensitive"),
        (
            &from_resource,
            vec![team()],
            "cannot depend on `terraform_data.a.id`",
        ),
    ] {
        let text = errors(&[("main.tf", source)], &inputs);
        assert!(text.contains(message), "{text}");
    }
}

#[test]
fn module_may_require_either_implemented_release() {
    let requiring = |constraint| format!("terraform {{ required_version = \"{constraint}\" }}");
    for constraint in ["~> 1.12.0", ">= 1.13"] {
        load(&[("main.tofu", &requiring(constraint))], &[]);
    }
    let text = errors(&[("main.tofu", &requiring(">= 1.14"))], &[]);
    assert!(text.contains("excludes OpenTofu 1.12.6 to 1.13"), "{text}");
}

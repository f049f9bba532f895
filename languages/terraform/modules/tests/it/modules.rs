use std::sync::Arc;

use anneal_tf_modules::{Config, IgnoreChanges, Repetition};
use anneal_tf_value::json::encode;

use crate::{errors, flag, load, render, try_load};

fn directories(config: &Config) -> Vec<String> {
    let modules = config.modules().skip(1);
    modules
        .map(|it| format!("{} {}", it.path, it.directory))
        .collect()
}

#[test]
fn overrides_merge_by_argument_and_replace_nested_blocks() {
    let main = r#"
        variable "a" {
          default     = 1
          description = "kept"
        }
        locals { a = 1 }
        resource "a_b" "c" {
          kept     = 1
          replaced = 1
          rule { old = 1 }
          dynamic "rule" {}
          lifecycle {
            prevent_destroy       = true
            create_before_destroy = true
          }
        }"#;
    let first = r#"
        variable "a" { type = string }
        locals { a = 2 }
        resource "a_b" "c" {
          count    = 2
          replaced = 2
          rule { new = 5 }
          lifecycle { create_before_destroy = false }
        }"#;
    let second = r#"{"resource": {"a_b": {"c": {
        "replaced": 3, "lifecycle": {"ignore_changes": "all"}}}}}"#;
    let files = [
        ("z.tf", main),
        ("a_override.tf", first),
        ("override.tofu.json", second),
    ];
    let loaded = load(&files, &[]);
    let module = &loaded.config.root().module;
    let variable = &module.variables["a"];
    assert_eq!(encode(variable.default.as_ref().unwrap()).unwrap(), "\"1\"");
    assert_eq!(variable.description.as_deref(), Some("kept"));
    assert_eq!(module.locals["a"].expr.span().text(), "2");
    let resource = module.resources.values().next().unwrap();
    let names: Vec<_> = resource.body.names().map(|it| it.as_str()).collect();
    assert_eq!(names, ["kept", "rule", "replaced"]);
    let expressions = resource.body.expressions();
    let values: Vec<_> = expressions.iter().map(|it| it.span().text()).collect();
    assert_eq!(values, ["1", "3", "5"]);
    assert!(matches!(resource.repetition, Repetition::Count(_)));
    assert_eq!(resource.lifecycle.constant_prevent_destroy(), Some(true));
    assert!(!resource.lifecycle.create_before_destroy);
    assert!(matches!(
        resource.lifecycle.ignore_changes,
        IgnoreChanges::All
    ));
}

#[test]
fn calls_of_a_directory_share_its_module() {
    let root = "module \"a\" { source = \"./m/\" }\nmodule \"b\" { source = \"./n/../m\" }";
    let child = "module \"c\" { source = \"../../n\" }";
    let files = [
        ("main.tf", root),
        ("m/main.tf", child),
        ("../n/main.tf", ""),
    ];
    let config = load(&files, &[]).config;
    let expected = [
        "module.a m",
        "module.a.module.c ../n",
        "module.b m",
        "module.b.module.c ../n",
    ];
    assert_eq!(directories(&config), expected);
    let modules: Vec<_> = config.modules().map(|it| &it.module).collect();
    assert!(Arc::ptr_eq(modules[1], modules[3]));
}

#[test]
fn source_depends_on_the_arguments_of_each_call() {
    let root = r#"
        variable "name" {}
        module "a" {
          source = "./m"
          name   = var.name
          other  = a_b.c.id
        }
        module "b" {
          source = "./m"
          name   = null
        }"#;
    let child = r#"
        variable "name" {
          default  = "y"
          nullable = false
        }
        variable "other" { default = 1 }
        module "c" { source = "../${var.name}" }"#;
    let files = [
        ("main.tf", root),
        ("m/main.tf", child),
        ("x/main.tf", ""),
        ("y/main.tf", ""),
    ];
    let config = load(&files, &[flag("name", "x")]).config;
    let expected = [
        "module.a m",
        "module.a.module.c x",
        "module.b m",
        "module.b.module.c y",
    ];
    assert_eq!(directories(&config), expected);
    assert!(errors(&files, &[]).contains("Variable `name` has no value"));
}

#[test]
fn long_chain_of_locals_does_not_overflow_the_stack() {
    let chain: String = (0..10_000)
        .map(|n| format!("l{n} = local.l{}\n", n + 1))
        .collect();
    let root =
        format!("locals {{\n{chain}l10000 = \"./m\"\n}}\nmodule \"a\" {{ source = local.l0 }}");
    let config = load(&[("main.tf", &root), ("m/main.tf", "")], &[]).config;
    assert_eq!(directories(&config), ["module.a m"]);
}

#[test]
fn recursive_and_exponential_trees_are_rejected() {
    let calls = |source: &str| {
        format!("module \"a\" {{ source = {source:?} }}\nmodule \"b\" {{ source = {source:?} }}")
    };
    assert!(errors(&[("main.tf", &calls("./"))], &[]).contains("levels deep"));
    let paths: Vec<_> = (0..=30)
        .map(|depth| "m/".repeat(depth) + "main.tf")
        .collect();
    let text = calls("./m");
    let mut files: Vec<_> = paths
        .iter()
        .map(|path| (path.as_str(), text.as_str()))
        .collect();
    files[30].1 = "";
    assert!(errors(&files, &[]).contains("more than 20000 module calls"));
}

#[test]
fn downloaded_module_cannot_call_a_directory_outside_its_package() {
    let files = [
        ("main.tf", "module \"a\" { source = \"package\" }"),
        (
            "package/main.tf",
            "module \"b\" { source = \"../package2\" }",
        ),
        ("package2/main.tf", ""),
    ];
    let errors = errors(&files, &[]);
    assert!(
        errors.contains("points outside the downloaded package"),
        "{errors}"
    );
    assert!(errors.contains("in module.a"), "{errors}");
}

#[test]
fn misspelled_names_get_suggestions() {
    let root = "module \"a\" {\nsource = \"./m\"\nzoen = 1\n}";
    let files = [("main.tf", root), ("m/main.tf", "variable \"zone\" {}")];
    assert!(errors(&files, &[]).contains("Did you mean `zone`?"));
    let files = [("main.tf", "resorce \"a\" \"b\" {}")];
    assert!(errors(&files, &[]).contains("Did you mean `resource`?"));
}

#[test]
fn backend_and_cloud_load_without_being_evaluated() {
    for block in ["backend \"s3\" { bucket = var.any }", "cloud {}"] {
        let root = format!("terraform {{\n{block}\n}}");
        let (loaded, diagnostics) = try_load(&[("main.tf", &root)], &[]);
        assert!(loaded.is_some());
        assert_eq!(render(&diagnostics), "");
    }
}

//! Provider configurations, and values that must never be stored.

use anneal_definition::Compiled;
use anneal_definition::provider::ProviderConfig;
use anneal_tf_compile::compile_destroy;
use anneal_tf_compile::late::{LATE_KEY, LateProvider};
use serde_json::{Value as Json, json};

use crate::harness::Setup;
use crate::{compile_plan, compiled, definition, options, properties, rejection};

/// Returns the two parts of the provider configuration of the resource `name`: the public arguments
/// stored in the resource, and the secret arguments stored in a hidden parameter.
fn parts(compiled: &Compiled, name: &str) -> (Json, Json) {
    let config = ProviderConfig::of(&definition(compiled, name).body)
        .unwrap()
        .unwrap();
    let hidden = config.secrets(&compiled.parameters).unwrap().clone();
    (config.public, hidden)
}

fn with_region(region: &str) -> Setup {
    Setup::new(&format!(
        r#"
        provider "fake" {{ region = {region} }}
        data "local_file" "token" {{ filename = "f" }}
        locals {{ token = data.local_file.token.content }}
        resource "terraform_data" "cluster" {{ input = "c" }}
        resource "fake_server" "a" {{}}"#
    ))
}

#[test]
fn constant_arguments_are_public_and_the_plugin_is_hidden() {
    let compiled = compiled(&with_region("\"eu\""));
    let hidden = json!({ "$program": { "source": "fake" }, "$directory": "/app", "$destroy_provisioners": [] });
    assert_eq!(
        parts(&compiled, "fake_server.a"),
        (json!({ "region": "eu" }), hidden)
    );
    assert_eq!(
        parts(&compiled, "terraform_data.cluster").1["$program"],
        "builtin"
    );
    assert!(compiled.parameters.values().all(|it| it.hidden));
}

#[test]
fn secret_and_computed_arguments_change_no_body() {
    let plain = compiled(&with_region("null"));
    for (region, expected) in [
        ("sensitive(\"s\")", "s"),
        ("local.token", "text"),
        ("terraform_data.cluster.input", "c"),
    ] {
        let compiled = compiled(&with_region(region));
        let [a, expected_a] = [&compiled, &plain].map(|it| definition(it, "fake_server.a"));
        assert_eq!(a.body, expected_a.body);
        assert_eq!(parts(&compiled, "fake_server.a").1["region"], expected);
        assert_eq!(a.depends_on == ["terraform_data.cluster"], expected == "c");
    }
}

#[test]
fn deletions_get_the_current_credentials() {
    let state = with_region("sensitive(\"old\")").apply();
    let has_new = |compiled: Compiled| {
        compiled
            .parameters
            .values()
            .any(|it| it.value["region"] == "new")
    };
    let emptied = Setup::new("provider \"fake\" { region = sensitive(\"new\") }");
    assert!(has_new(
        compile_plan(&emptied, &emptied.plan(&state), &options()).compiled
    ));
    let mut destroyed = with_region("sensitive(\"new\")");
    destroyed.options.destroy = true;
    assert!(has_new(
        compile_destroy(destroyed.context(), &destroyed.plan(&state), &options()).unwrap()
    ));
}

#[test]
fn provider_meta_is_in_the_reserved_property() {
    let compiled = compiled(&Setup::new(
        "terraform {\n provider_meta \"fake\" { agent = \"m\" }\n}\nresource \"fake_server\" \"a\" {}",
    ));
    let reserved = &properties(&compiled, "fake_server.a", json!({}))["$terraform"];
    assert_eq!(reserved["provider_meta"], json!({ "agent": "m" }));
}

const EPHEMERAL: &str = r#"
variable "unset" {
  type      = string
  default   = null
  ephemeral = true
}
variable "set" {
  default   = "hunter2"
  ephemeral = true
  validation {
    condition     = var.set != ""
    error_message = "Must not be empty."
  }
}
ephemeral "fake_file" "none" {
  count    = 0
  filename = "f"
}
"#;

#[test]
fn null_write_only_arguments_and_unused_ephemeral_values_are_left_out() {
    for token in [
        "null",
        "var.unset",
        "false ? ephemeral.fake_file.none[0].content : var.unset",
    ] {
        let compiled = compiled(&Setup::new(&format!(
            "{EPHEMERAL}resource \"fake_server\" \"a\" {{\n token = {token}\n name = ephemeralasnull(var.set)\n}}"
        )));
        let properties = properties(&compiled, "fake_server.a", json!({}));
        assert_eq!(
            (properties.get("token"), &properties["name"]),
            (None, &Json::Null),
            "{token}"
        );
        assert!(!format!("{:?}", compiled.parameters).contains("hunter2"));
    }
}

#[test]
fn write_only_value_is_neither_stored_nor_fingerprinted() {
    let [constant, ephemeral] = ["\"hunter3\"", "var.set"].map(|token| {
        let source = format!("{EPHEMERAL}resource \"fake_server\" \"a\" {{ token = {token} }}");
        compiled(&Setup::new(&source))
    });
    assert_eq!(
        definition(&constant, "fake_server.a").body,
        definition(&ephemeral, "fake_server.a").body
    );
    let properties = properties(&ephemeral, "fake_server.a", json!({}));
    assert_eq!(properties["$terraform"]["late"], json!(["token"]));
    assert_eq!(properties.get("token"), None);
}

#[test]
fn ephemeral_provider_argument_is_described_instead_of_stored() {
    let compiled = compiled(&Setup::new(&format!(
        "{EPHEMERAL}provider \"fake\" {{ region = var.set }}\nresource \"fake_server\" \"a\" {{}}"
    )));
    let (public, hidden) = parts(&compiled, "fake_server.a");
    let late = LateProvider::parse(hidden[LATE_KEY].as_str().unwrap()).unwrap();
    assert_eq!(late.required, [["region"]]);
    assert_eq!((public, hidden.get("region")), (json!({}), None));
}

#[test]
fn region_from_a_data_source_keeps_its_reviewed_value() {
    let compiled = compiled(&with_region("sensitive(local.token)"));
    assert!(!compiled.parameters.contains_key(LATE_KEY));
}

#[test]
fn ephemeral_path_in_a_provisioner_is_rejected() {
    let error = rejection(&Setup::new(&format!(
        "{EPHEMERAL}resource \"fake_server\" \"a\" {{
          provisioner \"local-exec\" {{ command = fileexists(var.set) }}
        }}"
    )));
    assert!(
        error.contains("ephemeral values are not supported in file functions"),
        "{error}"
    );
}

//! The stored form of a stack, and its settings.

use anneal_definition::{EvaluateError, Evaluator, ReplacementPolicy, head_language};
use anneal_tf_compile::{CompileOptions, HclEvaluator, InstanceRecord, is_hcl_body, output_value};
use anneal_tf_plan::State;
use anneal_tf_value::Value;
use serde_json::json;

use crate::harness::{Setup, render};
use crate::{Attributes, compile_plan, compiled, definition, options, properties};

fn setup(arguments: &str, rest: &str) -> Setup {
    Setup::new(&format!(
        "resource \"fake_server\" \"a\" {{}}\nresource \"fake_server\" \"b\" {{\n{arguments}\n}}\n{rest}"
    ))
}

fn body(arguments: &str, rest: &str) -> String {
    let compiled = compiled(&setup(arguments, rest));
    String::from_utf8(definition(&compiled, "fake_server.b").body.clone()).unwrap()
}

#[test]
fn stored_bytes_are_stable() {
    let arguments = r#"
        name     = "${sensitive("s")}%{for k, v in split(",", fake_server.a.id)}${-k + 1}%{endfor}"
        password = sensitive("p")
        network  = jsondecode(fake_server.a.id)[*].x[0]
        disk { size = 1 }"#;
    let body = body(arguments, "provider \"fake\" { region = \"eu\" }");
    assert_eq!(body, include_str!("../data/body.json").trim_end());
}

#[test]
fn formatting_and_the_names_of_locals_do_not_change_a_body() {
    let inline = "name = join(upper(fake_server.a.id), [for x in split(\"-\", upper(fake_server.a.id)) : x])";
    let named = "# A comment.\nname = (join(local.u, [\n for other in split(local.dash, local.u) : other\n]))\nzone = null";
    let locals = "locals {\n u = upper(fake_server.a[\"id\"])\n dash = lower(\"-\")\n}";
    assert_eq!(
        body(inline, ""),
        body(named, &locals.replace("[\"id\"]", ".id"))
    );
}

#[test]
fn evaluation_reports_missing_values_failures_and_damage() {
    let body = body("name = tonumber(fake_server.a.id) + 1", "");
    let evaluate = |body: &str, id: Option<&str>| {
        let attributes = Attributes(id.map_or(json!({}), |id| json!({ "id": id })));
        HclEvaluator.evaluate(body.as_bytes(), &attributes)
    };
    assert_eq!(
        evaluate(&body, Some("41")).unwrap().properties["name"],
        "42"
    );
    let missing = evaluate(&body, None).unwrap_err();
    assert_eq!(missing.to_string(), "id of fake_server.a is not known yet");
    let failed = evaluate(&body, Some("x")).unwrap_err().to_string();
    assert!(
        failed.starts_with("/name: ") && failed.contains("tonumber"),
        "{failed}"
    );
    for (valid, damaged) in [("\"binary\"", "\"other\""), (",0]", ",9]")] {
        let error = evaluate(&body.replace(valid, damaged), Some("1"));
        assert!(matches!(error, Err(EvaluateError::Body(_))), "{error:?}");
    }
}

#[test]
fn stack_holds_settings_sources_and_variables() {
    let lifecycle = "name = fake_server.a.id\nlifecycle {\n create_before_destroy = true\n \
                     prevent_destroy = true\n ignore_changes = [disk[0].tag[\"a/b\"]]\n}";
    let compiled = compiled(&setup(
        lifecycle,
        "variable \"v\" {\n default = 1\n sensitive = true\n}",
    ));
    let [a, b] = ["fake_server.a", "fake_server.b"].map(|name| &definition(&compiled, name).meta);
    assert_eq!(a.replacement_policy, ReplacementPolicy::CreateFirst);
    assert_eq!(
        [a, b].map(|it| it.allow_destructive_repair),
        [None, Some(false)]
    );
    assert_eq!(b.ignore_changes, ["/disk/0/tag/a~1b".into()].into());
    let head = r#"{"language":"opentofu-1.11","modules":{"":"."},"workspace":"default"}"#;
    assert_eq!(compiled.head.text, head);
    assert_eq!(head_language(head).as_deref(), Some("opentofu-1.11"));
    assert_eq!(head_language(r#"{"description":{"language":"x"}}"#), None);
    assert_eq!(compiled.head.files[0].path, "main.tf");
    assert!(compiled.parameters["v"].hidden && !compiled.parameters["v"].given);
}

#[test]
fn options_pin_resources_and_add_the_lock_file() {
    let setup = setup("", "");
    let options = CompileOptions {
        host: Some("h".to_owned()),
        lock_file: Some("lock".to_owned()),
        ..options()
    };
    let compiled = compile_plan(&setup, &setup.plan(&State::default()), &options).compiled;
    assert_eq!(
        definition(&compiled, "fake_server.a")
            .meta
            .placement
            .host
            .as_deref(),
        Some("h")
    );
    let files = Vec::from_iter(compiled.head.files.iter().map(|it| &*it.path));
    assert_eq!(files, [".terraform.lock.hcl", "main.tf"]);
}

#[test]
fn fragment_records_the_provider_dependencies_and_marks() {
    let compiled = compiled(&setup("name = sensitive(fake_server.a.id)", ""));
    let record = InstanceRecord::parse(&compiled.resources[1].fragment.text).unwrap();
    assert_eq!(
        record.provider_instance().unwrap().to_string(),
        record.provider
    );
    let blocks = Vec::from_iter(record.dependency_blocks().iter().map(ToString::to_string));
    assert_eq!(blocks, ["fake_server.a"]);
    let object = Value::object([("id", "i".into()), ("name", "n".into())]);
    assert_eq!(render(&record.mark(&object)), r#"{id="i",name=!"n"}"#);
}

#[test]
fn dynamic_attributes_and_outputs_keep_their_types() {
    let compiled = compiled(&Setup::new(
        r#"
        resource "terraform_data" "a" { input = toset(["x"]) }
        resource "terraform_data" "b" { input = terraform_data.a.output }
        output "o" {
          value     = { read = terraform_data.a.output, constant = tomap({ k = 1 }) }
          sensitive = true
        }"#,
    ));
    let set = json!(["set", "string"]);
    let attributes = json!({ "output": ["x"], "$types": { "output": set } });
    for name in ["terraform_data.a", "terraform_data.b"] {
        let properties = properties(&compiled, name, attributes.clone());
        assert_eq!(properties["$terraform"]["types"], json!({ "input": set }));
    }
    let (body, attributes) = (&compiled.outputs[0].body, Attributes(attributes));
    assert!(is_hcl_body(body));
    let value = output_value(body, &attributes).unwrap();
    let expected = json!(["object", { "constant": ["map", "number"], "read": set }]);
    assert_eq!(anneal_tf_value::json::encode_type(value.ty()), expected);
    assert!(value.marks().sensitive);
    assert_eq!(
        HclEvaluator
            .evaluate_output(body, &attributes)
            .unwrap()
            .sensitive,
        [""]
    );
}

#[test]
fn arguments_and_outputs_can_have_the_documented_depth() {
    let with_depth = |levels: usize| {
        let value = format!("{}1{}", "{ a = ".repeat(levels), " }".repeat(levels));
        let resource = format!("resource \"terraform_data\" \"a\" {{ input = {value} }}");
        [resource, format!("output \"o\" {{ value = {value} }}")].map(|it| Setup::new(&it))
    };
    for setup in with_depth(60) {
        compiled(&setup);
    }
    for setup in with_depth(62) {
        let result =
            anneal_tf_compile::compile(setup.context(), &setup.plan(&State::default()), &options());
        let error = result.unwrap_err().to_string();
        assert!(
            error.contains("60 levels") && error.contains("jsonencode"),
            "{error}"
        );
    }
}

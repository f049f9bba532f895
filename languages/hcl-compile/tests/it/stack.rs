//! The stored form of a stack, its settings, and the features that are rejected.

use anneal_definition::{EvaluateError, Evaluator, KnownValue, Lookup, ReplacementPolicy};
use anneal_hcl_compile::{HclEvaluator, compile};
use anneal_hcl_functions::{FileKind, Host, NoHost};
use anneal_hcl_plan::{Context, State};

use crate::harness::Setup;
use crate::{compiled, definition};

/// Reports the same value for every attribute.
struct Attributes(Option<&'static str>);

impl Lookup for Attributes {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, _: &str) -> Option<KnownValue> {
        None
    }

    fn attribute(&self, _: &str, _: &str) -> Option<KnownValue> {
        Some(KnownValue {
            value: self.0?.into(),
            sensitive: false,
        })
    }
}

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
    let evaluate = |body: &str, value| HclEvaluator.evaluate(body.as_bytes(), &Attributes(value));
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

/// A host on which every file holds the same template.
struct Template;

impl Host for Template {
    fn read_file(&self, _: &str) -> Result<Option<Vec<u8>>, String> {
        Ok(Some(b"host=${id}".to_vec()))
    }

    fn file_kind(&self, _: &str) -> Result<Option<FileKind>, String> {
        Ok(Some(FileKind::File))
    }

    fn list_directory(&self, path: &str) -> Result<Vec<String>, String> {
        NoHost.list_directory(path)
    }

    fn working_directory(&self) -> Result<String, String> {
        NoHost.working_directory()
    }

    fn home_directory(&self) -> Result<String, String> {
        NoHost.home_directory()
    }

    fn now(&self) -> Option<i64> {
        None
    }

    fn plan_time(&self) -> Option<i64> {
        None
    }

    fn random_bytes(&self) -> Option<[u8; 16]> {
        None
    }
}

#[test]
fn template_file_is_stored_in_the_body() {
    let setup = setup("name = templatefile(\"t\", { id = fake_server.a.id })", "");
    let context = Context {
        host: &Template,
        ..setup.context()
    };
    let plan = anneal_hcl_plan::plan(context, &setup.options, &State::default());
    let compiled = compile(context, &plan.0.unwrap()).unwrap();
    let body = &definition(&compiled, "fake_server.b").body;
    let evaluated = HclEvaluator.evaluate(body, &Attributes(Some("x"))).unwrap();
    assert_eq!(evaluated.properties["name"], "host=x");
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
    assert!(b.protect && !a.protect);
    assert_eq!(b.ignore_changes, ["/disk/0/tag/a~1b".into()].into());
    let head = r#"{"language":"opentofu-1.11","modules":{"":"."},"workspace":"default"}"#;
    assert_eq!(compiled.head.text, head);
    assert_eq!(compiled.head.files[0].path, "main.tf");
    assert!(compiled.parameters["v"].hidden && !compiled.parameters["v"].given);
}

#[test]
fn features_that_a_stack_lacks_are_named() {
    let condition =
        "lifecycle {\n postcondition {\n condition = self.id != \"\"\n error_message = \"x\"\n}\n}";
    for (arguments, rest, feature) in [
        ("name = uuid()", "", "the result of `uuid`"),
        ("name = file(fake_server.a.id)", "", "a call of `file`"),
        ("token = \"t\"", "", "a write-only argument"),
        (
            "provisioner \"local-exec\" { command = \"x\" }",
            "",
            "a provisioner",
        ),
        (
            "lifecycle { replace_triggered_by = [fake_server.a] }",
            "",
            "replace_triggered_by",
        ),
        (condition, "", "a condition"),
        (
            "",
            "provider \"fake\" { region = sensitive(\"x\") }",
            "a secret in a provider",
        ),
    ] {
        let setup = setup(arguments, rest);
        let error = compile(setup.context(), &setup.plan(&State::default())).unwrap_err();
        assert!(error.summary.contains(feature), "{error}");
    }
}

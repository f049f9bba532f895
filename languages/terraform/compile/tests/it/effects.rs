//! Tests the compilation of templates, file functions, provider functions and impure functions.

use anneal_definition::Compiled;
use anneal_tf_compile::{Compilation, CompileOptions, compile};
use anneal_tf_functions::{FileError, FileKind, Host, NoHost};
use anneal_tf_plan::{Context, State};
use serde_json::json;

use crate::harness::Setup;
use crate::{compile_plan, definition, names, options, properties};

/// A fake file system with two templates. Reading any other file returns that file's path.
struct Files;

impl Host for Files {
    fn read_file(&self, path: &str) -> Result<Option<Vec<u8>>, FileError> {
        let text = match path {
            "outer" => {
                r#"%{for s in servers}${s.id},%{endfor}${templatefile("inner", { n = count })}"#
            }
            "inner" => r#"${file("f")}=${n}"#,
            "forbidden" => return Err(FileError::Unavailable("access is forbidden".into())),
            path => path,
        };
        Ok(Some(text.into()))
    }

    fn file_kind(&self, _: &str) -> Result<Option<FileKind>, FileError> {
        Ok(Some(FileKind::File))
    }

    fn list_directory(&self, path: &str) -> Result<Vec<String>, FileError> {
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

const BASE: &str = r#"
terraform {
  required_providers {
    fake = { source = "hashicorp/fake" }
  }
}
resource "fake_server" "a" { name = "known" }
"#;

/// Compiles a configuration in which resource `b` has `name = <expr>`, and resource `c` depends on
/// `b`.
fn compile_name(expr: &str, state: &State) -> Compilation {
    let setup = Setup::new(&format!(
        r#"{BASE}
        resource "fake_server" "b" {{ name = {expr} }}
        resource "fake_server" "c" {{ depends_on = [fake_server.b] }}
        output "b" {{ value = fake_server.b.id }}"#
    ));
    let context = Context {
        host: &Files,
        ..setup.context()
    };
    let (plan, errors) = anneal_tf_plan::plan(context, &setup.options, state);
    compile(
        context,
        &plan.unwrap_or_else(|| panic!("{errors:?}")),
        &options(),
    )
    .unwrap()
}

#[test]
fn templates_are_inlined_and_reference_only_what_they_use() {
    for (expr, expected) in [
        (
            r#"templatefile("outer", { servers = [fake_server.a], count = fake_server.a.id })"#,
            "x,f=x",
        ),
        (
            r#"templatestring(file("inner"), { n = fake_server.a.id, unused = fake_server.a })"#,
            "f=x",
        ),
    ] {
        let compiled = compile_name(expr, &State::default()).compiled;
        assert_eq!(definition(&compiled, "fake_server.b").references.len(), 1);
        assert_eq!(
            properties(&compiled, "fake_server.b", json!({ "id": "x" }))["name"],
            expected
        );
    }
}

#[test]
fn file_of_a_planned_value_is_read_now_and_keeps_the_dependency() {
    let [before, after] = [State::default(), Setup::new(BASE).apply()]
        .map(|state| compile_name("file(fake_server.a.name)", &state));
    assert!(before == after);
    assert_eq!(
        properties(&before.compiled, "fake_server.b", json!({}))["name"],
        "known"
    );
    assert_eq!(
        definition(&before.compiled, "fake_server.b").depends_on,
        ["fake_server.a"]
    );
}

#[test]
fn call_with_an_unknown_argument_defers_the_block_and_its_dependents() {
    let applied = Setup::new(BASE).apply();
    for (expr, expected) in [
        ("try(file(fake_server.a.id), \"no\")", "fake_server.a"),
        (
            "try(fake_server.a.id, file(\"forbidden\"), \"no\")",
            "fake_server.a",
        ),
        (
            "join(\"+\", [for p in split(\".\", fake_server.a.id) : file(p)])",
            "fake_server+a",
        ),
        (
            "provider::fake::twice(fake_server.a.id)",
            "fake_server.afake_server.a",
        ),
    ] {
        let first = compile_name(expr, &State::default());
        assert_eq!(names(&first.compiled), ["fake_server.a"], "{expr}");
        let deferred = Vec::from_iter(first.deferred.keys().map(ToString::to_string));
        assert_eq!(deferred, ["fake_server.b", "fake_server.c"]);
        assert!(first.compiled.outputs.is_empty() && first.deferred_outputs.contains("b"));
        let second = compile_name(expr, &applied);
        assert!(second.deferred.is_empty() && second.deferred_outputs.is_empty());
        assert_eq!(
            properties(&second.compiled, "fake_server.b", json!({}))["name"],
            expected
        );
    }
}

#[test]
fn impure_functions_are_fixed_by_the_time_and_the_seed() {
    let setup = Setup::new(
        r#"
        resource "fake_server" "a" {}
        resource "terraform_data" "b" {
          count = 2
          input = [upper(uuid()), uuid(), [for n in [1, 2] : uuid()], timestamp(), bcrypt(fake_server.a.id, 4)]
        }"#,
    );
    let plan = setup.plan(&State::default());
    let with_seed = |byte| {
        let options = CompileOptions {
            time: 86_400,
            seed: [byte; 32],
            ..options()
        };
        compile_plan(&setup, &plan, &options).compiled
    };
    let input = |compiled: &Compiled, index: usize| {
        properties(
            compiled,
            &format!("terraform_data.b[{index}]"),
            json!({ "id": "x" }),
        )["input"]
            .clone()
    };
    let inputs = [(1, 0), (1, 1), (2, 0)].map(|(seed, index)| input(&with_seed(seed), index));
    assert_eq!(inputs[0], input(&with_seed(1), 0));
    assert_eq!(inputs[0][3], "1970-01-02T00:00:00Z");
    assert!(inputs[0][4].as_str().unwrap().starts_with("$2a$04$"));
    let random = inputs
        .iter()
        .flat_map(|it| [&it[0], &it[1], &it[2][0], &it[2][1], &it[4]]);
    let distinct =
        std::collections::BTreeSet::from_iter(random.map(|it| it.to_string().to_lowercase()));
    assert_eq!(distinct.len(), 15);
}

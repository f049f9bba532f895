use anneal_tf_modules::InputSource;
use anneal_tf_syntax::Source;
use anneal_tf_value::json::encode;

use crate::{errors, flag, load, render, try_load};

const ROOT: [(&str, &str); 1] = [(
    "main.tf",
    r#"
    variable "untyped" {}
    variable "size" { type = number }
    variable "any" { type = any }
    variable "tags" { type = map(string) }
    variable "secret" {
      type      = list(string)
      sensitive = true
    }
    "#,
)];

fn file(name: &str, text: &str) -> InputSource {
    InputSource::File(Source::new(name, text))
}

fn environment(name: &str, text: &str) -> InputSource {
    let (name, text) = (name.to_owned(), text.to_owned());
    InputSource::Environment { name, text }
}

fn value(name: &str, sources: &[InputSource]) -> String {
    encode(&load(&ROOT, sources).inputs[name].value).unwrap()
}

#[test]
fn text_is_an_expression_only_for_complex_types() {
    assert_eq!(value("untyped", &[flag("untyped", "[1]")]), r#""[1]""#);
    assert_eq!(value("size", &[flag("size", "1+1")]), r#""1+1""#);
    assert_eq!(value("any", &[environment("any", "[1+1]")]), "[2]");
    assert!(errors(&ROOT, &[flag("any", "word")]).contains("double quotes"));
}

#[test]
fn last_source_replaces_the_whole_value() {
    let sources = [
        environment("tags", "not even { parsed"),
        flag("tags", "{a = 1}"),
        file("a.tfvars", "tags = { b = 2 }"),
    ];
    assert_eq!(value("tags", &sources), r#"{"b":2}"#);
}

#[test]
fn json_strings_are_not_templates() {
    for name in ["a.tfvars.json", "/dev/fd/63"] {
        let sources = [file(name, r#"{"untyped": "${x}"}"#)];
        assert_eq!(value("untyped", &sources), r#""${x}""#);
    }
}

#[test]
fn undeclared_variable_is_ignored_warned_about_or_rejected_by_source() {
    assert!(try_load(&ROOT, &[environment("tag", "x")]).1.is_empty());
    let sources = [file("a.tfvars", "a = 1\nb = 1\nc = 1\nd = 1")];
    let (loaded, warnings) = try_load(&ROOT, &sources);
    assert!(loaded.unwrap().inputs.is_empty());
    assert_eq!(warnings.len(), 3);
    assert!(render(&warnings).contains("a.tfvars:2:1 sets the undeclared variable `b`"));
    assert!(errors(&ROOT, &[flag("tag", "x")]).contains("Did you mean `tags`?"));
}

#[test]
fn errors_do_not_show_sensitive_values() {
    for source in [
        flag("secret", "[hunter2]"),
        environment("secret", "[\"hunter2"),
        file("a.tfvars", "secret = [hunter2]"),
        file("a.tfvars", "secret = [\"hunter2\" 1]"),
        file("a.tfvars.json", r#"{"secret": ["hunter2"], "size": }"#),
    ] {
        let errors = errors(&ROOT, &[source]);
        assert!(!errors.contains("hunter2"), "{errors}");
    }
}

#[test]
fn inputs_have_no_excerpt_if_any_variable_is_sensitive() {
    let sources = [file("a.json", r#"{"secret": ["hunter2"], "size": "x"}"#)];
    let size = &load(&ROOT, &sources).inputs["size"];
    assert!(size.span.is_none());
    assert_eq!(size.origin, "a.json:1:33");

    let errors = errors(&ROOT, &[file("a.tfvars", "size = f() # hunter2")]);
    assert!(errors.contains("a.tfvars:1:8"), "{errors}");
    assert!(!errors.contains("hunter2"), "{errors}");

    let public = [("main.tf", r#"variable "size" {}"#)];
    let sources = [file("a.tfvars", "size = 1")];
    assert!(load(&public, &sources).inputs["size"].span.is_some());
}

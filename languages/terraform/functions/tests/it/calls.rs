//! Tests the argument validation common to all functions, and calls with unknown arguments.

use anneal_tf_functions::{ErrorKind, lookup};
use anneal_tf_value::{Marks, Type, Value};

use crate::support::call;

fn unknown_string(prefix: &str) -> Value {
    Value::unknown_not_null(Type::String).refine(|known| known.prefix = prefix.into())
}

fn explain(name: &str, args: &[Value]) -> String {
    lookup(name)
        .unwrap()
        .explain(&call(name, args).unwrap_err())
}

#[test]
fn core_prefix_names_the_same_function() {
    assert_eq!(call("core::upper", &["a".into()]).unwrap(), "A".into());
    assert!(lookup("other::upper").is_none());
}

#[test]
fn errors_name_the_function_and_the_parameter() {
    assert_eq!(explain("upper", &[]), "`upper` takes 1 argument, but got 0");
    assert_eq!(
        explain("trim", &["a".into(), Value::null(Type::Dynamic)]),
        "invalid argument `cutset` of `trim`: the value must not be null"
    );
    let error = call("join", &[",".into(), Value::tuple([]), true.into()]).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Argument(2));
}

#[test]
fn errors_quote_arguments_unless_sensitive() {
    let text = Value::string("hunter2\x1b");
    assert!(explain("cidrnetmask", std::slice::from_ref(&text)).contains(r"hunter2\u{1b}"));
    assert!(!explain("cidrnetmask", &[text.with_marks(Marks::SENSITIVE)]).contains("hunter2"));
}

#[test]
fn marks_of_all_arguments_move_to_the_result() {
    let list = Value::tuple([Value::string("a").with_marks(Marks::SENSITIVE), "b".into()]);
    let separator = Value::string("-").with_marks(Marks::EPHEMERAL);
    let marks = Marks::SENSITIVE | Marks::EPHEMERAL;
    let joined = call("join", &[separator, list.clone()]).unwrap();
    assert_eq!(joined, Value::string("a-b").with_marks(marks));
    assert_eq!(
        call("join", &[Value::dynamic(), list]).unwrap().marks(),
        Marks::SENSITIVE
    );
}

#[test]
fn unknown_arguments_give_a_typed_unknown() {
    assert_eq!(
        call("upper", &[Value::dynamic()]).unwrap(),
        unknown_string("")
    );
    assert_eq!(
        call("yamlencode", &[Value::dynamic()]).unwrap(),
        Value::unknown(Type::String)
    );
    let groups = call("regex", &["(?P<a>.)".into(), Value::dynamic()]).unwrap();
    assert_eq!(
        groups,
        Value::unknown_not_null(Type::object([("a", Type::String)]))
    );
    assert!(call("regex", &["(".into(), Value::dynamic()]).is_err());
}

#[test]
fn known_prefixes_are_produced_and_used() {
    let formatted = call("format", &["ab-%s".into(), Value::dynamic()]).unwrap();
    assert_eq!(formatted, unknown_string("ab-"));
    let starts = |prefix: &str| {
        call("startswith", &[formatted.clone(), prefix.into()])
            .unwrap()
            .as_bool()
    };
    assert_eq!(
        ["ab", "x", "ab-c"].map(starts),
        [Some(true), Some(false), None]
    );
    let encoded = call("jsonencode", &[Value::tuple([Value::dynamic()])]).unwrap();
    assert_eq!(encoded, unknown_string("["));
    assert_eq!(
        call("jsondecode", &[unknown_string("1")]).unwrap(),
        Value::unknown(Type::Number)
    );
}

#[test]
fn formatlist_keeps_known_rows() {
    let rows = call(
        "formatlist",
        &["<%s>".into(), Value::tuple([Value::dynamic(), "a".into()])],
    );
    assert_eq!(rows.unwrap().items(), [unknown_string(""), "<a>".into()]);
}

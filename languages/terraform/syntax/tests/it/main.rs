//! Integration tests of the HCL parsers.

mod bodies;
mod errors;
mod expressions;
mod fuzzing;
#[path = "../../../../../fuzz/harness/hcl.rs"]
mod harness;
mod recorded;

use anneal_tf_syntax::{Body, Expr, Source, parse_expression, parse_file};

fn expression(text: &str) -> Expr {
    let parsed = parse_expression(&Source::new("test", text));
    parsed.unwrap_or_else(|errors| panic!("{}", errors[0]))
}

fn body(name: &str, text: &str) -> Body {
    let (body, errors) = parse_file(&Source::new(name, text));
    assert_eq!(errors, []);
    body
}

//! Evaluation of expressions in the root module.

use anneal_tf_eval::evaluate;
use anneal_tf_plan::{Console, State};
use anneal_tf_syntax::{Source, parse_expression};

use crate::harness::{Setup, messages, render};

fn evaluate_in(setup: &Setup, state: &State, text: &str) -> String {
    let (console, diagnostics) = Console::new(setup.context(), &setup.options, state);
    assert!(diagnostics.is_empty(), "{}", messages(&diagnostics));
    let expr = parse_expression(&Source::new("input", text)).unwrap();
    match evaluate(&expr, &console.unwrap().scope()) {
        Ok(value) => render(&value),
        Err(error) => error.summary.into_owned(),
    }
}

#[test]
fn the_console_sees_variables_locals_and_modules() {
    let main = r#"
        variable "unset" {}
        locals { a = module.m.o + 1 }
        module "m" { source = "./m" }
        resource "missing_a" "r" {}
    "#;
    let setup = Setup::load(
        &[
            ("main.tf", main),
            ("m/main.tf", r#"output "o" { value = 1 }"#),
        ],
        &[],
    );
    let evaluate = |text| evaluate_in(&setup, &State::default(), text);
    assert_eq!(
        evaluate("[local.a, var.unset, missing_a.r.id, path.cwd]"),
        r#"[2,?,?,"/cwd"]"#
    );
    assert_eq!(evaluate("local.b"), "undeclared local value `b`");
    assert_eq!(evaluate("count.index"), "`count` is not available here");
}

#[test]
fn the_console_reads_resources_from_the_state() {
    let setup =
        Setup::new("resource \"terraform_data\" \"r\" {\ncount = 2\ninput = count.index\n}");
    assert_eq!(
        evaluate_in(&setup, &setup.apply(), "terraform_data.r[*].output"),
        "[0,1]"
    );
}

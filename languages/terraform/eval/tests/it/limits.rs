//! Limits on steps, memory and depth.

use anneal_budget::{Budget, Limits};
use anneal_tf_syntax::{MAX_DEPTH, Source, parse_expression};

use crate::console;

const CUBE: &str = "[for a in range(999) : [for b in range(999) : [for c in range(999) : a + b]]]";

fn few_steps() -> Limits {
    Limits {
        steps: 20_000,
        ..Limits::default()
    }
}

fn error_within(limits: &Limits, input: &str) -> String {
    let result = Budget::new(limits).run(|| console(input));
    result.unwrap_err().summary.into_owned()
}

/// Runs `job` with the default stack size of a Rust thread.
fn on_small_stack(job: impl FnOnce() + Send + 'static) {
    let thread = std::thread::Builder::new().stack_size(2 << 20);
    thread.spawn(job).unwrap().join().unwrap();
}

#[test]
fn exhausted_budget_is_never_hidden() {
    for form in [
        "X",
        "try(X, 1)",
        "can(X)",
        "true ? 1 : X",
        "false && X == 1",
    ] {
        let error = error_within(&few_steps(), &form.replace('X', CUBE));
        assert_eq!(error, "evaluation takes too many steps", "{form}");
    }
}

#[test]
fn results_of_loops_and_templates_count_as_memory() {
    let limits = Limits {
        working_bytes: 1 << 20,
        ..Limits::default()
    };
    let doubled = (0..30).fold("\"x\"".to_owned(), |inner, _| {
        format!("[for s in [{inner}] : \"${{s}}${{s}}\"][0]")
    });
    for input in [CUBE, &doubled] {
        assert_eq!(
            error_within(&limits, input),
            "evaluation needs too much memory"
        );
    }
}

#[test]
fn exponentially_shared_value_is_rejected() {
    let shared = (0..40).fold("1".to_owned(), |inner, _| {
        format!("[for v in [{inner}] : [v, v]][0]")
    });
    let error = console(&format!("try({shared}, 1)")).unwrap_err();
    assert!(error.summary.contains("parts"), "{error}");
}

/// Substitutes `form` into its own `X` placeholder as many times as the parser allows. For example,
/// `abs(X)` with `innermost` set to `1` gives `abs(abs(...abs(1)))`.
fn deepest(form: &str, innermost: &str) -> String {
    let nest = |depth| (0..depth).fold(innermost.to_owned(), |inner, _| form.replace('X', &inner));
    let parses = |text: &String| parse_expression(&Source::new("", &**text)).is_ok();
    (1..=MAX_DEPTH).rev().map(nest).find(parses).unwrap()
}

#[test]
fn deepest_expressions_fit_in_a_small_stack() {
    on_small_stack(|| {
        let forms = [
            "abs(X)",
            "try(X)",
            "X + 1",
            "true ? 1 : X",
            "[1][X - 1]",
            "[1][*][X]",
            "\"a${X}\"",
            "[for v in [1] : X]",
            "{for v in [1] : X => 1}",
            "{a = X}",
        ];
        for form in forms {
            // Evaluation may return an error, but must not overflow the stack.
            let input = deepest(form, "1");
            drop(Budget::new(&few_steps()).run(|| console(&input)));
        }
        assert_eq!(console(&deepest("abs(X)", "-1")).unwrap(), "1");
    });
}

#[test]
fn endless_template_recursion_is_an_error() {
    on_small_stack(|| {
        let recursion = "templatestring(t, {t = t})";
        let deep = "abs(".repeat(MAX_DEPTH - 10) + "1" + &")".repeat(MAX_DEPTH - 10);
        let bodies = [
            recursion.to_owned(),
            format!("[for v in [1] : try({recursion}, 1)]"),
            format!("try({recursion}, {deep})"),
        ];
        for body in bodies {
            let input = format!("[for t in [\"$${{{body}}}\"] : {recursion}]");
            let error = console(&input).unwrap_err();
            assert!(error.summary.contains("templates are nested"), "{error}");
        }
    });
}

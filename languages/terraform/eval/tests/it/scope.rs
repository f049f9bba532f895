//! The contract between the evaluator and a `Scope`.

use anneal_budget::{Budget, Limits};
use anneal_tf_eval::{
    Memo, ProviderCallError, ProviderFunction, Resolved, Scope, evaluate_constant, evaluate_with,
};
use anneal_tf_functions::Error;
use anneal_tf_syntax::{Diagnostic, Source, Traversal, parse_json};
use anneal_tf_value::{Marks, Value};

use crate::{console_in, parse};

/// A test `Scope` in which every resource reference (`TYPE.NAME`) evaluates to the same `Value`.
/// Also defines a provider function, `echo`.
struct Instances(Value, Memo);

impl Instances {
    fn new(count: usize) -> Self {
        let instance = |index: usize| Value::object([("id", Value::number(index))]);
        Self(Value::tuple((0..count).map(instance)), Memo::default())
    }
}

impl Scope for Instances {
    fn resolve(&self, _: &Traversal) -> Result<Resolved, Diagnostic> {
        let value = self.0.clone();
        Ok(Resolved { value, consumed: 1 })
    }

    fn memo(&self) -> Option<&Memo> {
        Some(&self.1)
    }

    fn call_provider(
        &self,
        function: ProviderFunction<'_>,
        arguments: &[Value],
    ) -> Result<Value, ProviderCallError> {
        match (function.name, arguments) {
            ("echo", [_]) => Ok(format!("{} {:?}", function.provider, function.alias).into()),
            ("echo", _) => Err(ProviderCallError::Failed(Error::new("rejected"))),
            _ => Err(ProviderCallError::Unavailable(Diagnostic::error("missing"))),
        }
    }
}

#[test]
fn indexing_takes_steps_independent_of_the_number_of_instances() {
    let scope = Instances::new(20_000);
    let budget = Budget::new(&Limits {
        steps: 50,
        ..Limits::default()
    });
    let result = budget.run(|| console_in(&scope, "a.b[3].id + try(a.b[19998 + 1].id, 0)"));
    assert_eq!(result.unwrap(), "20002");
}

#[test]
fn instances_share_the_results_that_do_not_depend_on_the_index() {
    const COUNT: usize = 1_000;
    let scope = Instances::new(COUNT);
    let inputs = [
        "element(concat(a.b[*].id, [0]), i)",
        "a.b.*.id[i]",
        "[for x in a.b : x.id][i]",
        "(length(a.b) > 0 ? a.b : [])[i].id",
    ];
    for input in inputs {
        let expr = parse(input);
        let budget = Budget::new(&Limits {
            steps: 100 * COUNT as u64,
            ..Limits::default()
        });
        for index in (0..COUNT).map(Value::number) {
            let result = budget.run(|| evaluate_with(&expr, &scope, &[("i", index.clone())]));
            assert_eq!(result, Ok(index), "{input}");
        }
    }
}

#[test]
fn stored_result_is_not_reused_after_a_reference_changes() {
    let expr = parse("length(a.b[*].id)");
    let mut scope = Instances::new(100);
    let other = Instances::new(101).0;
    for instances in [
        scope.0.clone(),
        other.clone(),
        other.with_marks(Marks::SENSITIVE),
    ] {
        scope.0 = instances;
        assert_eq!(evaluate_with(&expr, &scope, &[]), Ok(scope.0.length()));
    }
}

#[test]
fn try_hides_a_rejected_provider_call_but_not_a_missing_function() {
    let console = |input| console_in(&Instances::new(0), input);
    assert_eq!(console("provider::p::echo(1)").unwrap(), "\"p None\"");
    assert_eq!(
        console("provider::p::w::echo(1)").unwrap(),
        r#""p Some(\"w\")""#
    );
    assert_eq!(console("try(provider::p::echo(), 1)").unwrap(), "1");
    assert_eq!(
        console("try(provider::p::f(), 1)").unwrap_err().summary,
        "missing"
    );
}

#[test]
fn inner_bindings_hide_outer_names() {
    let bindings = [("a", Value::number(1)), ("a", Value::number(2))];
    let expr = parse("[a, [for a in [3] : a][0], a]");
    let value = evaluate_with(&expr, &Instances::new(0), &bindings).unwrap();
    assert_eq!(value, Value::tuple([2, 3, 2].map(Value::number)));
}

#[test]
fn constants_use_neither_names_nor_functions() {
    assert_eq!(
        evaluate_constant(&parse("[for v in [1] : v + 1][0]")),
        Ok(Value::number(2))
    );
    for input in ["var.x", "upper(\"a\")", "try(1)"] {
        let error = evaluate_constant(&parse(input)).unwrap_err();
        assert!(error.to_string().contains("constant"), "{error}");
    }
    let (body, _) = parse_json(&Source::new("a.json", r#"{"a": "${var.x}"}"#));
    assert_eq!(
        evaluate_constant(&body.expressions()[0]),
        Ok("${var.x}".into())
    );
}

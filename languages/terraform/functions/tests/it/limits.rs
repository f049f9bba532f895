//! Tests that functions enforce their limits when a small input would need excessive memory or CPU
//! time.

use anneal_budget::{Budget, Limits};
use anneal_tf_functions::ErrorKind;
use anneal_tf_value::Value;

use crate::support::call;

fn repeated(text: &str, count: usize) -> Value {
    text.repeat(count).into()
}

#[test]
fn oversized_results_are_rejected_without_a_budget() {
    let aliases = (1..40).map(|level| format!("- &a{level} [*a{0}, *a{0}]\n", level - 1));
    let aliases = format!("- &a0 x\n{}", aliases.collect::<String>());
    let cases: [(&str, &[Value]); 9] = [
        ("indent", &[Value::number(i64::MAX), "\n".into()]),
        (
            "replace",
            &[repeated("a", 20_000), "".into(), repeated("b", 20_000)],
        ),
        ("format", &["%99999999999999999999s".into(), "a".into()]),
        ("regexall", &["(a{1000}){1000}".into(), "a".into()]),
        (
            "regexall",
            &[("(".repeat(9_000) + &")".repeat(9_000)).into(), "a".into()],
        ),
        ("fileset", &[".".into(), repeated("{a,b}", 30)]),
        (
            "jsondecode",
            &[("[".repeat(100_000) + &"]".repeat(100_000)).into()],
        ),
        ("yamldecode", &[repeated("- ", 100_000)]),
        ("yamldecode", &[aliases.into()]),
    ];
    for (name, args) in cases {
        assert!(call(name, args).is_err(), "{name}");
    }
}

#[test]
fn work_and_memory_are_charged_to_the_budget() {
    let few_steps = Limits {
        steps: 10_000,
        ..Limits::default()
    };
    let little_memory = Limits {
        working_bytes: 100_000,
        ..Limits::default()
    };
    let cases: [(&Limits, &str, &[Value]); 6] = [
        (&few_steps, "base64gzip", &[repeated("a", 20_000)]),
        (
            &few_steps,
            "regexall",
            &["a{500}".into(), repeated("b", 10_000)],
        ),
        (&few_steps, "yamldecode", &[repeated("- a\n", 5_000)]),
        (&little_memory, "split", &[",".into(), repeated(",", 5_000)]),
        (&little_memory, "csvdecode", &[repeated("a\n", 5_000)]),
        (&little_memory, "format", &["%200000s".into(), "a".into()]),
    ];
    for (limits, name, args) in cases {
        assert!(call(name, args).is_ok(), "{name}");
        let error = Budget::new(limits).run(|| call(name, args)).unwrap_err();
        assert_eq!(error.kind, ErrorKind::Exhausted, "{name}");
    }
}

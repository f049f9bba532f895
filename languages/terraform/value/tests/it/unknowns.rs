use anneal_tf_value::ops::{self, Comparison};
use anneal_tf_value::{Refinement, Type, Value};

use crate::value;

#[test]
fn refinements_decide_equality() {
    let prefixed = Value::unknown_not_null(Type::String)
        .refine(|range| range.prefix = Refinement::stable_prefix("ami-x"));
    assert_eq!(prefixed.known_equals(&value("null")), Some(false));
    assert_eq!(prefixed.known_equals(&"ami".into()), Some(false));
    assert_eq!(prefixed.known_equals(&"ami-y".into()), None);
    assert_eq!(
        Value::unknown(Type::String).known_equals(&value("null")),
        None
    );
}

#[test]
fn list_of_exact_length_becomes_known() {
    let list = Value::unknown(Type::list(Type::String))
        .refine(|range| (range.min_length, range.max_length) = (2, Some(2)));
    assert!(list.is_unknown());
    assert_eq!(
        list.refine_not_null().items(),
        vec![Value::unknown(Type::String); 2]
    );
}

#[test]
fn set_with_unknown_elements_has_a_bounded_length() {
    let length = Value::set(Type::String, vec![Value::unknown(Type::String); 2]).length();
    let exceeds = |limit| {
        ops::compare(Comparison::Greater, &length, &value(limit))
            .unwrap()
            .as_bool()
    };
    assert_eq!(
        ["0", "1", "3"].map(exceeds),
        [Some(true), None, Some(false)]
    );
}

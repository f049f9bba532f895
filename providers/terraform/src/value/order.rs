//! The canonical order of set elements: strings lexicographically, and numbers by value.

use std::cmp::Ordering;

use super::{Value, number};

/// Sorts and deduplicates set elements. Partly unknown elements are never merged, because they may
/// turn out to differ.
pub(super) fn canonical(mut items: Vec<Value>) -> Vec<Value> {
    items.sort_by(compare);
    items.dedup_by(|later, earlier| later == earlier && later.is_wholly_known());
    items
}

fn compare(one: &Value, other: &Value) -> Ordering {
    match (one, other) {
        (Value::Bool(one), Value::Bool(other)) => one.cmp(other),
        (Value::Number(one), Value::Number(other)) => number::compare(one, other),
        (Value::String(one), Value::String(other)) => one.cmp(other),
        (Value::List(one), Value::List(other)) => compare_all(one.iter(), other.iter()),
        (Value::Map(one), Value::Map(other)) => one
            .keys()
            .cmp(other.keys())
            .then_with(|| compare_all(one.values(), other.values())),
        (Value::Dynamic(one), Value::Dynamic(other)) => compare(&one.1, &other.1).then_with(|| {
            one.0
                .to_json()
                .to_string()
                .cmp(&other.0.to_json().to_string())
        }),
        _ => rank(one).cmp(&rank(other)),
    }
}

fn compare_all<'a>(
    one: impl Iterator<Item = &'a Value>,
    mut other: impl Iterator<Item = &'a Value>,
) -> Ordering {
    for item in one {
        let Some(others) = other.next() else {
            return Ordering::Greater;
        };
        let order = compare(item, others);
        if order != Ordering::Equal {
            return order;
        }
    }
    other.next().map_or(Ordering::Equal, |_| Ordering::Less)
}

/// Orders values of different variants. Set elements share a type, so in practice this only sorts
/// null and unknown values last.
fn rank(value: &Value) -> u8 {
    match value {
        Value::Bool(_) => 0,
        Value::Number(_) => 1,
        Value::String(_) => 2,
        Value::List(_) => 3,
        Value::Map(_) => 4,
        Value::Dynamic(_) => 5,
        Value::Null => 6,
        Value::Unknown => 7,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_elements_are_sorted_and_deduplicated() {
        let number = |text: &str| Value::Number(text.to_owned());
        let one = canonical(vec![number("443"), number("80"), number("443")]);
        assert_eq!(one, [number("80"), number("443")]);
        assert_eq!(one, canonical(vec![number("80"), number("443")]));
    }

    #[test]
    fn unknown_elements_are_not_deduplicated() {
        let items = canonical(vec![Value::Unknown, Value::text("a"), Value::Unknown]);
        assert_eq!(items, [Value::text("a"), Value::Unknown, Value::Unknown]);
    }
}

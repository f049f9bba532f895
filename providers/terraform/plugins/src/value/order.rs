//! The order of set elements in stored states and attributes: strings lexicographically, numbers by
//! value, and objects attribute by attribute.
//!
//! The order must never change, because it affects the fingerprints (digests of a resource's
//! inputs) that Anneal stores to detect changes. Note that HCL iterates over sets of objects in a
//! different order.

use std::borrow::Cow;
use std::cmp::Ordering;

use super::{Data, Value, number};

/// Returns the elements of a list or tuple, or the elements of a set in stored order.
pub(crate) fn stored_order(value: &Value) -> Cow<'_, [Value]> {
    match value.data() {
        Data::Set(items) if items.len() > 1 => {
            let mut items = items.clone();
            items.sort_by(compare);
            Cow::Owned(items)
        }
        _ => Cow::Borrowed(value.items()),
    }
}

pub(super) fn is_same(one: &Value, other: &Value) -> bool {
    one.items().len() == other.items().len() && (one == other || compare(one, other).is_eq())
}

fn compare(one: &Value, other: &Value) -> Ordering {
    let by_content = || match (one.data(), other.data()) {
        (Data::Bool(one), Data::Bool(other)) => one.cmp(other),
        (Data::Number(one), Data::Number(other)) => number::compare(one, other),
        (Data::String(one), Data::String(other)) => one.cmp(other),
        (Data::Map(one) | Data::Object(one), Data::Map(other) | Data::Object(other)) => one
            .keys()
            .cmp(other.keys())
            .then_with(|| compare_all(one.values(), other.values())),
        _ => compare_all(stored_order(one).iter(), stored_order(other).iter()),
    };
    rank(one).cmp(&rank(other)).then_with(by_content)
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

/// Orders values of different kinds. Set elements share a type, so in practice this only sorts null
/// and unknown values last.
fn rank(value: &Value) -> u8 {
    match value.data() {
        Data::Bool(_) => 0,
        Data::Number(_) => 1,
        Data::String(_) => 2,
        Data::List(_) | Data::Set(_) | Data::Tuple(_) => 3,
        Data::Map(_) | Data::Object(_) => 4,
        Data::Null => 5,
        Data::Unknown(_) => 6,
    }
}

#[cfg(test)]
mod tests {
    use super::super::Type;
    use super::*;

    #[test]
    fn set_elements_are_sorted_and_deduplicated() {
        let set =
            |items: &[i32]| Value::set(Type::Number, items.iter().map(|it| Value::number(*it)));
        let one = set(&[443, 80, 443]);
        assert_eq!(*stored_order(&one), [Value::number(80), Value::number(443)]);
        assert_eq!(one, set(&[80, 443]));
    }

    #[test]
    fn unknown_elements_are_not_deduplicated() {
        let unknown = || Value::unknown(Type::String);
        let items = Value::set(Type::String, [unknown(), Value::string("a"), unknown()]);
        assert_eq!(
            *stored_order(&items),
            [Value::string("a"), unknown(), unknown()]
        );
    }
}

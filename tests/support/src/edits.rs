//! Generates a JSON value and an edit of that value, for property tests of diffs.

use std::collections::BTreeSet;

use proptest::prelude::*;
use serde_json::Value;

/// A value before and after an edit.
#[derive(Clone, Debug)]
pub struct EditedValue {
    /// The old value.
    pub before: Value,
    /// The new value.
    pub after: Value,
    /// The texts that occur in only one of the two values, and that a complete diff must show.
    pub changed_words: Vec<String>,
}

/// The structure of both values. The two flags of a child say which values contain the child.
#[derive(Clone, Debug)]
enum Shape {
    /// Lines of words that are padded to the given length.
    Text(usize, Vec<[bool; 2]>),
    Number,
    List(Vec<([bool; 2], Shape)>),
    Map(Vec<([bool; 2], Shape)>),
    /// Unrelated values, possibly of different types.
    Replaced(Box<[Shape; 2]>),
}

/// Generates nested maps, lists, numbers and long or multi-line texts, in which parts are added,
/// removed and replaced.
pub fn edited_value() -> impl Strategy<Value = EditedValue> {
    let presence = || prop_oneof![2 => Just([true, true]), 1 => any::<[bool; 2]>()];
    let text = |lines| (0..200_usize, prop::collection::vec(presence(), lines));
    let leaf = prop_oneof![
        Just(Shape::Number),
        text(1..2).prop_map(|(length, lines)| Shape::Text(length, lines)),
        text(2..60).prop_map(|(length, lines)| Shape::Text(length, lines)),
    ];
    let shape = leaf.prop_recursive(12, 60, 4, move |inner| {
        let children = || prop::collection::vec((presence(), inner.clone()), 0..6);
        prop_oneof![
            children().prop_map(Shape::List),
            children().prop_map(Shape::Map),
            [inner.clone(), inner.clone()].prop_map(|both| Shape::Replaced(Box::new(both))),
        ]
    });
    shape.prop_map(|shape| {
        let [before, after] = build(&shape, &mut 1_000_000);
        let changed_words = Vec::from_iter(&words(&before) ^ &words(&after));
        EditedValue {
            before,
            after,
            changed_words,
        }
    })
}

/// Returns the old and the new value. Each word and number contains a unique `serial`.
fn build(shape: &Shape, serial: &mut u64) -> [Value; 2] {
    *serial += 1;
    let mut children = |children: &[([bool; 2], Shape)]| {
        let mut sides = [Vec::new(), Vec::new()];
        for (index, (is_present, child)) in children.iter().enumerate() {
            for (side, value) in build(child, serial).into_iter().enumerate() {
                sides[side].extend(is_present[side].then(|| (format!("k{index}"), value)));
            }
        }
        sides
    };
    match shape {
        Shape::List(items) => children(items).map(|it| it.into_iter().map(|it| it.1).collect()),
        Shape::Map(entries) => children(entries).map(Value::from_iter),
        Shape::Number => [Value::from(*serial), Value::from(*serial)],
        Shape::Text(length, lines) => [0, 1].map(|side| {
            let lines = lines.iter().enumerate().filter(|(_, it)| it[side]);
            let lines = lines.map(|(line, _)| format!("{}{serial}n{line}z", "w".repeat(*length)));
            Value::from(Vec::from_iter(lines).join("\n"))
        }),
        Shape::Replaced(both) => [0, 1].map(|side| build(&both[side], serial)[side].take()),
    }
}

fn words(value: &Value) -> BTreeSet<String> {
    match value {
        Value::String(text) => text.lines().map(str::to_owned).collect(),
        Value::Array(items) => items.iter().flat_map(words).collect(),
        Value::Object(entries) => entries.values().flat_map(words).collect(),
        other => [other.to_string()].into(),
    }
}

//! Normalises values from legacy SDK providers, which may return a null or unknown value in place
//! of a block collection.

use crate::schema::{Block, NestedBlock, Nesting};
use crate::value::Value;

/// Replaces null and unknown nested blocks in `value` with their canonical form. Valid blocks are
/// unchanged.
pub fn normalised(block: &Block, value: &Value) -> Value {
    let Value::Map(values) = value else {
        return value.clone();
    };
    let mut values = values.clone();
    for (name, nested) in &block.blocks {
        let right = blocks(nested, value.part(name));
        values.insert(name.clone(), right);
    }
    Value::Map(values)
}

fn blocks(nested: &NestedBlock, value: &Value) -> Value {
    let block = &nested.block;
    match (nested.nesting, value.bare()) {
        (_, Value::Null) => nested.empty(),
        (_, Value::Unknown) => unknown(nested),
        (Nesting::List, Value::List(items)) => {
            Value::List(items.iter().map(|item| normalised(block, item)).collect())
        }
        (Nesting::Set, Value::List(items)) => {
            Value::set(items.iter().map(|item| normalised(block, item)).collect())
        }
        (Nesting::Map, Value::Map(values)) => {
            let right = |(name, item): (&String, &Value)| (name.clone(), normalised(block, item));
            Value::Map(values.iter().map(right).collect())
        }
        (_, bare) => normalised(block, bare),
    }
}

/// Returns a placeholder for unknown blocks. The real count is unknown, so a single block with
/// unknown attributes represents a whole list or set.
fn unknown(nested: &NestedBlock) -> Value {
    let Value::Map(mut values) = nested.block.filled(|_| Value::Unknown) else {
        return Value::Unknown;
    };
    let inner = nested.block.blocks.iter();
    values.extend(inner.map(|(name, nested)| (name.clone(), unknown(nested))));
    match nested.nesting {
        Nesting::List | Nesting::Set => Value::List(vec![Value::Map(values)]),
        Nesting::Map => nested.empty(),
        Nesting::Invalid | Nesting::Single | Nesting::Group => Value::Map(values),
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::schema::examples::{block, nested, text};
    use super::*;

    fn value(json: &serde_json::Value) -> Value {
        Value::from_json(json).expect("a value")
    }

    #[test]
    fn null_blocks_become_empty() {
        let inner = || {
            block(
                [("a", text())],
                [("deep", nested(Nesting::List, block([], [])))],
            )
        };
        let schema = block(
            [("name", text())],
            [
                ("group", nested(Nesting::Group, inner())),
                ("list", nested(Nesting::List, inner())),
                ("map", nested(Nesting::Map, inner())),
                ("set", nested(Nesting::Set, inner())),
                ("single", nested(Nesting::Single, inner())),
            ],
        );
        let before = value(&serde_json::json!({"name": "x", "list": [{"a": "y", "deep": null}]}));
        let after = value(&serde_json::json!({
            "name": "x", "group": {"a": null, "deep": []}, "list": [{"a": "y", "deep": []}],
            "map": {}, "set": [], "single": null,
        }));
        assert_eq!(normalised(&schema, &before), after);
        assert_eq!(normalised(&schema, &after), after);
        assert_eq!(normalised(&schema, &Value::Null), Value::Null);
    }

    #[test]
    fn unknown_blocks_become_single_placeholder() {
        let deep = nested(Nesting::Set, block([("b", text())], []));
        let inner = block([("a", text())], [("deep", deep)]);
        let schema = block([], [("set", nested(Nesting::Set, inner))]);
        let before = Value::Map([("set".to_owned(), Value::Unknown)].into());
        let after = normalised(&schema, &before);
        let one = &after.part("set").items()[0];
        assert_eq!(after.part("set").items().len(), 1);
        let deep = one.part("deep").items()[0].part("b");
        assert_eq!((one.part("a"), deep), (&Value::Unknown, &Value::Unknown));
    }
}

//! Normalises values from legacy SDK providers, which may return a null or unknown value in place
//! of a block collection.

use super::collection::{map_objects, with_items};
use crate::schema::{Block, NestedBlock, Nesting};
use crate::value::{Value, ValueExt as _};

/// Replaces null and unknown nested blocks in `value` with their canonical form. Valid blocks are
/// unchanged.
pub fn normalised(block: &Block, value: &Value) -> Value {
    let Some(values) = value.as_entries().filter(|_| !block.blocks.is_empty()) else {
        return value.clone();
    };
    let mut values = values.clone();
    for (name, nested) in &block.blocks {
        values.insert(name.as_str().into(), blocks(nested, value.part(name)));
    }
    Value::object_like(value.ty(), values)
}

fn blocks(nested: &NestedBlock, value: &Value) -> Value {
    match value {
        _ if value.is_null() => nested.empty(),
        _ if value.is_unknown() => unknown(nested),
        _ => map_objects(nested.nesting, value, |item| {
            normalised(&nested.block, item)
        }),
    }
}

/// Returns a placeholder for nested blocks whose value is not known yet. The number of blocks is
/// unknown too, so a list or set gets a single block in which every attribute is unknown.
fn unknown(nested: &NestedBlock) -> Value {
    let attributes = nested.block.attributes.iter();
    let attributes = attributes.map(|(name, it)| (&**name, Value::unknown(it.implied_type())));
    let blocks = nested.block.blocks.iter();
    let blocks = blocks.map(|(name, nested)| (&**name, unknown(nested)));
    let item = Value::object(attributes.chain(blocks));
    match nested.nesting {
        Nesting::List | Nesting::Set => with_items(nested.nesting, &nested.empty(), vec![item]),
        Nesting::Map => nested.empty(),
        Nesting::Single | Nesting::Group => item,
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::schema::examples::{block, nested, text};
    use super::*;
    use crate::value::{Type, null};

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
        assert_eq!(normalised(&schema, &before).to_json(), after.to_json());
        assert_eq!(normalised(&schema, &after).to_json(), after.to_json());
        assert_eq!(normalised(&schema, null()), *null());
    }

    #[test]
    fn unknown_blocks_become_single_placeholder() {
        let deep = nested(Nesting::Set, block([("b", text())], []));
        let inner = block([("a", text())], [("deep", deep)]);
        let schema = block([], [("set", nested(Nesting::Set, inner))]);
        let before = Value::object([("set", Value::dynamic())]);
        let after = normalised(&schema, &before);
        let one = &after.part("set").items()[0];
        assert_eq!(after.part("set").items().len(), 1);
        let deep = one.part("deep").items()[0].part("b");
        let unknown = Value::unknown(Type::String);
        assert_eq!((one.part("a"), deep), (&unknown, &unknown));
    }
}

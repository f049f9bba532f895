//! Masks the parts of a JSON value that a list of JSON pointers selects. Performs no I/O.

pub(crate) use anneal_mask::MASK;
use serde_json::Value;

/// Replaces the value at each JSON pointer with [`MASK`]. The empty pointer selects the whole
/// value.
pub(crate) fn mask(value: &mut Value, pointers: &[String]) {
    for pointer in pointers {
        if let Some(hidden) = value.pointer_mut(pointer) {
            *hidden = Value::String(MASK.to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn masks_only_the_selected_values() {
        let mut value = json!({"a": ["x", "y"], "b/c": 1});
        mask(
            &mut value,
            &["/a/1".to_owned(), "/b~1c".to_owned(), "/gone".to_owned()],
        );
        assert_eq!(value, json!({"a": ["x", MASK], "b/c": MASK}));
        mask(&mut value, &[String::new()]);
        assert_eq!(value, json!(MASK));
    }
}

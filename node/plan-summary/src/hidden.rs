//! Finds the changes that masks would otherwise hide from a reviewer.

use anneal_proto::v1;
use serde_json::Value;

/// Names the parts in which the values `old` and `new` differ although their masked forms in `change`
/// are equal. A change that masks hide completely needs no such list.
pub fn add_hidden_changes(change: &mut v1::PropertyChange, old: &Value, new: &Value) {
    if change.before == change.after || !change.after.contains(crate::MASK) {
        return;
    }
    let parse = |json| serde_json::from_str::<Value>(json).unwrap_or_default();
    let (before, after) = (parse(&change.before), parse(&change.after));
    find(
        [&before, &after],
        [old, new],
        "",
        &mut change.hidden_change_paths,
    );
}

fn find(shown: [&Value; 2], real: [&Value; 2], pointer: &str, found: &mut Vec<String>) {
    if real[0] == real[1] {
        return;
    }
    let steps = match shown[1] {
        Value::Object(entries) => Vec::from_iter(
            entries
                .keys()
                .map(|key| key.replace('~', "~0").replace('/', "~1")),
        ),
        Value::Array(items) => Vec::from_iter((0..items.len()).map(|index| index.to_string())),
        _ => Vec::new(),
    };
    let known = found.len();
    for step in steps {
        let step = format!("/{step}");
        let children = [shown[0], shown[1], real[0], real[1]].map(|value| value.pointer(&step));
        if let [Some(before), Some(after), Some(old), Some(new)] = children {
            find(
                [before, after],
                [old, new],
                &format!("{pointer}{step}"),
                found,
            );
        }
    }
    if found.len() == known && shown[0] == shown[1] {
        found.push(pointer.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_changed_secret_beside_a_public_change_is_named() {
        let value = |port, a, b| json!({"port": port, "a/b": [a], "same": b});
        let mut change = v1::PropertyChange {
            before: value(80, crate::MASK, crate::MASK).to_string(),
            after: value(81, crate::MASK, crate::MASK).to_string(),
            ..Default::default()
        };
        add_hidden_changes(&mut change, &value(80, "old", "s"), &value(81, "new", "s"));
        assert_eq!(change.hidden_change_paths, ["/a~1b/0"]);
    }
}

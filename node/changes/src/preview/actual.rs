//! Makes the displayed changes of a drifted object start from the object's actual values, because
//! those values are overwritten.

use anneal_definition::PartlyEvaluated;
use anneal_mask::MASK;
use anneal_proto::v1;
use anneal_provider_core::scrub;
use anneal_resource::{
    mask::{MaskedDifference, pointers_overlap},
    secrets::Secrets,
};
use serde_json::Value as Json;

use super::{
    change::{drift_change, relative_pointer},
    planner::Planner,
};

impl Planner<'_> {
    /// Prepares a difference for the plan. The read masked only the secrets of the applied
    /// definition, so this also masks the secrets of `after`.
    pub(super) fn displayed_difference(
        &self,
        difference: &MaskedDifference,
        after: &PartlyEvaluated,
    ) -> MaskedDifference {
        let is_secret = (after.sensitive.iter()).any(|it| pointers_overlap(it, &difference.path));
        let secrets = Secrets::at(&after.properties, &after.sensitive).set();
        let mask = |json: &str| {
            let mut value = serde_json::from_str(json).unwrap_or_else(|_| Json::from(json));
            scrub::json(&secrets, &mut value);
            scrub::json(&self.quoted.borrow(), &mut value);
            (if is_secret { MASK.into() } else { value }).to_string()
        };
        let shown = MaskedDifference {
            path: difference.path.clone(),
            desired: mask(&difference.desired),
            found: mask(&difference.found),
        };
        let bytes = shown.desired.len() + shown.found.len();
        let Some(remaining) = self.value_budget.get().checked_sub(bytes) else {
            return shown.shortened();
        };
        self.value_budget.set(remaining);
        shown
    }
}

/// Shows `difference` among `changes`. If the property is also edited, the actual value takes the
/// place of the old declaration. Otherwise, the difference becomes a change of its own.
pub(super) fn show_actual(changes: &mut Vec<v1::PropertyChange>, difference: &MaskedDifference) {
    let edited = changes.iter_mut().find_map(|change| {
        let within = relative_pointer(&difference.path, &change.property)?;
        Some((change, within))
    });
    let Some((change, within)) = edited else {
        return changes.push(drift_change(difference));
    };
    if difference.is_hidden() && change.hidden {
        return;
    }
    match with_actual(&change.before, within, &difference.found) {
        Some(before) => {
            change.before = before;
            change.hidden |= difference.is_hidden();
        }
        None => changes.push(drift_change(difference)),
    }
}

/// Returns the JSON text `declared` with `found` at `pointer`, or `None` if `declared` has no such
/// place. A null `found` means that the object lacks the value.
fn with_actual(declared: &str, pointer: &str, found: &str) -> Option<String> {
    let found: Json = serde_json::from_str(found).ok()?;
    let Some((parent, key)) = pointer.rsplit_once('/') else {
        return Some(if found.is_null() {
            String::new()
        } else {
            found.to_string()
        });
    };
    let mut value: Json = serde_json::from_str(declared).ok()?;
    let key = key.replace("~1", "/").replace("~0", "~");
    match value.pointer_mut(parent)? {
        Json::Object(map) if found.is_null() => drop(map.shift_remove(&key)),
        Json::Object(map) => drop(map.insert(key, found)),
        Json::Array(items) => *items.get_mut(key.parse::<usize>().ok()?)? = found,
        _ => return None,
    }
    Some(value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the property and the old value of each change, after drift at `path`.
    fn old_values(declared: &str, path: &str, found: &str) -> Vec<String> {
        let mut changes = vec![v1::PropertyChange {
            property: "p".into(),
            before: declared.into(),
            ..Default::default()
        }];
        let difference = MaskedDifference {
            path: path.into(),
            desired: "1".into(),
            found: found.into(),
        };
        show_actual(&mut changes, &difference);
        Vec::from_iter(
            changes
                .iter()
                .map(|it| format!("{}={}", it.property, it.before)),
        )
    }

    #[test]
    fn actual_value_replaces_the_old_declaration() {
        assert_eq!(old_values("1", "/p", "7"), ["p=7"]);
        assert_eq!(old_values("1", "/p", "null"), ["p="]);
        assert_eq!(old_values("[0,1]", "/p/1", "7"), ["p=[0,7]"]);
        assert_eq!(old_values("{}", "/p/a~1b", "7"), [r#"p={"a/b":7}"#]);
        assert_eq!(old_values(r#"{"a":1}"#, "/p/a", "null"), ["p={}"]);
    }

    #[test]
    fn other_drift_is_a_change_of_its_own() {
        assert_eq!(old_values("1", "/port", "7"), ["p=1", "port=7"]);
        assert_eq!(old_values("[]", "/p/0", "7"), ["p=[]", "p/0=7"]);
    }
}

//! Selects values from encoded resource bodies by property path.

use std::borrow::Cow;
use std::collections::BTreeSet;

use anneal_definition::body;
use serde_json::Value as Json;

/// Maximum size in bytes of a property value that a rule can match on. Ids, names and resource
/// references are all shorter.
const MAX_VALUE_BYTES: usize = 4096;
/// Parsing this many bytes of a resource body counts as one step of work, about the cost of looking
/// up a resource.
const BYTES_PER_STEP: usize = 64;

/// Looks up a body by resource name. Returns `None` if the resource has no definition.
pub(crate) type Bodies<'x> = dyn Fn(&str) -> Option<Cow<'x, [u8]>> + 'x;

/// A path through a resource's properties, which may continue into referenced resources.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PropertySelector {
    hops: Vec<Vec<Step>>,
}

#[derive(Debug, PartialEq, Eq)]
struct Step {
    /// Alternative names of the key. The first name with a non-null value is used.
    names: Vec<String>,
    /// Whether the value is a list, in which case the rest of the path applies to each item.
    each: bool,
}

/// The values found at a property path (`PropertySelector`) in a resource. Each value is canonical
/// JSON, so that values can be compared as strings.
#[derive(Debug, Default)]
pub(super) struct Selection {
    pub(super) values: BTreeSet<String>,
    /// The cost of following the property path through referenced resources. One step is roughly
    /// the cost of looking up one resource.
    pub(super) steps: usize,
}

impl PropertySelector {
    /// Parses the path syntax of [`ComesAfter`](crate::ComesAfter).
    pub(super) fn parse(text: &str) -> Self {
        let step = |step: &str| Step {
            names: step
                .trim_end_matches("[]")
                .split('|')
                .map(str::to_owned)
                .collect(),
            each: step.ends_with("[]"),
        };
        let hops = text
            .split('>')
            .map(|hop| hop.split('.').map(step).collect());
        Self {
            hops: hops.collect(),
        }
    }

    /// Returns how many resources are read to evaluate this property path. For example, `a>b` reads
    /// two: the resource itself, and the resource that its property `a` references.
    pub(super) fn hop_count(&self) -> usize {
        self.hops.len()
    }

    /// Returns the values at this path in `body`.
    pub(super) fn select(&self, body: &[u8], bodies: &Bodies<'_>) -> Selection {
        let mut selection = Selection::default();
        collect_values(&self.hops, body, bodies, &mut selection);
        selection
    }
}

fn collect_values(hops: &[Vec<Step>], body: &[u8], bodies: &Bodies<'_>, selection: &mut Selection) {
    let (Some((path, further)), Some(properties)) = (hops.split_first(), body::properties(body))
    else {
        return;
    };
    let mut values = vec![&properties];
    for step in path {
        values = values
            .into_iter()
            .flat_map(|value| step.apply(value))
            .collect();
    }
    for value in values {
        if !further.is_empty() {
            if let Some(body) = body::referenced_resource(value).and_then(bodies) {
                selection.steps += 1 + body.len() / BYTES_PER_STEP;
                collect_values(further, &body, bodies, selection);
            }
            continue;
        }
        let text = value.to_string();
        if !value.is_null() && text.len() <= MAX_VALUE_BYTES {
            selection.values.insert(text);
        }
    }
}

impl Step {
    fn apply<'v>(&self, value: &'v Json) -> Vec<&'v Json> {
        let found = self
            .names
            .iter()
            .filter_map(|name| value.get(name))
            .map(body::unmarked)
            .find(|value| !value.is_null());
        match found {
            Some(Json::Array(items)) if self.each => items.iter().map(body::unmarked).collect(),
            Some(_) if self.each => Vec::new(),
            found => found.into_iter().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected_values(selector: &str, body: &str) -> Vec<String> {
        let other = br#"{"properties":{"network":"n"},"type":"T","v":1}"#;
        let bodies = |name: &str| (name == "port").then_some(Cow::Borrowed(&other[..]));
        let selection = PropertySelector::parse(selector).select(body.as_bytes(), &bodies);
        selection.values.into_iter().collect()
    }

    #[test]
    fn selector_follows_lists_alternative_keys_and_references() {
        let body = r#"{"properties":{"list":[{"net_id":"a"},{"net":{"$sensitive":"b"},"net_id":"c"},{"net":null}],"of":{"$call":["get_resource","port"]},"at":{"$call":["get_resource","gone"]}},"type":"T","v":1}"#;
        assert_eq!(
            selected_values("list[].net|net_id", body),
            [r#""a""#, r#""b""#]
        );
        assert_eq!(selected_values("of>network", body), [r#""n""#]);
        assert_eq!(
            selected_values("of", body),
            [r#"{"$call":["get_resource","port"]}"#]
        );
        for unmatched in ["at>network", "list>network", "list.net", "of[]", "", "none"] {
            assert!(selected_values(unmatched, body).is_empty(), "{unmatched}");
        }
    }
}

//! Where a resource says something, and what it says there. Knows the form of bodies and no rules.

use std::borrow::Cow;
use std::collections::BTreeSet;

use anneal_definition::body;
use serde_json::Value as Json;

/// Bytes of what is compared: ids, names, and references to resources are shorter.
const SAID_BYTES: usize = 4096;
/// Bytes of a body that are read in the time of one look-up.
const BYTES_A_STEP: usize = 64;

/// A body by the name of its resource; none: it has none.
pub(crate) type Bodies<'x> = dyn Fn(&str) -> Option<Cow<'x, [u8]>> + 'x;

/// A way through the properties of a resource, and on through those of resources that it refers to.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Spot {
    hops: Vec<Vec<Step>>,
}

#[derive(Debug, PartialEq, Eq)]
struct Step {
    /// The names of one key: the first that is there counts.
    names: Vec<String>,
    /// On from each item of the list that is there.
    each: bool,
}

/// What is said at a spot, as canonical text.
#[derive(Debug, Default)]
pub(super) struct Said {
    pub(super) values: BTreeSet<String>,
    /// What it took to look at other resources, in look-ups.
    pub(super) steps: usize,
}

impl Spot {
    /// Reads the form of [`ComesAfter`](crate::ComesAfter).
    pub(super) fn read(text: &str) -> Self {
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

    /// How many resources it leads through.
    pub(super) fn resources(&self) -> usize {
        self.hops.len()
    }

    /// What a resource with this body says here.
    pub(super) fn said(&self, body: &[u8], bodies: &Bodies<'_>) -> Said {
        let mut said = Said::default();
        look(&self.hops, body, bodies, &mut said);
        said
    }
}

fn look(hops: &[Vec<Step>], body: &[u8], bodies: &Bodies<'_>, said: &mut Said) {
    let (Some((way, further)), Some(properties)) = (hops.split_first(), body::properties(body))
    else {
        return;
    };
    let mut values = vec![&properties];
    for step in way {
        values = values
            .into_iter()
            .flat_map(|value| step.from(value))
            .collect();
    }
    for value in values {
        if !further.is_empty() {
            if let Some(body) = body::referred(value).and_then(bodies) {
                said.steps += 1 + body.len() / BYTES_A_STEP;
                look(further, &body, bodies, said);
            }
            continue;
        }
        let text = value.to_string();
        if !value.is_null() && text.len() <= SAID_BYTES {
            said.values.insert(text);
        }
    }
}

impl Step {
    fn from<'v>(&self, value: &'v Json) -> Vec<&'v Json> {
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

    fn said(spot: &str, body: &str) -> Vec<String> {
        let other = br#"{"properties":{"network":"n"},"type":"T","v":1}"#;
        let bodies = |name: &str| (name == "port").then_some(Cow::Borrowed(&other[..]));
        let said = Spot::read(spot).said(body.as_bytes(), &bodies);
        said.values.into_iter().collect()
    }

    #[test]
    fn a_spot_leads_into_lists_under_any_name_and_on_to_what_is_referred_to() {
        let body = r#"{"properties":{"list":[{"net_id":"a"},{"net":{"$sensitive":"b"},"net_id":"c"},{"net":null}],"of":{"$call":["get_resource","port"]},"at":{"$call":["get_resource","gone"]}},"type":"T","v":1}"#;
        assert_eq!(said("list[].net|net_id", body), [r#""a""#, r#""b""#]);
        assert_eq!(said("of>network", body), [r#""n""#]);
        assert_eq!(said("of", body), [r#"{"$call":["get_resource","port"]}"#]);
        for nothing in ["at>network", "list>network", "list.net", "of[]", "", "none"] {
            assert!(said(nothing, body).is_empty(), "{nothing}");
        }
    }
}

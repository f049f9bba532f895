//! Compares the cloud's inventory with the declared objects, to find lost objects, orphans and
//! wrong values.

use std::collections::{BTreeMap, BTreeSet};

use anneal_test_harness::cloud::Object;

/// An object's value and dependencies, either declared or observed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectSpec {
    /// The object's payload.
    pub value: u64,
    /// Names of the objects that this object references.
    pub needs: BTreeSet<String>,
}

/// The objects of one stack, by name.
pub type StackObjects = BTreeMap<String, ObjectSpec>;

/// Groups the cloud's objects by stack, and returns the inconsistencies between them.
///
/// These checks need no template. They find duplicate names, references to missing objects or to
/// other stacks, and objects that hold an outdated copy of a dependency's value.
pub fn group_inventory(inventory: &[Object]) -> (BTreeMap<String, StackObjects>, Vec<String>) {
    let by_id: BTreeMap<&str, &Object> = inventory
        .iter()
        .map(|object| (object.id.as_str(), object))
        .collect();
    let mut by_stack: BTreeMap<String, StackObjects> = BTreeMap::new();
    let mut violations = Vec::new();
    for Object { id, body, .. } in inventory {
        let label = format!("{id} ({}/{})", body.stack, body.name);
        let mut needs = BTreeSet::new();
        for (n, other) in body.refs.iter().enumerate() {
            match by_id.get(other.as_str()) {
                Some(other) if other.body.stack == body.stack => {
                    needs.insert(other.body.name.clone());
                    if body.saw.get(n) != Some(&other.body.value) {
                        violations.push(format!(
                            "{label} has the stale value {:?} of {}, whose current value is {}",
                            body.saw.get(n),
                            other.id,
                            other.body.value
                        ));
                    }
                }
                Some(_) => violations.push(format!("{label} refers to {other} of another stack")),
                None => violations.push(format!("{label} refers to {other}, which does not exist")),
            }
        }
        let declared = ObjectSpec {
            value: body.value,
            needs,
        };
        let stock = by_stack.entry(body.stack.clone()).or_default();
        if stock.insert(body.name.clone(), declared).is_some() {
            violations.push(format!("{label}: another object has the same name"));
        }
    }
    (by_stack, violations)
}

/// Compares a stack's actual objects, given in `exists`, with its declared objects.
///
/// `possible` lists several declarations if some writes have unknown outcomes. Returns an empty
/// list if any declaration matches. Otherwise returns the differences from the closest declaration.
pub fn diff_against_declared(
    stack: &str,
    exists: &StackObjects,
    possible: &[StackObjects],
) -> Vec<String> {
    if possible.contains(exists) {
        return Vec::new();
    }
    let differences = |declared: &StackObjects| -> Vec<String> {
        let names: BTreeSet<_> = exists.keys().chain(declared.keys()).collect();
        let difference = |name: &String| match (exists.get(name), declared.get(name)) {
            (Some(_), None) => Some(format!("{stack}/{name} exists but is not declared")),
            (None, Some(_)) => Some(format!("{stack}/{name} is declared but does not exist")),
            (one, other) if one != other => Some(format!(
                "{stack}/{name} is {one:?}, but is declared as {other:?}"
            )),
            _ => None,
        };
        names.into_iter().filter_map(difference).collect()
    };
    possible
        .iter()
        .map(differences)
        .min_by_key(Vec::len)
        .unwrap_or_else(|| vec![format!("{stack}: the history allows no possible content")])
}

#[cfg(test)]
mod tests {
    use super::*;
    use anneal_test_harness::cloud::Body;

    fn object(id: &str, name: &str, value: u64, refs: &[(&str, u64)]) -> Object {
        Object {
            id: id.to_owned(),
            instance: id.to_owned(),
            body: Body {
                stack: "s".to_owned(),
                name: name.to_owned(),
                value,
                refs: refs.iter().map(|(id, _)| (*id).to_owned()).collect(),
                saw: refs.iter().map(|(_, saw)| *saw).collect(),
                place: None,
            },
        }
    }

    fn declared(names: &[(&str, u64, &[&str])]) -> StackObjects {
        names
            .iter()
            .map(|(name, value, needs)| {
                let needs = needs.iter().map(|&need| need.to_owned()).collect();
                (
                    (*name).to_owned(),
                    ObjectSpec {
                        value: *value,
                        needs,
                    },
                )
            })
            .collect()
    }

    #[test]
    fn orphan_loss_and_wrong_value_are_distinguished() {
        let (by_stack, wrong) = group_inventory(&[
            object("o1", "a", 1, &[]),
            object("o2", "b", 2, &[("o1", 1)]),
        ]);
        assert_eq!(wrong, [""; 0]);
        let exists = &by_stack["s"];
        let right = declared(&[("a", 1, &[]), ("b", 2, &["a"])]);
        assert_eq!(diff_against_declared("s", exists, &[right]), [""; 0]);
        let orphan = diff_against_declared("s", exists, &[declared(&[("a", 1, &[])])]);
        assert_eq!(orphan, ["s/b exists but is not declared"]);
        let more = declared(&[("a", 1, &[]), ("b", 2, &["a"]), ("c", 3, &[])]);
        let lost = diff_against_declared("s", exists, &[more]);
        assert_eq!(lost, ["s/c is declared but does not exist"]);
        let other = declared(&[("a", 7, &[]), ("b", 2, &["a"])]);
        assert_eq!(diff_against_declared("s", exists, &[other]).len(), 1);
        assert_eq!(diff_against_declared("s", exists, &[]).len(), 1);
    }

    #[test]
    fn inconsistent_inventory_is_reported_regardless_of_declaration() {
        let twice = [object("o1", "a", 1, &[]), object("o2", "a", 1, &[])];
        assert_eq!(group_inventory(&twice).1.len(), 1);
        let dangling = [object("o2", "b", 2, &[("o1", 1)])];
        assert_eq!(group_inventory(&dangling).1.len(), 1);
        let stale = [
            object("o1", "a", 1, &[]),
            object("o2", "b", 2, &[("o1", 9)]),
        ];
        assert_eq!(group_inventory(&stale).1.len(), 1);
    }
}

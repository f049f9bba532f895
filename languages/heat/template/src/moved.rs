//! Parses the `moved` section, which renames resources. The caller checks whether instances exist
//! under the old names.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::Moved;

use crate::literal::Reporter;
use crate::tree::{Entry, NodeKind, NodeRef};

/// Parses the `moved` section. `declared` lists the resources of the template.
pub(crate) fn moved<'t>(
    section: Option<NodeRef<'t>>,
    declared: impl Iterator<Item = &'t str>,
    reporter: &mut Reporter<'_>,
) -> Moved {
    let Some(section) = section.filter(|section| section.kind() != NodeKind::Null) else {
        return Moved::new();
    };
    let Some(entries) = section.entries() else {
        let message = format!(
            "must be a map of old names to new ones, not {}",
            section.describe_type()
        );
        reporter.error(section, "moved", message);
        return Moved::new();
    };
    let declared: BTreeSet<&str> = declared.collect();
    let mut written: BTreeMap<&str, (&str, Entry<'t>)> = BTreeMap::new();
    let mut taken: BTreeMap<&str, &str> = BTreeMap::new();
    for entry in entries {
        let (old, path) = (entry.name(), path(entry));
        let Some(new) = reporter.text(entry.value, &path) else {
            continue;
        };
        if declared.contains(old) {
            let message = format!(
                "{old} is still declared under `resources`, so this `moved` \
                 entry is ignored"
            );
            reporter.warning(entry.key, path, message);
        } else if let Some(other) = taken.insert(new, old) {
            let message = format!(
                "{other} is already moved to {new}; two resources cannot be \
                 moved to the same name"
            );
            reporter.error(entry.value, path, message);
        } else {
            written.insert(old, (new, entry));
        }
    }
    let mut moved = Moved::new();
    for (old, (new, entry)) in &written {
        // Follow a chain such as `a` to `b` to `c` to its final name. Both `a` and `b` map to `c`,
        // because a stack may currently use either name.
        let mut name = *new;
        for _ in 0..written.len() {
            match written.get(name) {
                Some((next, _)) if !declared.contains(name) => name = next,
                _ => break,
            }
        }
        if declared.contains(name) {
            moved.insert((*old).to_owned(), name.to_owned());
        } else {
            let message =
                format!("the resource {name:?} is not declared, so this entry has no effect");
            reporter.warning(entry.value, path(*entry), message);
        }
    }
    moved
}

fn path(entry: Entry<'_>) -> String {
    format!("moved.{}", entry.name())
}

//! Parses a resource's explicit dependencies.

use std::collections::BTreeSet;

use crate::compile::fold::{Folder, Neighbour};
use crate::field_path::Step;
use crate::tree::{Entry, NodeKind, NodeRef};
use anneal_definition::ProblemCode;

/// Parses `depends_on`, which is a name or a list of names, and reports any problems.
pub(super) fn read_depends_on<'t>(
    entry: Entry<'t>,
    own: &str,
    names: &mut BTreeSet<String>,
    folder: &mut Folder<'_, 't, '_>,
) {
    folder.place.enter(Step::Key("depends_on"));
    match entry.value.kind() {
        NodeKind::Null => {}
        NodeKind::Text => add_dependency(entry.value, own, names, folder),
        NodeKind::List => {
            for (index, item) in entry.value.items().into_iter().flatten().enumerate() {
                folder.place.enter(Step::Index(index));
                add_dependency(item, own, names, folder);
                folder.place.leave();
            }
        }
        _ => {
            folder.error(
                entry.value,
                format!(
                    "must be a name or a list of names, not {}",
                    entry.value.describe_type()
                ),
            );
        }
    }
    folder.place.leave();
}

fn add_dependency<'t>(
    node: NodeRef<'t>,
    own: &str,
    names: &mut BTreeSet<String>,
    folder: &mut Folder<'_, 't, '_>,
) {
    let Some(name) = node.text() else {
        folder.error(
            node,
            format!(
                "must be the name of a resource, not {}",
                node.describe_type()
            ),
        );
        return;
    };
    if name == own {
        folder.error(node, "a resource cannot depend on itself");
        return;
    }
    match folder.scope.neighbours.neighbour(name) {
        // A dependency on a disabled resource is ignored.
        Neighbour::Disabled => {}
        Neighbour::Typed(_)
        | Neighbour::Placeholder(_)
        | Neighbour::Untyped
        | Neighbour::SourceStack(_)
        | Neighbour::Composite(_) => {
            names.insert(folder.scope.level.qualified_name(name));
        }
        Neighbour::Missing => {
            let path = folder.place.text();
            let known = folder.scope.neighbours.names();
            folder.reporter.unknown_as(
                ProblemCode::UnknownResource,
                node,
                path,
                "resource",
                name,
                known,
            );
        }
    }
}

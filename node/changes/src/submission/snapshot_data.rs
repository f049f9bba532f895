//! Reports the images and backups that outlive their snapshot. They are the resources of a separate
//! stack, which only the Heat API deletes together with the snapshot.

use anneal_definition::ProblemCode;
use anneal_proto::{snapshot_stack, v1};

use crate::submission::reader::StackReader;

/// Returns a warning for each stack of snapshot data that remains if the stack `name` is deleted
/// or, with `only`, if that one snapshot is deleted.
pub fn kept_snapshot_data(
    stored: &dyn StackReader,
    (namespace, name): (&str, &str),
    only: Option<&str>,
) -> Vec<v1::Problem> {
    let snapshots = stored.stack(namespace, name);
    let snapshots = snapshots.map(|stack| stored.snapshots_with_data(stack.id));
    let snapshots = snapshots.into_iter().flatten();
    snapshots
        .filter(|id| only.is_none_or(|only| only.eq_ignore_ascii_case(id)))
        .map(|id| snapshot_stack(&id))
        .filter(|data| (stored.stack(namespace, data)).is_some_and(|stack| !stack.deleting))
        .map(|data| v1::Problem {
            severity: "warning".to_owned(),
            code: ProblemCode::SnapshotDataKept.to_string(),
            message: format!(
                "the images and backups of a snapshot are kept in the stack {data}. To delete \
                 them, run `anneal destroy {data} --namespace {namespace}`"
            ),
            ..Default::default()
        })
        .collect()
}

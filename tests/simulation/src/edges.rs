//! Reassembles the dependency lists that the state machine stores apart from their owners, so that
//! all other checks see complete rows.

use std::collections::BTreeSet;

use anneal_statemachine::id::InstanceId;
use anneal_statemachine::level::Feature;
use anneal_statemachine::row::{Action, EdgePage, PendingStep, RowKey, RowValue};

use crate::coverage::Coverage;
use crate::invariants::{Violation, violated};
use crate::reference::Rows;

const INVARIANT: &str = "a dependency list is stored once, and only while its owner exists";

/// Returns the `stored` rows with every dependency list in its owner's row.
pub fn join_edges(stored: &Rows, coverage: &mut Coverage) -> Result<Rows, Violation> {
    let mut rows = stored.clone();
    let may_split = matches!(
        stored.get(&RowKey::Cluster),
        Some(RowValue::Cluster(row)) if row.feature_level >= Feature::EdgeRows.since()
    );
    for (key, value) in stored {
        match (key, value) {
            (RowKey::DeclaredEdges(id), RowValue::DeclaredEdges(edges)) => {
                coverage.record("declared dependencies have their own row");
                rows.remove(key);
                let Some(RowValue::Resource(row)) = rows.get_mut(&RowKey::Resource(*id)) else {
                    return violated(INVARIANT, format!("{key:?} has no owner"));
                };
                let is_empty = may_split && row.requires.is_empty();
                let Some(desired) = row.desired.as_mut().filter(|_| is_empty) else {
                    return violated(INVARIANT, format!("{key:?} is unexpected"));
                };
                (desired.extras).edit(|extras| extras.depends_on = edges.depends_on.clone());
                row.requires = edges.requires.clone();
            }
            (RowKey::EdgePage(id, _), RowValue::EdgePage(page)) => {
                coverage.record("an instance's dependencies are paged");
                rows.remove(key);
                let is_empty = matches!(
                    stored.get(&RowKey::Instance(*id)),
                    Some(RowValue::Instance(row)) if row.requires.is_empty()
                );
                let exists = |id: &InstanceId| stored.contains_key(&RowKey::Instance(*id));
                if !(may_split && is_empty && page.requires.iter().all(exists)) {
                    return violated(INVARIANT, format!("{key:?} is unexpected: {page:?}"));
                }
                add_page(&mut rows, *id, page);
            }
            (RowKey::Instance(_), RowValue::Instance(row)) if may_split => {
                let is_removed = |id: &&InstanceId| !stored.contains_key(&RowKey::Instance(**id));
                for removed in row.requires.iter().filter(is_removed) {
                    coverage.record("a stored row lists a removed dependency");
                    if let Some(RowValue::Instance(row)) = rows.get_mut(key) {
                        row.requires.remove(removed);
                    }
                }
            }
            (_, RowValue::Stack(row)) => {
                if !row.deferred_resources.is_empty() {
                    coverage.record("a resource is deferred");
                }
                let is_staged = |step: &PendingStep| matches!(step, PendingStep::ApplyStage { .. });
                let is_ordered = row
                    .planned_steps()
                    .iter()
                    .any(|step| !step.after.is_empty());
                if may_split && is_ordered && row.queue.iter().any(is_staged) {
                    coverage.record("an ordered plan is applied in batches");
                }
                for replace in row.deferred_instances.values() {
                    coverage.record(if *replace {
                        "a dependent's replacement is deferred"
                    } else {
                        "an instance is deferred"
                    });
                }
            }
            _ => {}
        }
    }
    Ok(rows)
}

fn add_page(rows: &mut Rows, id: InstanceId, page: &EdgePage) {
    let Some(RowValue::Instance(row)) = rows.get_mut(&RowKey::Instance(id)) else {
        return;
    };
    let set = |ids: &[InstanceId]| ids.iter().copied().collect::<BTreeSet<_>>();
    let requires = set(&page.requires);
    row.requires = row.requires.iter().chain(&requires).copied().collect();
    let assignment = row.assignment.as_deref_mut();
    if let Some(assignment) = assignment.filter(|row| row.action != Action::Probe) {
        for (list, differs) in [
            (&mut assignment.requires_before, &page.before_differs),
            (&mut assignment.requires_after, &page.after_differs),
        ] {
            let ids = &requires ^ &set(differs);
            *list = list.iter().chain(&ids).copied().collect();
        }
    }
}

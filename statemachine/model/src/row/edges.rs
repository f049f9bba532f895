//! The rows that hold a long dependency list, apart from the resource or instance that has it.
//!
//! In memory, a [`ResourceRow`] or an [`InstanceRow`] always has its complete lists. In storage, a
//! long list is empty in its owner's row, so that writing that row does not rewrite the list.

use crate::id::{InstanceId, ResourceId, Text};
use crate::row::{Action, AssignmentRow, IdSet, InstanceRow, ResourceRow};
use std::collections::BTreeSet;

/// Number of consecutive instance ids that one page covers. Bounds the ids that are rewritten when
/// one dependency changes. Part of the storage format.
const PAGE_IDS: u64 = 256;

/// The declared dependencies of a resource. Rewritten only when a revision changes them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeclaredEdges {
    pub requires: Box<[ResourceId]>,
    pub depends_on: Box<[Text]>,
}

/// The dependencies of an instance within one range of ids. An empty page is not stored.
///
/// The lists of the instance's assignment are stored as their differences from `requires`, so an
/// action that keeps the dependencies changes no page. The lists of a probe stay in the instance's
/// row, because they are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EdgePage {
    pub requires: Box<[InstanceId]>,
    /// The ids that are in exactly one of `requires` and [`AssignmentRow::requires_before`].
    pub before_differs: Box<[InstanceId]>,
    /// The ids that are in exactly one of `requires` and [`AssignmentRow::requires_after`].
    pub after_differs: Box<[InstanceId]>,
}

impl EdgePage {
    /// Returns the number of the page that holds a dependency on `id`.
    pub fn number_of(id: InstanceId) -> u64 {
        id.0 / PAGE_IDS
    }
}

impl ResourceRow {
    /// Removes the dependency lists from the row, and returns them.
    pub fn take_edges(&mut self) -> DeclaredEdges {
        let desired = self.desired.as_mut();
        let depends_on = desired
            .map(|desired| (desired.extras).edit(|extras| std::mem::take(&mut extras.depends_on)));
        DeclaredEdges {
            requires: std::mem::take(&mut self.requires),
            depends_on: depends_on.unwrap_or_default(),
        }
    }

    /// Undoes [`ResourceRow::take_edges`].
    pub fn restore_edges(&mut self, edges: DeclaredEdges) {
        self.requires = edges.requires;
        if let Some(desired) = &mut self.desired {
            (desired.extras).edit(|extras| extras.depends_on = edges.depends_on);
        }
    }
}

impl InstanceRow {
    /// Returns the lists that pages hold.
    pub fn edge_lists(&self) -> impl Iterator<Item = &IdSet<InstanceId>> {
        let assignment = self.assignment.as_deref().filter(|row| row.has_edges());
        let lists = assignment.map(|row| [&row.requires_before, &row.requires_after]);
        std::iter::once(&self.requires).chain(lists.into_iter().flatten())
    }

    /// Returns the numbers of the pages that are not empty.
    pub fn edge_page_numbers(&self) -> BTreeSet<u64> {
        let ids = self.edge_lists().flatten();
        let mut numbers: Vec<u64> = ids.map(|id| EdgePage::number_of(*id)).collect();
        numbers.dedup();
        numbers.into_iter().collect()
    }

    /// Returns page `number`, or `None` if that page is empty.
    pub fn edge_page(&self, number: u64) -> Option<EdgePage> {
        let first = number * PAGE_IDS;
        let ids = InstanceId(first)..=InstanceId(first + (PAGE_IDS - 1));
        let mut page = EdgePage {
            requires: self.requires.range(ids.clone()).copied().collect(),
            ..EdgePage::default()
        };
        if let Some(assignment) = self.assignment.as_deref().filter(|row| row.has_edges()) {
            let [before, after] = [&assignment.requires_before, &assignment.requires_after]
                .map(|list| symmetric_difference(page.requires.iter(), list.range(ids.clone())));
            (page.before_differs, page.after_differs) = (before.into(), after.into());
        }
        (page != EdgePage::default()).then_some(page)
    }

    /// Empties the lists that pages hold.
    pub fn clear_edges(&mut self) {
        self.requires = IdSet::default();
        if let Some(assignment) = self.assignment.as_deref_mut().filter(|row| row.has_edges()) {
            assignment.requires_before = IdSet::default();
            assignment.requires_after = IdSet::default();
        }
    }

    /// Undoes [`InstanceRow::clear_edges`].
    pub fn restore_edges<'p>(&mut self, pages: impl Iterator<Item = &'p EdgePage>) {
        let (mut requires, mut before, mut after) = (Vec::new(), Vec::new(), Vec::new());
        for page in pages {
            requires.extend_from_slice(&page.requires);
            let ids = page.requires.iter();
            before.extend(symmetric_difference(
                ids.clone(),
                page.before_differs.iter(),
            ));
            after.extend(symmetric_difference(ids, page.after_differs.iter()));
        }
        self.requires = requires.into();
        if let Some(assignment) = self.assignment.as_deref_mut().filter(|row| row.has_edges()) {
            assignment.requires_before = before.into();
            assignment.requires_after = after.into();
        }
    }
}

impl AssignmentRow {
    fn has_edges(&self) -> bool {
        self.action != Action::Probe
    }
}

/// Returns the ids that are in exactly one of two sorted lists, in ascending order.
fn symmetric_difference<'a>(
    left: impl Iterator<Item = &'a InstanceId>,
    right: impl Iterator<Item = &'a InstanceId>,
) -> Vec<InstanceId> {
    let (mut ids, mut right) = (Vec::new(), right.copied().peekable());
    for id in left {
        ids.extend(std::iter::from_fn(|| right.next_if(|other| other < id)));
        if right.next_if_eq(id).is_none() {
            ids.push(*id);
        }
    }
    ids.extend(right);
    ids
}

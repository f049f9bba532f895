//! Modifies the dependencies of instances, and writes the rows that hold dependency lists.
//!
//! A long list moves out of its owner's row in the first entry at [`Feature::EdgeRows`] that writes
//! that row. The rows of an entry are stored atomically, so no list is ever partly moved.

use crate::context::ApplyContext;
use crate::id::{InstanceId, ResourceId};
use crate::level::Feature;
use crate::row::{EdgePage, IdSet, RowKey, RowValue};
use crate::state::State;
use crate::state::displacement::may_delete_before_create;

impl ApplyContext<'_> {
    /// Sets an instance's dependencies, skipping instances that no longer exist.
    pub(crate) fn set_requires(&mut self, id: InstanceId, mut requires: IdSet<InstanceId>) {
        let exists = |required: &InstanceId| self.state.instances.contains_key(required);
        if !requires.iter().all(exists) {
            requires = requires.iter().copied().filter(exists).collect();
        }
        let row = &mut self.state.instance_mut(id).row;
        if row.requires == requires {
            return;
        }
        let (owner, busy) = (row.resource, row.in_flight().is_some());
        let before = std::mem::replace(&mut row.requires, requires.clone());
        self.touched.instances.insert(id);
        for added in requires.difference(&before) {
            self.index_edge(id, added, true, busy);
        }
        for removed in before.difference(&requires) {
            self.index_edge(id, removed, false, busy);
        }
        self.enqueue(owner);
    }

    /// Adds or removes a single dependency, in a time that does not depend on the number of others.
    pub(crate) fn set_edge(&mut self, id: InstanceId, required: InstanceId, exists: bool) {
        let row = &mut self.state.instance_mut(id).row;
        let has_changed = if exists {
            row.requires.insert(required)
        } else {
            row.requires.remove(&required)
        };
        if !has_changed {
            return;
        }
        let (owner, busy) = (row.resource, row.in_flight().is_some());
        if self.state.edges.pages.contains_key(&id) {
            let number = EdgePage::number_of(required);
            self.touched.edge_pages.insert((id, number));
        } else {
            self.touched.instances.insert(id);
        }
        self.index_edge(id, required, exists, busy);
        self.enqueue(owner);
    }

    fn index_edge(&mut self, id: InstanceId, required: InstanceId, exists: bool, busy: bool) {
        if exists {
            self.state.required_by.insert(required, id);
        } else {
            self.state.required_by.remove(required, id);
        }
        if busy {
            self.count_busy(required, exists);
        }
        // The deletion of an obsolete instance waits for its dependents.
        if let Some(instance) = self.state.instances.get(&required)
            && (instance.unwanted || !instance.row.is_current())
        {
            let owner = instance.row.resource;
            if exists {
                self.enqueue(owner);
            } else if may_delete_before_create(self.state, required) {
                self.examine(required, true);
            } else {
                let is_free = !self.state.required_by.has_dependents(required);
                let may_delete = is_free && instance.row.is_present();
                self.examine(required, may_delete);
            }
        }
    }

    /// Removes the edges from `requirers` to an instance whose early deletion starts. Returns the
    /// dependents that were detached.
    ///
    /// If the dependents exceed this entry's limit, they all stay attached until the instance is
    /// removed. An edge can only delay another attempt to delete the instance, never hasten one.
    pub(crate) fn detach_requirers(
        &mut self,
        id: InstanceId,
        requirers: &[InstanceId],
    ) -> Box<[InstanceId]> {
        if !self.reserve_detaches(requirers.len()) {
            return Box::default();
        }
        for requirer in requirers {
            self.set_edge(*requirer, id, false);
        }
        requirers.into()
    }

    /// Removes all edges to an instance that is leaving the state.
    ///
    /// Beyond this entry's limit, an edge is removed only from memory where that is possible. The
    /// dependent's stored row keeps the id until its next write, and loading drops the id.
    pub(super) fn detach_from_removed(&mut self, id: InstanceId) {
        let requirers: Vec<InstanceId> = self.state.requirers_of(id).collect();
        for requirer in requirers {
            if self.reserve_detaches(1) || needs_prompt_detach(self.state, requirer) {
                self.set_edge(requirer, id, false);
            } else {
                self.state.instance_mut(requirer).row.requires.remove(&id);
                self.state.required_by.remove(id, requirer);
            }
        }
    }

    fn reserve_detaches(&mut self, count: usize) -> bool {
        let Some(left) = self.detaches_left.checked_sub(count) else {
            return !self.state.has(Feature::EdgeRows);
        };
        self.detaches_left = left;
        true
    }

    /// Records that a revision has changed the resource's declared dependencies.
    pub(crate) fn touch_declared_edges(&mut self, id: ResourceId) {
        if self.state.edges.declared.contains(&id) {
            self.touched.declared_edges.insert(id);
        }
    }

    /// Writes or deletes a resource's row. `has_new_edges` is set if its declared dependencies
    /// have changed.
    pub(super) fn write_resource(&mut self, id: ResourceId, has_new_edges: bool) {
        let limit = self.state.max_inline_edges();
        let resource = self.state.resources.get(&id);
        let mut row = resource.map(|resource| Box::new(resource.row.clone()));
        if let Some(row) = row.as_mut().filter(|row| row.requires.len() > limit) {
            let edges = row.take_edges();
            if self.state.edges.declared.insert(id) || has_new_edges {
                let value = RowValue::DeclaredEdges(Box::new(edges));
                self.put(RowKey::DeclaredEdges(id), value);
            }
        } else if self.state.edges.declared.remove(&id) {
            self.remove(RowKey::DeclaredEdges(id));
        }
        (self.rows).insert(RowKey::Resource(id), row.map(RowValue::Resource));
    }

    /// Writes or deletes an instance's row, and those of its pages that have changed.
    pub(super) fn write_instance(&mut self, id: InstanceId) {
        let limit = self.state.max_inline_edges();
        let instance = self.state.instances.get(&id);
        let mut row = instance.map(|instance| Box::new(instance.row.clone()));
        let stored = self.state.edges.pages.get(&id);
        let is_long = |list: &IdSet<InstanceId>| list.len() > limit;
        if stored.is_some()
            || row
                .as_ref()
                .is_some_and(|row| row.edge_lists().any(is_long))
        {
            let numbers = row.as_ref().map(|row| row.edge_page_numbers());
            let mut numbers = numbers.unwrap_or_default();
            numbers.extend(stored.into_iter().flat_map(|pages| pages.keys()));
            for number in numbers {
                self.write_edge_page(id, number);
            }
            if let Some(row) = &mut row {
                row.clear_edges();
            }
        }
        (self.rows).insert(RowKey::Instance(id), row.map(RowValue::Instance));
    }

    /// Writes or deletes a page, if it differs from the stored page.
    pub(super) fn write_edge_page(&mut self, id: InstanceId, number: u64) {
        let instance = self.state.instances.get(&id);
        let page = instance.and_then(|instance| instance.row.edge_page(number));
        let stored = self.state.edges.pages.entry(id).or_default();
        if stored.get(&number) != page.as_ref() {
            match &page {
                Some(page) => stored.insert(number, page.clone()),
                None => stored.remove(&number),
            };
            let value = page.map(|page| RowValue::EdgePage(Box::new(page)));
            self.rows.insert(RowKey::EdgePage(id, number), value);
        }
        if stored.is_empty() {
            self.state.edges.pages.remove(&id);
        }
    }
}

/// Returns whether losing a dependency can change what the rules decide for the instance, or must
/// be written because the instance has pages.
fn needs_prompt_detach(state: &State, id: InstanceId) -> bool {
    let instance = state.instance(id);
    let may_settle =
        state.resource(instance.row.resource).unsettled == 0 && state.wanted_unless_cascaded(id);
    may_settle
        || instance.cascade_delete
        || instance.row.assignment.is_some()
        || instance.row.is_unknown()
        || state.edges.pages.contains_key(&id)
}

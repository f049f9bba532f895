//! Updates a resource's desired state: its definition, dependencies and parameter usage. All
//! changes to desired state go through this module.

use crate::command::{ConsentScope, Policy, SetResource};
use crate::context::ApplyContext;
use crate::id::{ResourceId, Revision, StackId, Text};
use crate::permit::inherit::pending_grant;
use crate::permit::{GrantUpdate, needs_grant};
use crate::row::{DesiredExtras, DesiredRow, ResourceRow, RowKey, RowValue, Sparse};
use crate::rules::legacy;
use crate::rules::moved::move_targets;
use crate::state::{Resource, State};

/// Converts a submitted resource to its stored form.
pub(crate) fn desired_row(item: &SetResource, revision: Revision) -> DesiredRow {
    let definition = item.definition.as_ref();
    DesiredRow {
        definition: definition.map(|definition| definition.digest),
        fragment: item.fragment.digest,
        traits: definition
            .map(|definition| definition.traits)
            .unwrap_or_default(),
        revision,
        extras: Sparse::new(DesiredExtras {
            depends_on: definition
                .map(|definition| definition.depends_on.clone().into())
                .unwrap_or_default(),
            parameters_used: item.parameters_used.clone().into(),
            policy: definition
                .map(|definition| &definition.policy)
                .filter(|policy| **policy != Default::default())
                .map(|policy| Box::new(policy.clone())),
            had_no_object: false,
        }),
    }
}

/// Returns whether `after` removes a path from the resource's `ignore_changes`. The object may have
/// drifted at that path, so it may need an update even though its definition is unchanged.
fn ignores_less(before: Option<&DesiredRow>, after: Option<&DesiredRow>) -> bool {
    fn paths(row: &DesiredRow) -> &[Text] {
        row.policy.as_deref().map_or(&[], |it| &it.ignore_changes)
    }
    let after = after.filter(|row| row.definition.is_some());
    before.zip(after).is_some_and(|(before, after)| {
        let is_ignored = |path| paths(after).iter().any(|it| it.is_empty() || it == path);
        !paths(before).iter().all(is_ignored)
    })
}

impl ApplyContext<'_> {
    /// Builds the row that holds a resource's desired state. The resource's definition and template
    /// fragment are stored separately and reference-counted. The returned row owns one reference to
    /// each.
    pub(crate) fn intern_item(&mut self, item: &SetResource, revision: Revision) -> DesiredRow {
        if let Some(definition) = &item.definition {
            self.intern_definition(definition);
        }
        self.intern_blob(&item.fragment);
        desired_row(item, revision)
    }

    /// Sets a resource's desired state, and saves the previous state so that `revision` can be
    /// rolled back. Returns the number of dependency edges removed and added.
    ///
    /// The caller must already have incremented the reference counts of the stored content that
    /// `desired` uses, such as its definition.
    pub(crate) fn set_desired(
        &mut self,
        stack: StackId,
        name: &Text,
        mut desired: Option<DesiredRow>,
        revision: Revision,
        consent: ConsentScope,
    ) -> usize {
        let id = match self.state.stack(stack).names.get(name) {
            Some(id) => *id,
            None if desired.is_none() => return 0,
            None => self.add_resource(stack, name),
        };
        let resource = self.state.resource_mut(id);
        if resource.row.desired.is_none() && desired.is_none() {
            return 0;
        }

        let grant = pending_grant(self.state, id, self.index);
        let was_stateless = self.state.resource(id).settled && !needs_grant(self.state, id);
        let current = self.state.resource(id).current;
        let has_object = |current| self.state.instance(current).row.seen_present;
        let had_no_object = needs_grant(self.state, id)
            && !current.is_some_and(has_object)
            && !self.state.resource(id).has_deposed();
        let submission = legacy::submission(self.state, id, consent);
        self.unsettle(id);
        let is_wanted = |desired: &DesiredRow| desired.definition.is_some();
        self.end_fallback(id, desired.as_ref().is_some_and(is_wanted));
        if let Some(desired) = desired.as_mut().filter(|desired| is_wanted(desired)) {
            self.update_moved_from(id, desired);
        }
        let keeps_edges = has_same_edges(self.state, id, desired.as_ref());
        let declared = self.state.resource(id).desired();
        let depends_on = [declared, desired.as_ref()].map(|row| row.map(|row| &row.depends_on));
        if !keeps_edges || depends_on[0] != depends_on[1] {
            self.touch_declared_edges(id);
        }
        self.unlink(id);
        let dropped = if keeps_edges { 0 } else { self.drop_edges(id) };
        let resource = self.state.resource_mut(id);
        if let Some(definition) = &resource.row.desired
            && definition.definition.is_some()
        {
            resource.row.last_policy = definition.policy.clone();
        }
        let mut before = std::mem::replace(&mut resource.row.desired, desired);
        if let Some(before) = before.as_mut().filter(|_| had_no_object) {
            before.extras.edit(|extras| extras.had_no_object = true);
        }
        if resource.definition().is_none() {
            resource.row.extras.edit(|extras| extras.import = None);
        }
        let is_changed =
            resource.definition() != before.as_ref().and_then(|before| before.definition);
        // A rollback has nothing to undo in an object whose definition has stayed the same.
        let reveals_changes = (is_changed || consent != ConsentScope::Rollback)
            && ignores_less(before.as_ref(), resource.row.desired.as_ref());
        let was_protected = before.as_ref().is_some_and(DesiredRow::is_protected);
        // Clone the resource's own `Arc<str>`, so that the undo record shares that allocation.
        let name = resource.row.name.clone();
        self.record_undo(stack, name, before, revision);
        self.link(id);
        let added = if keeps_edges { 0 } else { self.add_edges(id) };
        if let Some(submission) = submission.filter(|_| is_changed) {
            legacy::start_submitted_change(self, id, submission);
        }
        if is_changed || reveals_changes {
            self.update_grants(GrantUpdate::Revised(id, consent, grant));
        } else if was_stateless && self.state.resource(id).row.grant.is_some() {
            // The grant of a finished change was kept only because it permitted nothing.
            self.update_grants(GrantUpdate::Unedited(id));
        }
        if reveals_changes {
            self.force_update(id);
        }
        if was_protected && consent == ConsentScope::Submission {
            self.renew_unprotected(id);
        }
        self.resubmit_resource(id, consent);
        self.touch_resource(id);
        self.enqueue(id);
        dropped + added
    }

    /// Updates `moved_from`, which records a rename, when a resource is declared.
    ///
    /// For a rename from A to B, the first declaration of B sets the field. Later changes to B
    /// preserve it, because they may arrive before the instances have moved. Declaring A again
    /// cancels the rename, because A is then a new resource.
    fn update_moved_from(&mut self, id: ResourceId, desired: &mut DesiredRow) {
        let resource = self.state.resource(id);
        if resource.definition().is_some() {
            return desired.set_moved_from(resource.moved_from().cloned());
        }
        let (stack, name) = (resource.row.stack, resource.row.name.clone());
        let targets: Vec<ResourceId> = move_targets(self.state, id).collect();
        for target in targets {
            self.state
                .stack_mut(stack)
                .moved
                .remove(&(name.clone(), target));
            if let Some(desired) = &mut self.state.resource_mut(target).row.desired {
                desired.set_moved_from(None);
            }
            self.touch_resource(target);
        }
    }

    fn add_resource(&mut self, stack: StackId, name: &Text) -> ResourceId {
        let id = self.next_resource();
        let row = ResourceRow {
            stack,
            name: name.clone(),
            desired: None,
            last_policy: None,
            requires: Box::default(),
            grant: None,
            cause: None,
            extras: Sparse::default(),
        };
        self.state.resources.insert(id, Resource::new(row));
        self.state.stack_mut(stack).names.insert(name.clone(), id);
        self.touch_resource(id);
        self.schedule_stack_check(stack);
        id
    }

    /// Removes all dependency edges of a resource and returns the number removed.
    fn drop_edges(&mut self, id: ResourceId) -> usize {
        let resource = self.state.resource_mut(id);
        let requires = std::mem::take(&mut resource.row.requires);
        resource.unsettled = 0;
        for required in &requires {
            self.state.dependents.remove(*required, id);
            // A reference to an undeclared name creates a placeholder resource. This may have been
            // the last such reference, so queue the placeholder for possible removal.
            let other = self.state.resource(*required);
            if other.desired().is_none() && other.current.is_none() && !other.has_deposed() {
                self.enqueue(*required);
            }
        }
        requires.len()
    }

    /// Adds the dependency edges of a resource's desired state and returns the number added.
    fn add_edges(&mut self, id: ResourceId) -> usize {
        let resource = self.state.resource(id);
        let stack = resource.row.stack;
        let Some(desired) = resource.desired() else {
            return 0;
        };
        let mut names = self.state.stack(stack).names.cursor();
        let mut requires = Vec::with_capacity(required_names(self.state, desired).count());
        let mut missing = Vec::new();
        for name in required_names(self.state, desired) {
            match names.get(name) {
                Some(required) => requires.push(*required),
                None => missing.push(name.clone()),
            }
        }
        for name in missing {
            requires.push(self.resource_or_placeholder(stack, &name));
        }
        requires.sort();
        requires.dedup();
        let mut unsettled = 0;
        for required in &requires {
            self.state.dependents.insert(*required, id);
            unsettled += u32::from(!self.state.sees_as_settled(*required, id));
        }
        let count = requires.len();
        let resource = self.state.resource_mut(id);
        resource.unsettled = unsettled;
        resource.row.requires = requires.into();
        count
    }

    /// Removes a resource's desired state from the stack's lookup tables, such as
    /// `parameter_users`.
    fn unlink(&mut self, id: ResourceId) {
        let resource = self.state.resource(id);
        let stack_id = resource.row.stack;
        let (parameters, defined) = match resource.desired() {
            Some(desired) => (
                desired.parameters_used.clone(),
                desired.definition.is_some(),
            ),
            None => (Box::default(), false),
        };
        let moved_from = resource.moved_from().cloned();
        let stack = self.state.stack_mut(stack_id);
        for parameter in parameters {
            stack.parameter_users.remove(&(parameter, id));
        }
        if let Some(name) = moved_from {
            stack.moved.remove(&(name, id));
        }
        stack.protected.remove(&id);
        stack.hooked.remove(&id);
        stack.desired -= u64::from(defined);
        self.schedule_stack_check(stack_id);
    }

    /// Adds a resource to its stack's lookup tables, such as which resources use each parameter.
    /// The entries are derived from the resource's desired state.
    fn link(&mut self, id: ResourceId) {
        let resource = self.state.resource(id);
        let stack_id = resource.row.stack;
        let Some(desired) = resource.desired() else {
            return;
        };
        let parameters = desired.parameters_used.clone();
        let definition = desired.definition;
        let protect = resource.policy().is_some_and(|policy| policy.protect);
        let hooked = resource.policy().is_some_and(Policy::reacts_to_submission);
        let moved_from = resource.moved_from().cloned();
        let stack = self.state.stack_mut(stack_id);
        for parameter in parameters {
            stack.parameter_users.insert((parameter, id));
        }
        if definition.is_none() {
            return;
        }
        stack.desired += 1;
        if protect {
            stack.protected.insert(id);
        }
        if hooked {
            stack.hooked.insert(id);
        }
        if let Some(name) = moved_from {
            stack.moved.insert((name, id));
        }
    }

    /// Returns the resource called `name`, or adds an empty placeholder if the stack has no such
    /// resource.
    ///
    /// The placeholder lets other resources depend on an undeclared name. A placeholder never
    /// becomes ready, so those resources wait and report the missing name.
    pub(super) fn resource_or_placeholder(&mut self, stack: StackId, name: &Text) -> ResourceId {
        match self.state.stack(stack).names.get(name) {
            Some(id) => *id,
            None => self.add_resource(stack, name),
        }
    }

    /// Saves `before`, a resource's previous desired state, so that `revision` can be rolled back.
    /// Saves nothing for revision 1, because the stack was empty before it.
    fn record_undo(
        &mut self,
        stack: StackId,
        name: Text,
        before: Option<DesiredRow>,
        revision: Revision,
    ) {
        let undo = self.state.stack_mut(stack).history.get_mut(&revision);
        let Some(undo) = undo.filter(|_| revision > Revision(1)) else {
            if let Some(before) = before {
                self.drop_desired(&before);
            }
            return;
        };
        if undo.items.contains_key(&name) {
            // This revision has already changed the resource once. A rollback must restore the
            // state from before that first change, so keep the existing undo record.
            if let Some(before) = before {
                self.drop_desired(&before);
            }
            return;
        }
        let before = before.map(Box::new);
        undo.items.insert(name.clone(), before.clone());
        self.put(RowKey::Undo(stack, revision, name), RowValue::Undo(before));
    }
}

/// Returns whether `desired` has the same dependencies as the current desired state. This is
/// the common case, since most changes only affect properties.
fn has_same_edges(state: &State, id: ResourceId, desired: Option<&DesiredRow>) -> bool {
    let before = state.resource(id).desired();
    let (Some(before), Some(after)) = (before, desired) else {
        return false;
    };
    before.definition.is_some()
        && after.definition.is_some()
        && required_names(state, before).eq(required_names(state, after))
}

/// Returns the names of the dependencies of `desired`, possibly with duplicates.
fn required_names<'a>(state: &'a State, desired: &'a DesiredRow) -> impl Iterator<Item = &'a Text> {
    let definition = desired.definition;
    let references =
        definition.map(|definition| &state.catalogue.definition(definition).references);
    let referred = references.into_iter().flatten();
    let depends_on = desired.depends_on.iter();
    depends_on.chain(referred.map(|reference| &reference.resource))
}

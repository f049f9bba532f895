//! An in-memory `StackReader` implementation for tests.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering},
};

use anneal_definition::{Lookup, nested::MemberHealth};
use anneal_provider_core::Registry;
use anneal_statemachine::{
    command::{Difference, StackOptions},
    digest::Digest,
    id::{Revision, StackId, Text},
    row::{DefinitionRow, DesiredExtras, DesiredRow, RevisionRow, Sparse},
};
use bytes::Bytes;

use crate::submission::{
    error::SubmitError,
    reader::{AppliedObject, CurrentStack, DesiredPage, PAGE, StackReader},
};

/// Stores the single stack `default/web` and its revision history.
#[derive(Default)]
pub(crate) struct FakeStore {
    rows_read: AtomicUsize,
    revision: u64,
    settled: u64,
    options: StackOptions,
    head: Option<Digest>,
    parameters: Option<Digest>,
    desired: BTreeMap<Text, DesiredRow>,
    blobs: BTreeMap<Digest, Bytes>,
    definitions: BTreeMap<Digest, DefinitionRow>,
    revisions: BTreeMap<u64, RevisionRow>,
    past: BTreeMap<(u64, Text), Option<DesiredRow>>,
}

impl FakeStore {
    /// Creates a stack with `difference` as its first revision, already settled.
    pub(crate) fn with(difference: Difference) -> Self {
        let mut store = Self::default();
        store.apply(difference);
        store.settled = 1;
        store
    }

    /// Applies a change as the state machine would.
    pub(crate) fn apply(&mut self, difference: Difference) {
        self.revision += 1;
        let before = RevisionRow {
            record: None,
            follows_unfinished: false,
            head: self.head,
            parameters: self.parameters,
            options: self.options.clone(),
            wall_ms: 0,
            rollback_to: None,
            author: None,
            trace: None,
        };
        self.revisions.insert(self.revision, before);
        for set in difference.set {
            let definition = set.definition.as_ref();
            let row = DesiredRow {
                definition: definition.map(|definition| definition.digest),
                fragment: set.fragment.digest,
                extras: Sparse::new(DesiredExtras {
                    depends_on: definition
                        .map_or_else(Box::default, |d| d.depends_on.clone().into()),
                    parameters_used: set.parameters_used.into(),
                    policy: definition.map(|it| Box::new(it.policy.clone())),
                    had_no_object: false,
                }),
                traits: definition
                    .map(|definition| definition.traits)
                    .unwrap_or_default(),
                revision: Revision(self.revision),
            };
            self.blobs.insert(set.fragment.digest, set.fragment.bytes);
            if let Some(definition) = set.definition {
                let definition_row = DefinitionRow {
                    type_name: definition.type_name,
                    references: definition.references.into(),
                    body: definition.body,
                };
                self.definitions.insert(definition.digest, definition_row);
            }
            let before = self.desired.insert(set.name.clone(), row);
            self.record_history(set.name, before);
        }
        for name in difference.remove {
            let before = self.desired.remove(&name);
            self.record_history(name, before);
        }
        for blob in difference.head.iter().chain(&difference.parameters) {
            self.blobs.insert(blob.digest, blob.bytes.clone());
        }
        self.head = difference.head.map(|blob| blob.digest).or(self.head);
        self.parameters = difference
            .parameters
            .map(|blob| blob.digest)
            .or(self.parameters);
        self.options = difference.options.unwrap_or(self.options.clone());
    }

    /// Records a resource's previous state. The first revision has no history.
    fn record_history(&mut self, name: Text, before: Option<DesiredRow>) {
        if self.revision > 1 {
            self.past.insert((self.revision, name), before);
        }
    }

    /// Returns the desired resources without their revision numbers.
    pub(crate) fn content(&self) -> Vec<(Text, Option<Digest>, Digest)> {
        self.desired
            .iter()
            .map(|(name, row)| (name.clone(), row.definition, row.fragment))
            .collect()
    }

    /// Returns how many resource declarations (`DesiredRow`) were read, and resets the count.
    pub(crate) fn take_rows_read(&self) -> usize {
        self.rows_read.swap(0, Ordering::Relaxed)
    }

    /// Discards the history of `revision`.
    pub(crate) fn forget(&mut self, revision: u64) {
        self.revisions.remove(&revision);
    }
}

impl StackReader for FakeStore {
    fn stack(&self, namespace: &str, name: &str) -> Option<CurrentStack> {
        let now = CurrentStack {
            id: StackId(1),
            revision: Revision(self.revision),
            idle_revisions: 0,
            settled_revision: Revision(self.settled),
            undo_target: Revision(self.settled),
            options: self.options.clone(),
            head: self.head,
            parameters: self.parameters,
            deleting: false,
            paused: false,
            stop: None,
            has_pending_changes: false,
        };
        (self.revision > 0 && namespace == "default" && name == "web").then_some(now)
    }

    fn resource_names(&self, _: StackId) -> Vec<Text> {
        self.desired.keys().cloned().collect()
    }

    fn applied_objects(&self, _: StackId, _: &str) -> Vec<AppliedObject> {
        Vec::new()
    }

    fn is_converged(&self, _: StackId) -> bool {
        self.settled == self.revision
    }

    fn desired(&self, _: StackId, resource: &str) -> Option<DesiredRow> {
        self.rows_read.fetch_add(1, Ordering::Relaxed);
        self.desired.get(resource).cloned()
    }

    fn desired_after(&self, _: StackId, after: Option<&Text>) -> DesiredPage {
        let desired: Vec<_> = self
            .desired
            .iter()
            .filter(|(name, _)| after.is_none_or(|after| *name > after))
            .take(PAGE)
            .map(|(name, row)| (name.clone(), row.clone()))
            .collect();
        self.rows_read.fetch_add(desired.len(), Ordering::Relaxed);
        let last = desired.last().map(|(name, _)| name.clone());
        DesiredPage { desired, last }
    }

    fn dependents(&self, _: StackId, resource: &str) -> Vec<Text> {
        let requires = |row: &DesiredRow| {
            let references = row
                .definition
                .map(|digest| self.definitions[&digest].references.clone());
            references.is_some_and(|all| all.iter().any(|one| &*one.resource == resource))
                || row.depends_on.iter().any(|name| &**name == resource)
        };
        self.desired
            .iter()
            .filter(|(_, row)| requires(row))
            .map(|(name, _)| name.clone())
            .collect()
    }

    fn users_of_parameter(&self, _: StackId, parameter: &str) -> Vec<Text> {
        let uses = |row: &DesiredRow| row.parameters_used.iter().any(|used| &**used == parameter);
        let users = self.desired.iter().filter(|(_, row)| uses(row));
        users.map(|(name, _)| name.clone()).collect()
    }

    fn may_exist(&self, stack: StackId, resource: &str) -> bool {
        let desired = self.desired(stack, resource);
        desired.is_some_and(|desired| desired.definition.is_some())
    }

    fn ids(&self, _stack: StackId, _resource: &str) -> Vec<String> {
        Vec::new()
    }

    fn lookup<'a>(&'a self, _: &'a Registry, _: StackId) -> Box<dyn Lookup + 'a> {
        Box::new(crate::submission::UnknownValues)
    }

    fn member_health(&self, _: StackId, _: &str) -> BTreeMap<String, MemberHealth> {
        BTreeMap::new()
    }

    fn undeleted_type(&self, _: StackId, _: &str) -> Option<Text> {
        None
    }

    fn is_id_in_use(&self, _type_name: &str, _physical_id: &str) -> bool {
        false
    }

    fn owner_states(&self, _: &str, _: u32, _: &str) -> Result<Vec<Bytes>, SubmitError> {
        Ok(Vec::new())
    }

    fn blob(&self, digest: Digest) -> Result<Bytes, SubmitError> {
        let blob = self.blobs.get(&digest).cloned();
        blob.ok_or_else(|| SubmitError::storage("no such blob"))
    }

    fn definition(&self, digest: Digest) -> Result<DefinitionRow, SubmitError> {
        let definition = self.definitions.get(&digest).cloned();
        definition.ok_or_else(|| SubmitError::storage("no such definition"))
    }

    fn revision(&self, _: StackId, revision: Revision) -> Result<Option<RevisionRow>, SubmitError> {
        Ok(self.revisions.get(&revision.0).cloned())
    }

    fn resource_history(
        &self,
        _: StackId,
        revision: Revision,
    ) -> Result<Vec<(Text, Option<DesiredRow>)>, SubmitError> {
        let of = self.past.iter().filter(|((of, _), _)| *of == revision.0);
        Ok(of
            .map(|((_, name), row)| (name.clone(), row.clone()))
            .collect())
    }
}

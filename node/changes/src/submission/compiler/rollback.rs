//! Computes a rollback from the history of the revisions made since the target. Revisions are
//! undone newest first, so each item ends up with the value that it had at the target. This module
//! only reads stored rows.

mod batches;

use std::collections::BTreeMap;

use anneal_definition::{
    DependencyGraph, Frontend,
    nested::{UndoneRollouts, reject_on_rollback},
};
use anneal_statemachine::{
    command::{Blob, Definition, Difference, Policy, SetResource},
    digest::{Digest, definition_digest},
    id::{Revision, StackId, Text},
    row::DesiredRow,
};

use super::prepare::stored_parameters as values_now;
use crate::submission::{
    blobs::{encode_parameters, read_parameters, stored_head},
    error::SubmitError,
    reader::{CurrentStack, StackReader, each_desired},
};

/// Returns the difference that takes the stack from its newest revision back to `to`.
///
/// # Errors
/// Returns an error if the history since `to` is no longer retained, or storage cannot be read.
pub fn rollback_difference(
    frontend: &dyn Frontend,
    stored: &dyn StackReader,
    current: &CurrentStack,
    to: Revision,
) -> Result<Difference, SubmitError> {
    if to == Revision(0) {
        return Ok(remove_all(stored, current));
    }
    RollbackTarget::load(stored, current, to)?.difference(frontend, stored, current)
}

/// A stack's declaration at an earlier revision.
pub struct PastDeclaration {
    pub head: Option<Digest>,
    pub parameters: Option<Digest>,
    /// The resources as of the past revision, limited to those that changed afterwards. `None`
    /// marks a resource that did not exist yet.
    pub resources: BTreeMap<Text, Option<DesiredRow>>,
}

/// Reconstructs the stack's declaration at revision `at`.
///
/// # Errors
/// Returns an error if the history since `at` is no longer retained, or storage cannot be read.
pub fn declaration_at(
    stored: &dyn StackReader,
    current: &CurrentStack,
    at: Revision,
) -> Result<PastDeclaration, SubmitError> {
    let target = RollbackTarget::load(stored, current, at)?;
    Ok(PastDeclaration {
        head: target.head,
        parameters: target.parameters,
        resources: target.resources,
    })
}

/// Returns the rollback to revision 0, which removes every resource.
fn remove_all(stored: &dyn StackReader, current: &CurrentStack) -> Difference {
    let mut remove = Vec::new();
    each_desired(stored, current.id, |name, _| remove.push(name));
    Difference {
        remove,
        ..Difference::default()
    }
}

/// The old values that a rollback restores. Covers everything that changed after the target
/// revision.
///
/// Stack options are excluded, so that `on_failure: rollback` still applies to the next change.
struct RollbackTarget {
    head: Option<Digest>,
    parameters: Option<Digest>,
    resources: BTreeMap<Text, Option<DesiredRow>>,
}

impl RollbackTarget {
    fn load(
        stored: &dyn StackReader,
        current: &CurrentStack,
        to: Revision,
    ) -> Result<Self, SubmitError> {
        let mut target = Self {
            head: current.head,
            parameters: current.parameters,
            resources: BTreeMap::new(),
        };
        for undone in (to.0 + 1..=current.revision.0).rev().map(Revision) {
            target.undo(stored, current.id, undone)?;
        }
        Ok(target)
    }

    fn undo(
        &mut self,
        stored: &dyn StackReader,
        stack: StackId,
        undone: Revision,
    ) -> Result<(), SubmitError> {
        // Read the revision row last. Pruning deletes it before the resource history, so if the row
        // still exists, the history that was read is complete.
        let past = stored.resource_history(stack, undone)?;
        let replaced = stored
            .revision(stack, undone)?
            .ok_or(SubmitError::RevisionGone(undone.0.saturating_sub(1)))?;
        self.head = replaced.head;
        self.parameters = replaced.parameters;
        self.resources.extend(past);
        Ok(())
    }

    fn difference(
        mut self,
        frontend: &dyn Frontend,
        stored: &dyn StackReader,
        current: &CurrentStack,
    ) -> Result<Difference, SubmitError> {
        let (parameters, rollouts) = self.restore_parameters(frontend, stored, current)?;
        let mut set = Vec::new();
        if !rollouts.is_empty() {
            set = self.keep_batches(stored, current, &rollouts)?;
        }
        let mut remove = Vec::new();
        for (name, earlier) in self.resources {
            let latest = stored.desired(current.id, &name);
            match (earlier, latest) {
                (None, None) => {}
                (None, Some(_)) => remove.push(name),
                (Some(earlier), latest)
                    if latest
                        .as_ref()
                        .is_some_and(|latest| is_same_desired_state(latest, &earlier)) => {}
                (Some(earlier), _) => set.push(restore_resource(stored, name, earlier)?),
            }
        }
        Ok(Difference {
            set: sort_by_dependencies(set),
            remove,
            head: restore_blob(stored, current.head, self.head)?,
            parameters,
            ..Difference::default()
        })
    }

    /// Returns the parameter values that a rollback restores, and the rolling updates that it
    /// undoes. Provider secrets, batch settings and the record of processed signals are kept.
    fn restore_parameters(
        &self,
        frontend: &dyn Frontend,
        stored: &dyn StackReader,
        current: &CurrentStack,
    ) -> Result<(Option<Blob>, UndoneRollouts), SubmitError> {
        let restored = restore_blob(stored, current.parameters, self.parameters)?;
        let (Some(restored), Some(head)) = (&restored, self.head) else {
            return Ok((restored, UndoneRollouts::default()));
        };
        let before = read_parameters(&restored.bytes)?;
        let head = stored_head(stored, head)?;
        let mut values = before.clone();
        let texts = [&*head.template, &*head.environment];
        let present = values_now(stored, current)?;
        frontend.keep_across_rollback(&mut values, &present, texts, &|policy| {
            self.had_resource(stored, current, policy)
        });
        let rollouts = UndoneRollouts::find(&mut values, &present);
        let merged = (values != before).then(|| encode_parameters(&values));
        let blob = Some(merged.unwrap_or_else(|| restored.clone()));
        let blob = blob.filter(|blob| current.parameters != Some(blob.digest));
        Ok((blob, rollouts))
    }

    /// Returns whether the resource `name` existed at the target revision.
    fn had_resource(&self, stored: &dyn StackReader, current: &CurrentStack, name: &str) -> bool {
        match self.resources.get(name) {
            Some(earlier) => earlier.is_some(),
            None => stored.desired(current.id, name).is_some(),
        }
    }
}

/// Compares two desired states, ignoring their revision numbers.
fn is_same_desired_state(latest: &DesiredRow, earlier: &DesiredRow) -> bool {
    DesiredRow {
        revision: earlier.revision,
        ..latest.clone()
    } == *earlier
}

pub fn restore_resource(
    stored: &dyn StackReader,
    name: Text,
    earlier: DesiredRow,
) -> Result<SetResource, SubmitError> {
    let definition = match earlier.definition {
        None => None,
        Some(digest) => {
            let row = stored.definition(digest)?;
            Some(Definition {
                digest,
                type_name: row.type_name,
                body: row.body,
                references: row.references.into(),
                depends_on: earlier.depends_on.to_vec(),
                policy: earlier
                    .policy
                    .as_deref()
                    .map_or_else(Policy::default, Policy::clone),
                traits: earlier.traits,
            })
        }
    };
    Ok(SetResource {
        name,
        definition,
        fragment: Blob {
            digest: earlier.fragment,
            bytes: stored.blob(earlier.fragment)?,
        },
        parameters_used: earlier.parameters_used.to_vec(),
    })
}

/// Reads the blob with the digest `earlier`, for a rollback to restore. Returns `None` if `earlier`
/// is absent or equals the current digest, `latest`.
fn restore_blob(
    stored: &dyn StackReader,
    latest: Option<Digest>,
    earlier: Option<Digest>,
) -> Result<Option<Blob>, SubmitError> {
    match earlier {
        Some(digest) if latest != Some(digest) => {
            let bytes = stored.blob(digest)?;
            Ok(Some(Blob { digest, bytes }))
        }
        _ => Ok(None),
    }
}

/// Marks the attribute values that made a revision fail as rejected, so that the next recompilation
/// does not undo the automatic rollback.
///
/// For example, a group's size may come from another resource's attribute, which can keep its bad
/// value after the rollback. Resources that depend on a rejected value report an error until the
/// value changes.
pub(crate) fn reject_failed_values(
    frontend: &dyn Frontend,
    stored: &dyn StackReader,
    current: &CurrentStack,
    difference: &mut Difference,
) -> Result<(), SubmitError> {
    let Some(blob) = &mut difference.parameters else {
        return Ok(());
    };
    let reason = format!(
        "what it is known to be now has failed in revision {}",
        current.revision
    );
    let mut values = read_parameters(&blob.bytes)?;
    let refused = reject_on_rollback(&mut values, &values_now(stored, current)?, &reason);
    if refused.is_empty() {
        return Ok(());
    }
    *blob = encode_parameters(&values);
    if current.parameters == Some(blob.digest) {
        difference.parameters = None;
    }
    for set in &mut difference.set {
        if let Some(definition) = &mut set.definition
            && refused.iter().any(|name| **name == *set.name)
            && let Some(body) = frontend.refusing(&definition.body, &reason)
        {
            definition.digest = definition_digest(&definition.type_name, &body);
            definition.body = body.into();
        }
    }
    Ok(())
}

/// Sorts resources so that dependencies come first. Dependencies outside `set` already exist.
pub(super) fn sort_by_dependencies(set: Vec<SetResource>) -> Vec<SetResource> {
    let mut needs = DependencyGraph::with_nodes(set.len());
    let positions: BTreeMap<&str, usize> = set.iter().map(|set| &*set.name).zip(0..).collect();
    for (position, set) in set.iter().enumerate() {
        let Some(definition) = &set.definition else {
            continue;
        };
        let referred = definition
            .references
            .iter()
            .map(|reference| &reference.resource);
        for name in referred.chain(&definition.depends_on) {
            if let Some(required) = positions.get(&**name) {
                needs.add(position, *required);
            }
        }
    }
    let Ok(order) = needs.order() else {
        // The dependencies form a cycle, which should be impossible in a revision that was once
        // accepted. Return the resources unsorted; the cycle is reported when the change is
        // proposed.
        return set;
    };
    let mut set: Vec<Option<SetResource>> = set.into_iter().map(Some).collect();
    order
        .into_iter()
        .filter_map(|position| set[position].take())
        .collect()
}

#[cfg(test)]
mod tests {
    use anneal_definition::{ParameterValue, ParameterValues};
    use anneal_statemachine::command::{OnFailure, Reference};
    use anneal_template::Hot;
    use serde_json::json;

    use super::*;
    use crate::submission::{
        blobs::blob,
        difference::{
            StackDeclaration, for_existing_stack, for_new_stack,
            tests::{declared, resource},
        },
        fake::FakeStore,
    };

    fn change(store: &mut FakeStore, resources: Vec<SetResource>) {
        let current = store.stack("default", "web").unwrap();
        let difference = for_existing_stack(store, &current, declared(resources));
        store.apply(difference);
    }

    #[test]
    fn rollback_undoes_several_revisions_at_once() {
        let mut first = vec![resource("a", "1"), resource("b", "1")];
        let mut store = FakeStore::with(for_new_stack(declared(first.clone())));
        let before = store.content();
        change(
            &mut store,
            vec![resource("a", "2"), resource("passing", "1")],
        );
        change(&mut store, vec![resource("a", "3"), resource("new", "1")]);
        change(&mut store, vec![resource("a", "1"), resource("new", "1")]);

        let current = store.stack("default", "web").unwrap();
        let difference = rollback_difference(&Hot, &store, &current, Revision(1)).unwrap();
        assert_eq!(
            difference.set,
            [first.remove(1)],
            "`a` already matches revision 1"
        );
        assert_eq!(difference.remove, ["new".into()]);
        store.apply(difference);
        assert_eq!(store.content(), before);
    }

    #[test]
    fn earlier_declaration_is_reconstructed() {
        let mut store = FakeStore::with(for_new_stack(declared(vec![resource("a", "1")])));
        change(&mut store, vec![resource("a", "2"), resource("new", "1")]);
        let current = store.stack("default", "web").unwrap();
        let then = declaration_at(&store, &current, Revision(1)).unwrap();
        let earlier = then.resources[&Text::from("a")].as_ref().unwrap();
        assert_eq!(earlier.fragment, blob(b"1".to_vec()).digest);
        assert_eq!(then.resources[&Text::from("new")], None);
    }

    #[test]
    fn rollback_keeps_stack_options() {
        let mut store = FakeStore::with(for_new_stack(declared(vec![resource("a", "1")])));
        let current = store.stack("default", "web").unwrap();
        let mut second = declared(vec![resource("a", "2")]);
        second.options.on_failure = OnFailure::Rollback;
        let difference = for_existing_stack(&store, &current, second);
        assert!(difference.options.is_some());
        store.apply(difference);
        let current = store.stack("default", "web").unwrap();
        let difference = rollback_difference(&Hot, &store, &current, Revision(1)).unwrap();
        assert_eq!((difference.set.len(), difference.options), (1, None));
    }

    /// Builds the hidden parameters in which a stack stores its scaling state. `processed` belongs
    /// to a scaling policy, and `scaled_ms` to a scaling group. `known` is the resolved `count` of
    /// a second group.
    fn scaled(processed: Option<u64>, scaled_ms: Option<u64>, known: u64) -> ParameterValues {
        let value = |value| ParameterValue {
            value,
            hidden: true,
            given: false,
        };
        let mut values = ParameterValues::from([
            (
                "$group.group".to_owned(),
                value(json!({"size": 1, "scaled_ms": scaled_ms})),
            ),
            ("$known.counted".to_owned(), value(json!({"count": known}))),
        ]);
        let processed =
            processed.map(|processed| ("$scaled.policy".to_owned(), value(json!(processed))));
        values.extend(processed);
        values
    }

    fn stack(values: &ParameterValues, resources: Vec<SetResource>) -> StackDeclaration {
        StackDeclaration {
            head: blob(Vec::new()),
            parameters: encode_parameters(values),
            ..declared(resources)
        }
    }

    #[test]
    fn rollback_keeps_processed_signals_and_rejects_failed_values() {
        let policy = || resource("policy", "1");
        let before = stack(&scaled(None, None, 1), vec![policy()]);
        let mut store = FakeStore::with(for_new_stack(before));
        let current = store.stack("default", "web").unwrap();
        let after = stack(
            &scaled(Some(7), Some(9), 2),
            vec![policy(), resource("more", "1")],
        );
        let difference = for_existing_stack(&store, &current, after);
        store.apply(difference);

        let current = store.stack("default", "web").unwrap();
        let mut difference = rollback_difference(&Hot, &store, &current, Revision(1)).unwrap();
        assert_eq!(difference.remove, ["more".into()]);
        let read = |difference: &Difference| {
            read_parameters(&difference.parameters.as_ref().unwrap().bytes).unwrap()
        };
        assert_eq!(read(&difference), scaled(Some(7), Some(9), 1));
        reject_failed_values(&Hot, &store, &current, &mut difference).unwrap();
        let refused = &read(&difference)["$refused.counted"].value;
        assert_eq!(refused["known"], json!({"count": 2}));
    }

    #[test]
    fn rollback_to_revision_zero_removes_all_resources() {
        let store = FakeStore::with(for_new_stack(declared(vec![resource("a", "1")])));
        let current = store.stack("default", "web").unwrap();
        let difference = rollback_difference(&Hot, &store, &current, Revision(0)).unwrap();
        assert_eq!(difference.remove, ["a".into()]);
        assert!(difference.set.is_empty() && difference.head.is_none());
    }

    #[test]
    fn rollback_to_pruned_revision_fails() {
        let mut store = FakeStore::with(for_new_stack(declared(vec![resource("a", "1")])));
        change(&mut store, vec![resource("a", "2")]);
        change(&mut store, vec![resource("a", "3")]);
        store.forget(2);
        let current = store.stack("default", "web").unwrap();
        assert_eq!(
            rollback_difference(&Hot, &store, &current, Revision(1)),
            Err(SubmitError::RevisionGone(1))
        );
        assert!(rollback_difference(&Hot, &store, &current, Revision(2)).is_ok());
    }

    #[test]
    fn restored_resources_are_in_dependency_order() {
        let mut dependent = resource("a", "1");
        let definition = dependent.definition.as_mut().unwrap();
        definition.references.push(Reference {
            resource: "z".into(),
            attribute: None,
        });
        definition.digest = anneal_statemachine::digest::definition_digest("T", b"a");
        let mut store =
            FakeStore::with(for_new_stack(declared(vec![resource("z", "1"), dependent])));
        change(&mut store, Vec::new());
        let current = store.stack("default", "web").unwrap();
        let set = rollback_difference(&Hot, &store, &current, Revision(1))
            .unwrap()
            .set;
        let names: Vec<&str> = set.iter().map(|set| &*set.name).collect();
        assert_eq!(names, ["z", "a"]);
        assert_eq!(set[0].fragment, blob(b"1".to_vec()));
    }
}

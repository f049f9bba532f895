//! The stored data about publishing a stack's state to a Terraform backend. A revision holds the
//! [`Destination`], and the stack's [`PublicationRecord`] holds the leader's progress.

mod snapshot;

use anneal_definition::{ParameterValues, source_stack::hidden};
use anneal_proto::stored::v1::Publication;
use serde_json::{Value, json};

use self::snapshot::Snapshot;

/// Name of the hidden parameter that holds the [`Destination`].
const PARAMETER: &str = "$publish";

/// Where a stack publishes its state.
#[derive(Clone, PartialEq, Eq)]
pub struct Destination {
    /// The name of the state, such as `s3:BUCKET/KEY`.
    pub name: String,
    /// The encoded backend, which may contain credentials.
    pub backend: String,
    /// The revision from which publishing was last enabled or resumed. A change of this number
    /// ends a conflict.
    pub generation: u64,
    /// The [`digest`] of Terraform's state that the plan of this generation found in the backend.
    /// The first publication may overwrite that state.
    pub replaces: Option<String>,
}

impl Destination {
    pub fn load(values: &ParameterValues) -> Option<Self> {
        let stored: Value = serde_json::from_str(values.get(PARAMETER)?.value.as_str()?).ok()?;
        let text = |name: &str| stored[name].as_str().map(str::to_owned);
        Some(Self {
            name: text("name")?,
            backend: text("backend")?,
            generation: stored["generation"].as_u64()?,
            replaces: text("replaces"),
        })
    }

    /// Stores `destination` in the parameters of a revision, or removes the stored one.
    pub fn set(values: &mut ParameterValues, destination: Option<&Self>) {
        let Some(destination) = destination else {
            values.remove(PARAMETER);
            return;
        };
        let stored = json!({
            "backend": destination.backend,
            "generation": destination.generation,
            "name": destination.name,
            "replaces": destination.replaces,
        });
        // Every string in a hidden parameter is masked wherever it occurs, so store only one.
        values.insert(PARAMETER.to_owned(), hidden(stored.to_string().into()));
    }

    /// Returns whether the stack may overwrite `content`, which is empty if no state exists.
    pub fn may_overwrite(&self, content: &[u8], progress: &Publication) -> bool {
        let is_first = progress.generation != self.generation || progress.digest.is_empty();
        if content.is_empty() {
            return is_first;
        }
        let digest = digest(content);
        digest == progress.digest
            || progress.unconfirmed.contains(&digest)
            || (is_first && self.replaces == Some(digest))
            || is_rewrite(content, progress)
    }
}

/// Returns whether Terraform has written the last published state again without changing an object
/// or an output, as an apply without changes does. Overwriting such a state loses nothing.
fn is_rewrite(content: &[u8], progress: &Publication) -> bool {
    Snapshot::parse(content).is_some_and(|state| {
        // Terraform drops the publisher's name. A state that has one comes from a stack, such as a
        // copy of this one, and two stacks must not take turns in one backend.
        state.anneal_publisher.is_none()
            // The next publication adds one to this serial, and must exceed the last publication.
            && state.serial >= progress.serial
            && state.into_digest() == progress.objects_digest
    })
}

/// Identifies the lineage, the managed objects and the outputs of a state. Returns `None` unless
/// `state` is an unencrypted state in the current format.
pub fn objects_digest(state: &[u8]) -> Option<String> {
    Snapshot::parse(state).map(Snapshot::into_digest)
}

/// Identifies a state regardless of its formatting, which some `http` servers do not keep.
pub fn digest(state: &[u8]) -> String {
    let sorted = serde_json::from_slice(state).map(|mut json: Value| {
        json.sort_all_objects();
        json.to_string()
    });
    blake3::hash(sorted.as_ref().map_or(state, String::as_bytes)).to_string()
}

/// Returns whether the lock with `id` is the cluster's. An `http` server need not name the holder,
/// so a lock without an id counts while the cluster is known to hold one.
pub fn is_own_lock(progress: &Publication, id: &str) -> bool {
    if id.is_empty() {
        return progress.lock_leader_nonce != 0 && progress.backend.starts_with("http:");
    }
    progress.lock_id == id
}

/// The revision of a stack that a published Terraform state names as its writer.
#[derive(Clone, Copy, Debug)]
pub struct PublishedRevision<'a> {
    pub cluster_id: &'a str,
    pub namespace: &'a str,
    pub stack: &'a str,
    /// Tells apart stacks of the same name.
    pub created_ms: u64,
    pub revision: u64,
}

/// A plan's access to the publication record, which the leader may change during the plan.
pub trait PublicationRecord: Send + Sync {
    fn read(&self) -> Option<Publication>;

    /// Makes a finished publication due again, so that the publisher reads the backend, records a
    /// conflict and raises the alarm. Has no effect unless this member is the leader.
    fn request_attempt(&self);

    /// Makes the publisher read the backend again after a plan has found the stack's own state
    /// there, which ends a conflict. An apply also ends the delay after a failed attempt. Has no
    /// effect unless this member is the leader.
    fn request_retry(&self, is_apply: bool);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn published() -> Value {
        let object = |name: &str| {
            json!({
                "mode": "managed", "type": "a_b", "name": name, "provider": "terraform.io",
                "instances": [{ "attributes": { "id": name, "size": 1 } }],
            })
        };
        json!({
            "version": 4, "lineage": "l", "serial": 7, "anneal_publisher": { "stack": "app" },
            "outputs": { "o": { "value": 1 } }, "resources": [object("a"), object("b")],
        })
    }

    /// Returns whether a stack may overwrite its state after Terraform has made `edit` to it.
    fn may_overwrite(edit: impl FnOnce(&mut Value)) -> bool {
        let mut state = published();
        let bytes = state.to_string().into_bytes();
        let progress = Publication {
            serial: 7,
            digest: digest(&bytes),
            objects_digest: objects_digest(&bytes).unwrap(),
            ..Publication::default()
        };
        let destination = Destination {
            name: String::new(),
            backend: String::new(),
            generation: 0,
            replaces: None,
        };
        state.as_object_mut().unwrap().remove("anneal_publisher");
        state["serial"] = 8.into();
        edit(&mut state);
        destination.may_overwrite(state.to_string().as_bytes(), &progress)
    }

    fn first_object(state: &mut Value) -> &mut Value {
        &mut state["resources"][0]["instances"][0]
    }

    #[test]
    fn rewrite_without_changes_may_be_overwritten() {
        assert!(may_overwrite(|state| state["serial"] = 7.into()));
        assert!(may_overwrite(|state| {
            state["terraform_version"] = "1.11.5".into();
            state["resources"][0]["provider"] = "opentofu.org".into();
            first_object(state)["attributes"] = json!({ "added": null, "size": 1, "id": "a" });
            let resources = state["resources"].as_array_mut().unwrap();
            resources.reverse();
            resources.push(json!({
                "mode": "data", "type": "a_b", "name": "c", "instances": [{ "attributes": {} }],
            }));
        }));
    }

    #[test]
    fn any_other_write_is_a_conflict() {
        let edits: [fn(&mut Value); 10] = [
            |state| state["serial"] = 6.into(),
            |state| state["lineage"] = "other".into(),
            |state| state["anneal_publisher"] = json!({ "stack": "other" }),
            |state| state["outputs"]["o"]["value"] = 2.into(),
            |state| state["resources"][0]["module"] = "module.m".into(),
            |state| state["resources"][0]["instances"] = json!([]),
            |state| first_object(state)["attributes"]["size"] = 2.into(),
            |state| first_object(state)["index_key"] = 0.into(),
            |state| first_object(state)["status"] = "tainted".into(),
            |state| *state = json!({ "lineage": "l", "serial": 8, "encrypted_data": "x" }),
        ];
        for (index, edit) in edits.into_iter().enumerate() {
            assert!(!may_overwrite(edit), "edit {index}");
        }
    }
}

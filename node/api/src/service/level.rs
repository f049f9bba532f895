//! Lists the resources at a single nesting level: the top level of a stack, a nested template, or a
//! group.
//!
//! Nested templates and groups appear as entries even if they have no resource row of their own.

use anneal_changes::submission::{StackReader as _, SubmitError, read_fragment};
use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    command::{Hook, StackAction},
    digest::Digest,
    id::{InstanceId, ResourceId, StackId, Text},
    message::Message,
    outcome::WaitReason,
    row::{LastAction, ReportedDrift},
    view::Phase,
};
use anneal_store::replica::Rows;
use tonic::Status;

use super::{
    Api,
    coded::{coded, resource_reason, set_failure},
    group_history::{GroupHistory, is_added_by_rollout},
    page_token::{self, ResourcePage},
    resource::{
        ResourceDetail, ResourceSnapshot, drift_reason, is_running, last_error_message,
        snapshot_resource,
    },
    stack_action::{action_at_hook, container_action},
};
use crate::status::{storage_error_status, to_status};

/// Maximum number of entries read per acquisition of the state lock.
const ENTRIES_PER_LOCK: usize = 50;
/// Maximum number of nested resources examined to summarize their parent's state.
const MAX_NESTED_SCANNED: usize = 1000;
/// Appended to a prefix to obtain a key that sorts after all names with that prefix.
const MAX_CHAR: char = '\u{10ffff}';

/// An item in the listing of a single nesting level of a stack: a resource, a nested template or a
/// group.
struct LevelEntry {
    name: Text,
    /// The name after which the listing continues.
    resume_after: Text,
    /// The state of the resource that this entry names. `None` if no such resource exists or the
    /// resource is hidden from listings.
    snapshot: Option<ResourceSnapshot>,
    /// Digest of the part of the template source that declares this entry.
    fragment: Option<Digest>,
    /// Summary of the nested resources, or `None` if the entry has none.
    nested: Option<NestedSummary>,
    /// Whether the entry and all its nested resources were added by the latest revision.
    is_new: bool,
    /// The most recent action on the whole stack.
    action: Option<LastAction>,
    /// The hook (a breakpoint around an action) at which this entry is paused, if any.
    hook: Option<Hook>,
    /// Digest of the blob that holds this resource group's scaling and replacement history. See
    /// [`GroupHistory::source`].
    history: Option<Digest>,
}

/// Summary of the resources inside a nested template or group. Covers at most `MAX_NESTED_SCANNED`
/// resources.
struct NestedSummary {
    /// The overall phase. If the nested resources are in different phases, the highest `rank` wins.
    phase: Phase,
    /// The first failed resource and its current instance.
    failed: Option<(Text, ResourceId, Option<InstanceId>)>,
    /// The first resource that has drifted, and how.
    drifted: Option<(Text, Message)>,
    are_new: bool,
    /// Whether every managed object is marked unhealthy. Marking a nested template or group
    /// unhealthy marks all objects inside it.
    are_marked: bool,
    /// Whether at least one object is marked unhealthy.
    has_mark: bool,
    /// Whether at least one object has been updated.
    has_update: bool,
    /// Creation time of the oldest object, in seconds since the Unix epoch, or 0 if no object
    /// exists. `updated_s` is the time of the latest change.
    created_s: u32,
    updated_s: u32,
}

impl Api {
    /// Returns a page of the entries directly below `path`, which must be empty or end with `/`.
    pub(super) fn list_level(
        &self,
        stack: StackId,
        path: &str,
        message: &v1::ListResourcesRequest,
        detail: ResourceDetail,
    ) -> Result<v1::ListResourcesReply, Status> {
        let mut after =
            page_token::decode::<1>(&message.page_token)?.map(|[after]| Text::from(after));
        let mut page = ResourcePage::new(message.page_size);
        loop {
            // Read the in-memory state and the stored rows from the same snapshot. The rows
            // determine which physical ids must be masked, so the two must agree.
            after = self.replica.read_then(
                |state| next_entries(state, stack, path, after.as_ref(), detail),
                |found, rows| {
                    let mut last = None;
                    for found in found {
                        let last = last.insert(found.resume_after.clone());
                        if let Some(resource) = self.level_entry_to_proto(found, rows, detail)?
                            && !page.push_and_check_room(resource, last)
                        {
                            return Ok(None);
                        }
                    }
                    Ok::<_, Status>(last)
                },
            )?;
            if after.is_none() {
                return Ok(page.reply);
            }
        }
    }

    /// Converts an entry to its protocol message. Returns `None` if the resource is excluded by its
    /// condition.
    fn level_entry_to_proto(
        &self,
        found: LevelEntry,
        rows: &Rows<'_>,
        detail: ResourceDetail,
    ) -> Result<Option<v1::Resource>, Status> {
        let is_container = |resource: &v1::Resource| resource.r#type == NESTED_TYPE;
        let phase = found.nested.as_ref().map_or(Phase::Settled, |it| it.phase);
        let mut resource = match found.snapshot {
            Some(snapshot) => {
                let complete = snapshot.complete(&self.replica, rows, &self.registry, detail);
                complete.map_err(storage_error_status)?
            }
            None => v1::Resource {
                name: found.name.to_string(),
                phase: phase.as_str().to_owned(),
                ..Default::default()
            },
        };
        if let (Some(fragment), true) = (found.fragment, detail.edges) {
            self.describe(fragment, &mut resource).map_err(to_status)?;
        }
        if !resource.r#type.is_empty() && !is_container(&resource) {
            return Ok(Some(resource));
        }
        let history = GroupHistory::read(&self.replica, found.history, &found.name, found.action);
        let history = history.map_err(to_status)?;
        resource.generation = history.generation;
        let mut is_new = found.is_new;
        if let Some(fragment) = found.fragment {
            let fragment = self.replica.blob(fragment).map_err(to_status)?;
            let fragment = read_fragment(&fragment).map_err(to_status)?;
            resource.r#type = fragment_field(&fragment.text, "type");
            resource.nests = fragment.nests;
            is_new &= phase != Phase::Settled || !is_added_by_rollout(&fragment.text);
        }
        resource.nests |= found.nested.is_some();
        let has_update = found.nested.as_ref().is_some_and(|it| it.has_update);
        let (action, status) = match found.hook {
            Some(hook) => action_at_hook(hook, has_update),
            None if history.is_scaled => ("update", container_action(found.action, phase, false).1),
            None => container_action(found.action, phase, is_new),
        };
        resource.hook = found.hook.map_or("", Hook::as_str).to_owned();
        (resource.last_action, resource.last_action_status) = (action.into(), status.into());
        if let Some(below) = &found.nested {
            resource.created_ms = u64::from(below.created_s) * 1000;
            resource.updated_ms = u64::from(below.updated_s) * 1000;
            if below.has_mark && below.are_marked {
                (resource.last_action, resource.last_action_status) =
                    ("check".into(), "failed".into());
                resource.reason_details = vec![coded(&Message::ReplacementDeferred)];
                resource.reason = resource_reason(&resource.reason_details);
            }
            let is_checked = (found.action)
                .is_some_and(|last| last.action == StackAction::Check && last.result.is_some());
            if let Some((name, drift)) = below.drifted.as_ref().filter(|_| is_checked) {
                (resource.last_action, resource.last_action_status) =
                    ("check".into(), "failed".into());
                resource.failed = name.to_string();
                set_failure(&mut resource, Some(drift));
            }
        }
        if let Some((name, id, current)) = found.nested.and_then(|below| below.failed) {
            let message = last_error_message(rows, id, current).map_err(storage_error_status)?;
            resource.failed = name.to_string();
            set_failure(&mut resource, message.as_ref());
        }
        Ok(Some(resource).filter(|resource| resource.nests))
    }

    /// Adds the description and declared type from the resource's template fragment.
    pub(super) fn describe(
        &self,
        fragment: Digest,
        resource: &mut v1::Resource,
    ) -> Result<(), SubmitError> {
        let fragment = read_fragment(&self.replica.blob(fragment)?)?;
        resource.description = fragment_field(&fragment.text, "description");
        resource.declared_type = fragment_field(&fragment.text, "type");
        Ok(())
    }
}

/// Returns the string value of `key` in a resource's JSON fragment, or an empty string.
fn fragment_field(text: &str, key: &str) -> String {
    let text: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
    text[key].as_str().unwrap_or_default().to_owned()
}

/// Internal resource type that stands in for a nested template or group when another resource
/// references it.
const NESTED_TYPE: &str = "Anneal::Nested";

/// Returns the next batch of direct children of `path`, in name order, starting after the name
/// `after`.
fn next_entries(
    state: &StateMachine,
    stack: StackId,
    path: &str,
    after: Option<&Text>,
    detail: ResourceDetail,
) -> Vec<LevelEntry> {
    let mut found: Vec<LevelEntry> = Vec::new();
    let mut after = after
        .cloned()
        .or_else(|| (!path.is_empty()).then(|| path.into()));
    while found.len() < ENTRIES_PER_LOCK {
        let existing = state.resources_after(stack, after.as_ref()).next();
        let existing = existing.and_then(|id| Some(state.resource(id)?.name.clone()));
        let declared = state
            .declared_after(stack, after.as_ref())
            .find(|(_, desired)| desired.is_some())
            .map(|(name, _)| name.clone());
        let Some(name) = existing.into_iter().chain(declared).min() else {
            break;
        };
        let Some(rest) = name.strip_prefix(path) else {
            break;
        };
        let (name, last) = match rest.split_once('/') {
            None => (name.clone(), name.clone()),
            Some(("", _)) => {
                // Skip internal resources. Their names contain an empty path segment, as in
                // `parent//name`.
                after = Some(Text::from(format!("{path}/{MAX_CHAR}")));
                continue;
            }
            Some((own, _)) => {
                let own = Text::from(format!("{path}{own}"));
                let last = Text::from(format!("{own}/{MAX_CHAR}"));
                let is_known = state.resource_named(stack, &own).is_some()
                    || state.declared(stack, &own).is_some();
                if is_known {
                    // The parent (`own`) has already been listed as a resource. Skip its children.
                    after = Some(last);
                    continue;
                }
                (own, last)
            }
        };
        let id = state.resource_named(stack, &name);
        let below = summarize_nested(state, stack, &name);
        found.push(LevelEntry {
            is_new: match &below {
                Some(below) => below.are_new,
                None => state.is_new(stack, &name),
            },
            action: state.last_action(stack),
            hook: state.hook_at(stack, &name),
            snapshot: id.and_then(|id| snapshot_resource(state, id, detail)),
            fragment: state.declared(stack, &name).map(|desired| desired.fragment),
            history: (below.as_ref()).and_then(|_| GroupHistory::source(state, stack, &name)),
            nested: below,
            name,
            resume_after: last.clone(),
        });
        after = Some(last);
    }
    found
}

fn summarize_nested(state: &StateMachine, stack: StackId, name: &str) -> Option<NestedSummary> {
    let path = Text::from(format!("{name}/"));
    let resources = state
        .resources_after(stack, Some(&path))
        .take(MAX_NESTED_SCANNED);
    let resources = resources
        .filter_map(|id| state.resource(id))
        .take_while(|resource| resource.name.starts_with(&*path));
    let mut found: Option<NestedSummary> = None;
    let mut is_any_running = false;
    for resource in resources {
        let Some(phase) = resource.phase else {
            continue;
        };
        let phase = state.action_phase(resource.id, phase);
        is_any_running |= is_running(phase, &resource);
        let below = found.get_or_insert(NestedSummary {
            phase,
            failed: None,
            drifted: None,
            are_new: true,
            are_marked: true,
            has_mark: false,
            has_update: false,
            created_s: 0,
            updated_s: 0,
        });
        if rank(phase) > rank(below.phase) {
            below.phase = phase;
        }
        let has_failed = || match phase {
            Phase::Unwanted => {
                matches!(state.explain(resource.id), Some(WaitReason::Failed { .. }))
            }
            _ => phase == Phase::Failed,
        };
        if below.failed.is_none() && has_failed() {
            let current = resource.current.as_ref().map(|current| current.id);
            below.failed = Some((resource.name.clone(), resource.id, current));
        }
        below.are_new &= state.is_new(stack, resource.name);
        let row = resource.current.as_ref().map(|current| current.row);
        below.are_marked &= row.is_some_and(|row| {
            row.drift == Some(ReportedDrift::Marked) || row.traits.is_reference()
        });
        let is_marked = row.is_some_and(|row| row.drift == Some(ReportedDrift::Marked));
        below.has_mark |= is_marked;
        if below.drifted.is_none() && !is_marked {
            let drift = drift_reason(resource.current.as_ref());
            below.drifted = drift.map(|drift| (resource.name.clone(), drift));
        }
        below.has_update |= row.is_some_and(|row| row.updated_s > 0);
        if let Some(row) = row.filter(|row| row.created_s > 0) {
            below.created_s = match below.created_s {
                0 => row.created_s,
                created_s => created_s.min(row.created_s),
            };
            below.updated_s = below.updated_s.max(row.created_s).max(row.updated_s);
        }
    }
    // Report actions that are still running after the stack's timeout as failed.
    if let Some(below) = found.as_mut().filter(|_| is_any_running)
        && state.is_timed_out(stack)
    {
        below.phase = Phase::Failed;
    }
    found
}

/// Ranks phases by significance. The highest rank determines the phase of a group.
fn rank(phase: Phase) -> u8 {
    match phase {
        Phase::Settled => 0,
        Phase::Unwanted => 1,
        Phase::Waiting => 2,
        Phase::Ready => 3,
        Phase::InFlight => 4,
        Phase::OnHold => 5,
        Phase::Failed => 6,
    }
}

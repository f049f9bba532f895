//! Converts resources to protocol messages. In-memory state is copied under the state lock, and
//! stored rows are read after the lock is released.

mod last_action;
mod secret_ids;

use std::collections::BTreeSet;

use anneal_changes::submission::values::is_secret_by_type;
use anneal_definition::body::external_id;
use anneal_mask::MASK;
use anneal_proto::v1;
use anneal_provider_core::{Registry, shown_id};
use anneal_statemachine::{
    StateMachine,
    digest::Digest,
    event::EventKind,
    id::{InstanceId, ResourceId, RetrySubject, StackId, Text},
    message::{Message, stored::decode_failure},
    outcome::WaitReason,
    row::{Action, InstanceRow, ObservedState, ReportedDrift, RowKey, RowValue},
    view::{InstanceView, Phase, ResourceView, SyncStatus},
};
use anneal_store::replica::{Replica, Rows};

use self::last_action::last_action;
pub(crate) use self::secret_ids::{is_result_key, is_secret_id};
use super::{
    coded::{add_cause, coded, differences, resource_reason, set_failure},
    stack_action::{during_stack_action, inherited_action},
    wait::{format_resource_wait, instance_wait, replaced_instance, resource_wait, wait_message},
};

/// Maximum number of dependency or dependent names copied each time the state lock is taken. A
/// resource can have 10^5 of them, and the response lists them all.
const NAMES_PER_LOCK: usize = 1000;
/// Maximum number of events searched for the details of a resource's drift.
const MAX_EVENTS_SEARCHED: usize = 5000;

/// A copy of a resource's in-memory state. Data that must be read from storage is added later by
/// `complete`.
pub(crate) struct ResourceSnapshot {
    pub(crate) resource: v1::Resource,
    id: ResourceId,
    stack: StackId,
    /// Whether the stack has hidden parameters. Computed on first use.
    has_hidden_parameters: Option<bool>,
    requires: Neighbours,
    required_by: Neighbours,
    current: Option<InstanceId>,
    type_name: Option<Text>,
    /// Digest of the current instance's definition. Set only if the instance references an external
    /// object instead of managing the object.
    reference_definition: Option<Digest>,
    has_failures: bool,
    /// The log index at which to start searching for the event that describes the resource's drift.
    /// Set if the resource has reported drift or was marked healthy.
    drift_since: Option<u64>,
    deposed: Vec<InstanceId>,
    /// A replaced instance that must still be deleted. The resource's status message also explains
    /// why that deletion is pending.
    blocking_instance: Option<InstanceId>,
    /// Explains why repairing the resource's drift needs an operator's approval. Shown after the
    /// description of the drift.
    held_repair: Option<Message>,
    /// Explains why the resource waits for the next plan.
    awaits_plan: Option<Message>,
}

/// The level of detail of a resource message.
#[derive(Clone, Copy)]
pub(crate) struct ResourceDetail {
    /// Include dependencies and dependents.
    pub(crate) edges: bool,
    pub(crate) attributes: bool,
    /// Return hidden values in clear text.
    pub(crate) show_secrets: bool,
    /// Current time on the state machine's clock, in milliseconds.
    pub(crate) now_ms: u64,
}

/// Copies a resource's in-memory state while the state lock is held. Returns `None` if the resource
/// does not exist or has no phase to display.
pub(crate) fn snapshot_resource(
    state: &StateMachine,
    id: ResourceId,
    detail: ResourceDetail,
) -> Option<ResourceSnapshot> {
    let view = state.resource(id)?;
    let phase = state.action_phase(id, view.phase?);
    let current = view.current.as_ref();
    let wait = resource_wait(state, &view);
    let replaced = replaced_instance(state, id).filter(|(instance, _)| match &wait {
        Some(WaitReason::PredecessorFirst(predecessor)) => predecessor == instance,
        Some(WaitReason::Settled) => drift_reason(current).is_none(),
        _ => false,
    });
    // If the resource is only waiting for an old, replaced instance to be deleted, report that
    // instance's wait reason.
    let pending = replaced.as_ref().map(|(_, wait)| wait).or(wait.as_ref());
    let assignment_in_flight = current
        .filter(|current| state.queued_behind(current.id).is_none())
        .and_then(|current| current.row.assignment.as_deref())
        .filter(|assignment| !assignment.lost);
    let settled = phase == Phase::Settled;
    let deposed: Vec<InstanceView<'_>> = state.deposed(id).collect();
    let last = last_action(phase, current.map(|current| current.row), pending);
    // Report an action as failed once it runs past the stack's timeout, even though it may still
    // succeed.
    let is_timed_out = is_running(phase, &view) && state.is_timed_out(view.stack);
    let last = if is_timed_out {
        (last.0, "failed")
    } else {
        last
    };
    let stack_action = state.last_action(view.stack);
    let last = during_stack_action(stack_action, phase, last);
    let is_healthy = settled && current.is_some_and(|current| current.row.drift.is_none());
    let with_stack = inherited_action(stack_action).filter(|_| is_healthy);
    let last = with_stack.unwrap_or(last);
    let failure = if is_timed_out {
        Some(Message::ActionAborted {
            action: last.0.into(),
        })
    } else {
        view.fallback_reason.map(|failure| decode_failure(failure))
    };
    let reason_details = match (&wait, settled) {
        (_, true) | (None, _) => drift_reason(current).iter().map(coded).collect(),
        (Some(WaitReason::Settled), false) if replaced.is_some() => Vec::new(),
        (Some(wait), false) => {
            format_resource_wait(wait_message(state, &view, wait, detail.now_ms), &view)
        }
    };
    let type_name = view
        .type_name
        .or_else(|| state.resource_brief(id)?.type_name());
    let resource = v1::Resource {
        name: view.name.to_string(),
        r#type: type_name.map(Text::to_string).unwrap_or_default(),
        phase: state.displayed_phase(id, phase).as_str().to_owned(),
        sync: resource_sync(state, id).to_owned(),
        physical_id: current.map_or_else(String::new, |current| physical_id(current.row)),
        desired_revision: view.desired.map_or(0, |desired| desired.revision.0),
        observed: observed(current.map(|current| current.row)).to_owned(),
        reason: resource_reason(&reason_details),
        reason_details,
        differences: Vec::new(),
        requires: Vec::new(),
        required_by: Vec::new(),
        attributes: Vec::new(),
        deposed: deposed
            .iter()
            .map(|it| deposed_to_proto(state, &view, it, detail.now_ms))
            .collect(),
        instance: current.map_or(0, |current| current.id.0),
        host: current
            .and_then(|current| current.row.host.as_deref())
            .unwrap_or_default()
            .to_owned(),
        engine: assignment_in_flight
            .map_or(0, |assignment_in_flight| assignment_in_flight.engine.member),
        action: assignment_in_flight
            .map_or("", |assignment_in_flight| {
                action_name(assignment_in_flight.action)
            })
            .to_owned(),
        attempts: view.attempts,
        retry_at_ms: next_retry_ms(state, view.stack, pending).unwrap_or_default(),
        hook: view
            .at_hook
            .map_or_else(String::new, |hook| hook.as_str().to_owned()),
        awaits_signal: current.is_some_and(|current| current.row.signal_wait.is_some()),
        created_ms: current.map_or(0, |current| u64::from(current.row.created_s) * 1000),
        updated_ms: current.map_or(0, |current| u64::from(current.row.updated_s) * 1000),
        last_action: last.0.to_owned(),
        last_action_status: last.1.to_owned(),
        failed: view
            .fallback_reason
            .map_or_else(String::new, |_| view.name.to_string()),
        failure: failure.as_ref().map(Message::to_string).unwrap_or_default(),
        failure_detail: failure.as_ref().map(coded),
        nests: false,
        description: String::new(),
        declared_type: String::new(),
        properties_json: String::new(),
        drifted: current.is_some_and(|current| current.row.has_drifted()),
        stateful: current.is_some_and(|current| state.is_stateful(current.id)),
        held_action: (current.into_iter().chain(&deposed))
            .find_map(|instance| state.hold_reason(instance.id))
            .map_or_else(String::new, |reason| reason.action().to_owned()),
        generation: 0,
        has_unread_id: current.is_some_and(|current| state.has_correctable_id(current.id)),
        lost_create_host: current
            .and_then(|current| state.lost_create_host(current.id))
            .unwrap_or_default()
            .to_owned(),
    };
    let (requires, required_by) = if detail.edges {
        (
            Neighbours::of(state, state.requires(id).iter().copied()),
            Neighbours::of(state, state.required_by(id)),
        )
    } else {
        Default::default()
    };
    Some(ResourceSnapshot {
        resource,
        id,
        stack: view.stack,
        has_hidden_parameters: None,
        requires,
        required_by,
        current: view.current.as_ref().map(|current| current.id),
        type_name: view.type_name.cloned(),
        reference_definition: current
            .filter(|current| current.row.traits.is_reference())
            .map(|current| current.row.definition),
        has_failures: view.attempts > 0
            || matches!(phase, Phase::Failed | Phase::Unwanted)
            || !deposed.is_empty(),
        drift_since: current
            .filter(|current| current.row.marked_healthy || has_drift_event(current.row.drift))
            .map(|current| current.row.last_change),
        deposed: deposed.iter().map(|it| it.id).collect(),
        awaits_plan: current.and_then(|current| state.awaits_plan(current.id)),
        blocking_instance: replaced.map(|(instance, _)| instance),
        held_repair: held_repair(state, &view),
    })
}

/// Returns the `sync` field of a resource, which is empty without an object.
pub(super) fn resource_sync(state: &StateMachine, id: ResourceId) -> &'static str {
    state.resource_sync(id).map_or("", SyncStatus::as_str)
}

/// Returns whether a create or update is in flight or is waiting for a signal.
pub(super) fn is_running(phase: Phase, view: &ResourceView<'_>) -> bool {
    match phase {
        Phase::InFlight => true,
        Phase::Waiting | Phase::Ready => {
            view.current.is_some_and(|it| it.row.signal_wait.is_some())
        }
        _ => false,
    }
}

/// Returns the time of the next attempt, or `None` if none is scheduled or the stack is stopped.
fn next_retry_ms(state: &StateMachine, stack: StackId, wait: Option<&WaitReason>) -> Option<u64> {
    let due_ms = match wait? {
        WaitReason::BackingOff { not_before_ms, .. } => *not_before_ms,
        WaitReason::Failed { retry_at_ms, .. } => (*retry_at_ms)?,
        _ => return None,
    };
    state.stack(stack)?.blocker.is_none().then_some(due_ms)
}

/// Returns why the repair of a resource's drift needs approval. `WaitReason` does not cover this
/// case: a resource whose repair awaits approval still counts as settled.
pub(super) fn held_repair(state: &StateMachine, view: &ResourceView<'_>) -> Option<Message> {
    let reason = state.hold_reason(view.current?.id)?;
    (!reason.is_blocking()).then(|| reason.message())
}

/// Whether an event with further details exists for this kind of drift.
fn has_drift_event(drift: Option<ReportedDrift>) -> bool {
    use ReportedDrift::{Changed, Marked, Replaced};
    matches!(drift, Some(Changed | Marked | Replaced))
}

/// Describes a newly declared resource whose change was accepted but has not been processed by the
/// state machine yet.
pub(crate) fn pending_resource(
    state: &StateMachine,
    stack: StackId,
    name: &str,
) -> Option<v1::Resource> {
    let desired = state.declared(stack, name)?;
    let (type_name, references) = state.definition(desired.definition?)?;
    let referred = references.iter().map(|reference| &reference.resource);
    let requires: BTreeSet<&Text> = desired.depends_on.iter().chain(referred).collect();
    let revision = state.stack(stack)?.row.revision;
    Some(v1::Resource {
        name: name.to_owned(),
        r#type: type_name.to_string(),
        phase: Phase::Waiting.as_str().to_owned(),
        desired_revision: revision.0,
        observed: observed(None).to_owned(),
        reason: Message::ChangePending.to_string(),
        reason_details: vec![coded(&Message::ChangePending)],
        requires: requires.into_iter().map(Text::to_string).collect(),
        ..v1::Resource::default()
    })
}

/// The dependencies or dependents of a resource. Collecting ids is fast, but copying names is slow.
/// To keep the state lock short, ids are resolved to names in batches of `NAMES_PER_LOCK`.
#[derive(Default)]
struct Neighbours {
    names: Vec<String>,
    unresolved: Vec<ResourceId>,
}

impl Neighbours {
    fn of(state: &StateMachine, mut ids: impl Iterator<Item = ResourceId>) -> Self {
        let first = ids.by_ref().take(NAMES_PER_LOCK);
        let names = first.filter_map(|id| resource_name(state, id)).collect();
        let unnamed = ids.collect();
        Self {
            names,
            unresolved: unnamed,
        }
    }

    /// Returns all names in sorted order, omitting resources that were deleted in the meantime.
    fn into_sorted_names(mut self, replica: &Replica) -> Vec<String> {
        for batch in self.unresolved.chunks(NAMES_PER_LOCK) {
            let named = |state: &StateMachine| -> Vec<String> {
                batch
                    .iter()
                    .filter_map(|id| resource_name(state, *id))
                    .collect()
            };
            self.names.extend(replica.read(named));
        }
        self.names.sort();
        self.names
    }

    fn count(&self) -> usize {
        self.names.len() + self.unresolved.len()
    }
}

fn resource_name(state: &StateMachine, id: ResourceId) -> Option<String> {
    Some(state.resource(id)?.name.to_string())
}

fn physical_id(row: &InstanceRow) -> String {
    shown_id(row.physical_id.as_deref().unwrap_or_default()).to_owned()
}

/// Returns `present`, `absent` or `unknown` for the instance's object. An object that a drift check
/// found missing counts as absent.
fn observed(row: Option<&InstanceRow>) -> &'static str {
    if row.is_some_and(|row| row.drift == Some(ReportedDrift::Vanished)) {
        return "absent";
    }
    match row.map(|row| row.observed) {
        None | Some(ObservedState::Absent) => "absent",
        Some(ObservedState::Unknown) => "unknown",
        Some(ObservedState::Present { .. }) => "present",
    }
}

pub(super) fn action_name(action: Action) -> &'static str {
    match action {
        Action::Create => "create",
        Action::Update => "update",
        Action::Delete => "delete",
        Action::Probe => "observe",
    }
}

pub(super) fn drift_reason(current: Option<&InstanceView<'_>>) -> Option<Message> {
    Some(match current?.row.drift? {
        ReportedDrift::Vanished => Message::DriftVanished,
        ReportedDrift::Changed => Message::DriftChanged,
        ReportedDrift::Unhealthy => Message::DriftUnhealthy,
        ReportedDrift::Marked => Message::ReplacementDeferred,
        ReportedDrift::Replaced => Message::ReplacementPending,
    })
}

fn deposed_to_proto(
    state: &StateMachine,
    view: &ResourceView<'_>,
    deposed: &InstanceView<'_>,
    now_ms: u64,
) -> v1::Deposed {
    let wait = instance_wait(state, deposed.id);
    let message = wait.map(|wait| wait_message(state, view, &wait, now_ms));
    let reason_details: Vec<_> = message.iter().map(coded).collect();
    v1::Deposed {
        instance: deposed.id.0,
        physical_id: physical_id(deposed.row),
        observed: observed(Some(deposed.row)).to_owned(),
        reason: resource_reason(&reason_details),
        reason_details,
    }
}

impl ResourceSnapshot {
    /// Returns the total number of dependencies and dependents.
    pub(crate) fn neighbour_count(&self) -> usize {
        self.requires.count() + self.required_by.count()
    }

    /// Completes the message with the names of dependencies and dependents, provider error messages
    /// and attributes. Also converts state machine times to wall-clock times.
    ///
    /// # Errors
    ///
    /// Returns an error if a row cannot be read.
    pub(crate) fn complete(
        mut self,
        replica: &Replica,
        rows: &Rows<'_>,
        registry: &Registry,
        detail: ResourceDetail,
    ) -> std::io::Result<v1::Resource> {
        if self.has_failures {
            self.add_error_messages(rows)?;
        }
        self.add_remaining_work();
        self.resource.requires = std::mem::take(&mut self.requires).into_sorted_names(replica);
        self.resource.required_by =
            std::mem::take(&mut self.required_by).into_sorted_names(replica);
        if self.resource.retry_at_ms > 0 {
            self.resource.retry_at_ms = wall_ms(detail.now_ms, self.resource.retry_at_ms);
        }
        if let Some(digest) = self.reference_definition {
            let definition = rows.definition(digest)?;
            let id = definition.and_then(|definition| external_id(&definition.body));
            self.resource.physical_id = id.unwrap_or_default();
        }
        if !detail.show_secrets {
            if let Some(current) = self.current {
                self.mask_id(replica, rows, registry, current)?;
            }
            self.mask_deposed(replica, rows)?;
        }
        if let (Some(current), true) = (self.current, detail.attributes) {
            let type_name = self.type_name.clone().unwrap_or_default();
            for (name, row) in rows.attributes(current)? {
                let by_type = is_secret_by_type(registry, &type_name, Some(&name));
                let hidden = row.sensitive && !by_type && self.stack_hides_values(replica);
                let json = if hidden && !detail.show_secrets {
                    serde_json::Value::from(MASK).to_string()
                } else {
                    String::from_utf8_lossy(&row.bytes).into_owned()
                };
                self.resource.attributes.push(v1::Attribute {
                    name: name.to_string(),
                    json,
                    sensitive: row.sensitive,
                    hidden,
                });
            }
        }
        if let Some(current) = self.current.filter(|_| !detail.show_secrets) {
            self.mask_quoted(replica, rows, registry, current)?;
        }
        Ok(self.resource)
    }

    /// Adds the details of unrepaired drift from the drift event, if that event is found within the
    /// search limit.
    ///
    /// # Errors
    ///
    /// Returns an error if the events cannot be read.
    pub(crate) fn add_drift_details(&mut self, rows: &Rows<'_>) -> std::io::Result<()> {
        let Some(since) = self.drift_since else {
            return Ok(());
        };
        let events = rows.events(Some(self.stack), (since, 0), MAX_EVENTS_SEARCHED)?;
        let drift_event = events.into_iter().rev().find(|event| {
            event.kind == EventKind::Drifted
                && event.instance.is_some()
                && event.instance == self.current
        });
        let Some(message) = drift_event.map(|event| event.message()) else {
            return Ok(());
        };
        let shown = &mut self.resource;
        match &message {
            Message::MarkedHealthy {
                reason: Some(reason),
            }
            | Message::MarkedUnhealthy {
                reason: Some(reason),
            } => {
                (shown.failure, shown.failure_detail) = (reason.to_string(), None);
            }
            Message::External { text } => shown.differences = differences(text),
            _ => {}
        }
        add_cause(&mut shown.reason, &mut shown.reason_details, &message);
        Ok(())
    }

    /// Adds the outstanding work that the resource's phase does not show to its status reason: a
    /// held drift repair, work that is left to the next plan, and the deletion of a replaced instance.
    fn add_remaining_work(&mut self) {
        let shown = &mut self.resource;
        let details = &mut shown.reason_details;
        details.extend(self.held_repair.iter().chain(&self.awaits_plan).map(coded));
        let blocking = self.blocking_instance.map(|id| id.0);
        if let Some(deposed) = shown
            .deposed
            .iter()
            .find(|it| Some(it.instance) == blocking)
        {
            if details.is_empty() {
                let instance = deposed.instance;
                details.push(coded(&Message::ReplacedInstanceRemains { instance }));
            }
            details.extend_from_slice(&deposed.reason_details);
        }
        shown.reason = resource_reason(details);
    }

    /// Appends the provider's error messages to the `reason` fields of the resource and its deposed
    /// instances.
    fn add_error_messages(&mut self, rows: &Rows<'_>) -> std::io::Result<()> {
        let found = last_error_message(rows, self.id, self.current)?;
        if let Some(message) = &found {
            let shown = &mut self.resource;
            shown.failed = shown.name.clone();
            set_failure(shown, Some(message));
            add_cause(&mut shown.reason, &mut shown.reason_details, message);
            if matches!(message, Message::ActionRestricted { .. }) {
                // `restricted_actions` prevented the failed action from running. Report the last
                // completed create or update instead.
                let completed_action = if shown.updated_ms > 0 {
                    "update"
                } else {
                    "create"
                };
                (shown.last_action, shown.last_action_status) =
                    (completed_action.into(), "complete".into());
            }
        }

        for (deposed, shown) in self.deposed.iter().zip(&mut self.resource.deposed) {
            if let Some(cause) = error_message(rows, RetrySubject::Instance(*deposed))? {
                add_cause(&mut shown.reason, &mut shown.reason_details, &cause);
            }
        }
        Ok(())
    }
}

/// Returns the provider's message for the last failure of a resource or of its current instance.
pub(crate) fn last_error_message(
    rows: &Rows<'_>,
    resource: ResourceId,
    current: Option<InstanceId>,
) -> std::io::Result<Option<Message>> {
    let found = error_message(rows, RetrySubject::Resource(resource))?;
    match (&found, current) {
        (None, Some(current)) => error_message(rows, RetrySubject::Instance(current)),
        _ => Ok(found),
    }
}

/// Returns the provider's message for the last failed attempt of `subject`.
pub(super) fn error_message(
    rows: &Rows<'_>,
    subject: RetrySubject,
) -> std::io::Result<Option<Message>> {
    Ok(match rows.get(&RowKey::Retry(subject))? {
        Some(RowValue::Retry(row)) if !row.message.is_empty() => Some(decode_failure(&row.message)),
        _ => None,
    })
}

/// Converts a time on the state machine's clock to wall-clock time, using its offset from
/// `state_now_ms`.
pub(crate) fn wall_ms(state_now_ms: u64, state_ms: u64) -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let now_ms = now.map_or(0, |now| u64::try_from(now.as_millis()).unwrap_or(u64::MAX));
    now_ms.saturating_add(state_ms).saturating_sub(state_now_ms)
}

#[cfg(test)]
mod tests {
    use anneal_statemachine::{
        command::{
            Change, ChangeStack, Command, CommandKind, CommitStaged, Difference, SetResource,
            Settings, StagePart, Stamp,
        },
        id::RequestId,
    };

    use super::*;
    use crate::service::fixtures::{new_state_machine, resource};

    fn item(name: &str, depends_on: &[&str]) -> SetResource {
        let mut item = resource(name, "body");
        if let Some(definition) = &mut item.definition {
            definition.depends_on = depends_on.iter().map(|name| Text::from(*name)).collect();
        }
        item
    }

    #[test]
    fn unprocessed_resource_is_described_from_its_declaration() {
        let mut state = new_state_machine();
        let [first, second] = [RequestId([1; 16]), RequestId([2; 16])];
        let difference = Difference::default();
        let commands = [
            CommandKind::ClusterSettings {
                request: first,
                settings: Settings {
                    items_per_entry: 1,
                    ..Settings::default()
                },
            },
            CommandKind::StagePart(StagePart {
                stage: second,
                part: 0,
                stack: None,
                set: vec![item("a", &[]), item("b", &["a"])],
                remove: Vec::new(),
                plan: Vec::new(),
            }),
            CommandKind::CommitStaged(CommitStaged {
                stage: second,
                parts: 1,
                change: ChangeStack {
                    request: second,
                    namespace: "default".into(),
                    name: "s".into(),
                    author: None,
                    change: Change::Create { difference },
                    credentials: None,
                },
            }),
        ];
        for (index, kind) in (2..).zip(commands) {
            let stamp = Stamp::default();
            state.apply(index, Command { stamp, kind });
        }
        let stack = state
            .stack_named("default", "s")
            .expect("the stack was created");
        assert_eq!(state.resource_named(stack, "b"), None);
        let shown = pending_resource(&state, stack, "b").expect("the resource is declared");
        assert_eq!((&*shown.r#type, &*shown.phase), ("T", "waiting"));
        assert_eq!(shown.requires, ["a"]);
        assert_eq!(
            shown.reason,
            "a change to the stack is still being processed"
        );
        assert_eq!(pending_resource(&state, stack, "c"), None);
    }
}

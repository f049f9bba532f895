//! A resource as the wire has it. What is read under the state's lock is copied there; its rows are read outside.

use std::collections::BTreeSet;

use anneal_definition::body::external_id;
use anneal_planner::submit::values::{has_hidden_parameters, is_secret_by_type};
use anneal_proto::v1;
use anneal_provider::{Registry, shown_id};
use anneal_statemachine::{
    StateMachine,
    digest::Digest,
    event::EventKind,
    id::{InstanceId, ResourceId, StackId, Subject, Text},
    message::{Message, stored::decode_failure},
    outcome::WaitReason,
    row::{Action, AttributeRow, InstanceRow, Observed, ReportedDrift, RowKey, RowValue},
    view::{InstanceView, Phase},
};
use anneal_store::replica::{Replica, Rows};

use super::{
    coded::{add_cause, coded, differences, resource_reason, set_failure},
    mask::MASK,
    wait::told,
    whole::with_stack,
};

/// Dependencies or dependents of one resource that are named under one lock; a hub may have 10^5, and all are shown.
const NAMED_AT_ONCE: usize = 1000;
/// Events searched for the one that tells in what a resource differs.
const EVENTS_SEARCHED: usize = 5000;

/// A resource without what stands in rows.
pub(crate) struct Seen {
    pub(crate) resource: v1::Resource,
    id: ResourceId,
    stack: StackId,
    /// Whether the stack has hidden parameters, once that was asked.
    hiding: Option<bool>,
    requires: Neighbours,
    required_by: Neighbours,
    current: Option<InstanceId>,
    type_name: Option<Text>,
    /// What the current instance was made from, if it only stands for an object of somebody else's.
    stands_by: Option<Digest>,
    troubled: bool,
    /// It was seen to differ, which is only told, after this log index.
    differs_since: Option<u64>,
    deposed: Vec<InstanceId>,
}

/// How much is to be shown.
#[derive(Clone, Copy)]
pub(crate) struct Detail {
    /// What it requires, and what requires it.
    pub(crate) edges: bool,
    pub(crate) attributes: bool,
    /// Everything in clear.
    pub(crate) show_secrets: bool,
    /// State time now. Milliseconds.
    pub(crate) now_ms: u64,
}

/// Copies what is to be shown of a resource; under the lock. `None`: it is not listed.
pub(crate) fn see(state: &StateMachine, id: ResourceId, detail: Detail) -> Option<Seen> {
    let view = state.resource(id)?;
    let phase = view.phase?;
    let current = view.current.as_ref();
    let wait = state.explain(id);
    let flight = current.and_then(|current| current.row.assignment.as_deref());
    let flight = flight.filter(|assignment| !assignment.lost);
    let settled = phase == Phase::Settled;
    let deposed: Vec<InstanceView<'_>> = state.deposed(id).collect();
    let last = last_action(phase, current.map(|current| current.row), wait.as_ref());
    // What outlives the time that its stack has is given up, as people are told, though it may still come to a good end.
    let is_late = phase == Phase::InFlight && state.is_timed_out(view.stack);
    let last = if is_late { (last.0, "failed") } else { last };
    let is_well = settled && current.is_some_and(|current| current.row.drift.is_none());
    let with_stack = with_stack(state.last_action(view.stack)).filter(|_| is_well);
    let last = with_stack.unwrap_or(last);
    let failure = match is_late {
        true => Some(Message::ActionAborted {
            action: last.0.into(),
        }),
        false => view.put_back.map(|failure| decode_failure(failure)),
    };
    let reason_details = match (&wait, settled) {
        (_, true) | (None, _) => drift_told(current).iter().map(coded).collect(),
        (Some(wait), false) => told(wait, view.put_back, detail.now_ms),
    };
    let resource = v1::Resource {
        name: view.name.to_string(),
        r#type: view.type_name.map(Text::to_string).unwrap_or_default(),
        phase: phase.word().to_owned(),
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
            .map(|it| deposed_shown(state, it, detail.now_ms))
            .collect(),
        instance: current.map_or(0, |current| current.id.0),
        host: current
            .and_then(|current| current.row.host.as_deref())
            .unwrap_or_default()
            .to_owned(),
        engine: flight.map_or(0, |flight| flight.engine.member),
        action: flight.map_or("", |flight| action(flight.action)).to_owned(),
        attempts: view.attempts,
        retry_at_ms: match wait {
            Some(WaitReason::BackingOff { not_before_ms, .. }) => not_before_ms,
            Some(WaitReason::Failed { again_ms, .. }) => again_ms.unwrap_or_default(),
            _ => 0,
        },
        hook: view
            .at_hook
            .map_or_else(String::new, |hook| hook.word().to_owned()),
        awaits_signal: current.is_some_and(|current| current.row.awaits.is_some()),
        created_ms: current.map_or(0, |current| u64::from(current.row.made_s) * 1000),
        updated_ms: current.map_or(0, |current| u64::from(current.row.updated_s) * 1000),
        last_action: last.0.to_owned(),
        last_action_status: last.1.to_owned(),
        failed: view
            .put_back
            .map_or_else(String::new, |_| view.name.to_string()),
        failure: failure.as_ref().map(Message::to_string).unwrap_or_default(),
        failure_detail: failure.as_ref().map(coded),
        nests: false,
        description: String::new(),
        declared_type: String::new(),
        properties_json: String::new(),
        drifted: current.is_some_and(|current| current.row.drift.is_some()),
    };
    let (requires, required_by) = match detail.edges {
        false => Default::default(),
        true => (
            Neighbours::of(state, state.requires(id).iter().copied()),
            Neighbours::of(state, state.required_by(id)),
        ),
    };
    Some(Seen {
        resource,
        id,
        stack: view.stack,
        hiding: None,
        requires,
        required_by,
        current: view.current.as_ref().map(|current| current.id),
        type_name: view.type_name.cloned(),
        stands_by: current
            .filter(|current| current.row.traits.is_reference())
            .map(|current| current.row.definition),
        troubled: view.attempts > 0 || phase == Phase::Failed || phase == Phase::Unwanted,
        differs_since: current
            .filter(|current| current.row.said_well || tells_why(current.row.drift))
            .map(|current| current.row.last_change),
        deposed: deposed.iter().map(|it| it.id).collect(),
    })
}

/// What was last done to a resource, as Heat has it, and how it stands: it follows from what there is.
fn last_action(
    phase: Phase,
    current: Option<&InstanceRow>,
    wait: Option<&WaitReason>,
) -> (&'static str, &'static str) {
    let (complete, failed, in_progress) = ("complete", "failed", "in_progress");
    let there = current.filter(|row| matches!(row.observed, Observed::Present { .. }));
    let made = match there {
        // Nothing was done to what somebody else has made, but a look.
        Some(row) if row.said_well || row.traits.is_reference() => "check",
        Some(row) if row.updated_s > 0 => "update",
        Some(_) => "create",
        None => "init",
    };
    // What waits for signals is there, and not done.
    let awaits = there.and_then(|row| row.awaits.as_deref());
    let doing = match (awaits, there) {
        (Some(awaits), _) if awaits.action == Action::Create => "create",
        (_, Some(_)) => "update",
        (_, None) => "create",
    };
    match phase {
        Phase::Unwanted => match wait {
            Some(WaitReason::Failed { .. }) => ("delete", failed),
            _ => ("delete", in_progress),
        },
        Phase::InFlight => (doing, in_progress),
        Phase::Failed | Phase::OnHold => (doing, failed),
        _ if awaits.is_some() => (doing, in_progress),
        _ if there.is_some_and(|row| row.drift.is_some()) => ("check", failed),
        Phase::Settled | Phase::Waiting | Phase::Ready => (made, complete),
    }
}

/// An event tells more of such drift.
fn tells_why(drift: Option<ReportedDrift>) -> bool {
    use ReportedDrift::{Changed, Marked, Replaced};
    matches!(drift, Some(Changed | Marked | Replaced))
}

/// What is declared, in a change that has been accepted and not taken in that far.
pub(crate) fn declared_only(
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
        phase: Phase::Waiting.word().to_owned(),
        desired_revision: revision.0,
        observed: observed(None).to_owned(),
        reason: Message::ChangePending.to_string(),
        reason_details: vec![coded(&Message::ChangePending)],
        requires: requires.into_iter().map(Text::to_string).collect(),
        ..v1::Resource::default()
    })
}

/// The dependencies or dependents of a resource. All are known at once; their names, copied, take longer.
#[derive(Default)]
struct Neighbours {
    names: Vec<String>,
    unnamed: Vec<ResourceId>,
}

impl Neighbours {
    fn of(state: &StateMachine, mut ids: impl Iterator<Item = ResourceId>) -> Self {
        let first = ids.by_ref().take(NAMED_AT_ONCE);
        let names = first.filter_map(|id| name(state, id)).collect();
        let unnamed = ids.collect();
        Self { names, unnamed }
    }

    /// All names, in order. One that has gone in between is left out.
    fn whole(mut self, replica: &Replica) -> Vec<String> {
        for some in self.unnamed.chunks(NAMED_AT_ONCE) {
            let named = |state: &StateMachine| -> Vec<String> {
                some.iter().filter_map(|id| name(state, *id)).collect()
            };
            self.names.extend(replica.read(named));
        }
        self.names.sort();
        self.names
    }

    fn count(&self) -> usize {
        self.names.len() + self.unnamed.len()
    }
}

fn name(state: &StateMachine, id: ResourceId) -> Option<String> {
    Some(state.resource(id)?.name.to_string())
}

fn physical_id(row: &InstanceRow) -> String {
    shown_id(row.physical_id.as_deref().unwrap_or_default()).to_owned()
}

/// As a provider last saw it, also where what it saw was only reported.
fn observed(row: Option<&InstanceRow>) -> &'static str {
    if row.is_some_and(|row| row.drift == Some(ReportedDrift::Vanished)) {
        return "absent";
    }
    match row.map(|row| row.observed) {
        None | Some(Observed::Absent) => "absent",
        Some(Observed::Unknown) => "unknown",
        Some(Observed::Present { .. }) => "present",
    }
}

pub(super) fn action(action: Action) -> &'static str {
    match action {
        Action::Create => "create",
        Action::Update => "update",
        Action::Delete => "delete",
        Action::Look => "observe",
    }
}

fn drift_told(current: Option<&InstanceView<'_>>) -> Option<Message> {
    Some(match current?.row.drift? {
        ReportedDrift::Vanished => Message::DriftVanished,
        ReportedDrift::Changed => Message::DriftChanged,
        ReportedDrift::Unhealthy => Message::DriftUnhealthy,
        ReportedDrift::Marked => Message::ReplacementDeferred,
        ReportedDrift::Replaced => Message::ReplacementPending,
    })
}

fn deposed_shown(state: &StateMachine, deposed: &InstanceView<'_>, now_ms: u64) -> v1::Deposed {
    let reason = state.explain_instance(deposed.id);
    let reason_details = reason.map_or_else(Vec::new, |reason| told(&reason, None, now_ms));
    v1::Deposed {
        instance: deposed.id.0,
        physical_id: physical_id(deposed.row),
        observed: observed(Some(deposed.row)).to_owned(),
        reason: resource_reason(&reason_details),
        reason_details,
    }
}

impl Seen {
    /// How many others it is shown with.
    pub(crate) fn neighbours(&self) -> usize {
        self.requires.count() + self.required_by.count()
    }

    /// Adds the names of its neighbours, and what stands in rows: the provider's words about failures, and attributes.
    /// State time becomes wall time.
    ///
    /// # Errors
    /// If rows can't be read.
    pub(crate) fn complete(
        mut self,
        replica: &Replica,
        rows: &Rows<'_>,
        registry: &Registry,
        detail: Detail,
    ) -> std::io::Result<v1::Resource> {
        if self.troubled {
            self.add_words(rows)?;
        }
        self.resource.requires = std::mem::take(&mut self.requires).whole(replica);
        self.resource.required_by = std::mem::take(&mut self.required_by).whole(replica);
        if self.resource.retry_at_ms > 0 {
            self.resource.retry_at_ms = wall_ms(detail.now_ms, self.resource.retry_at_ms);
        }
        if let Some(digest) = self.stands_by {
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
                let hidden = row.sensitive && !by_type && self.is_hiding(replica);
                let json = match hidden && !detail.show_secrets {
                    true => serde_json::Value::from(MASK).to_string(),
                    false => String::from_utf8_lossy(&row.bytes).into_owned(),
                };
                self.resource.attributes.push(v1::Attribute {
                    name: name.to_string(),
                    json,
                    sensitive: row.sensitive,
                    hidden,
                });
            }
        }
        Ok(self.resource)
    }

    /// Adds in what it differs, if that is only told: as the event about it says, unless so much has happened since that it is
    /// not worth the search.
    ///
    /// # Errors
    /// If events can't be read.
    pub(crate) fn add_difference(&mut self, rows: &Rows<'_>) -> std::io::Result<()> {
        let Some(since) = self.differs_since else {
            return Ok(());
        };
        let events = rows.events(Some(self.stack), (since, 0), EVENTS_SEARCHED)?;
        let told = events.into_iter().rev().find(|event| {
            event.kind == EventKind::Drifted
                && event.instance.is_some()
                && event.instance == self.current
        });
        let Some(message) = told.map(|event| event.message()) else {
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

    /// Whether the stack has anything to hide.
    fn is_hiding(&mut self, replica: &Replica) -> bool {
        let stack = self.stack;
        *self
            .hiding
            .get_or_insert_with(|| has_hidden_parameters(replica, stack))
    }

    /// A physical id with a secret in it is masked as the attribute that it is.
    fn mask_id(
        &mut self,
        replica: &Replica,
        rows: &Rows<'_>,
        registry: &Registry,
        current: InstanceId,
    ) -> std::io::Result<()> {
        let type_name = self.type_name.as_deref().unwrap_or_default();
        if self.resource.physical_id.is_empty() || is_secret_by_type(registry, type_name, None) {
            return Ok(());
        }
        if is_secret_id(rows, current, &self.resource.physical_id)? && self.is_hiding(replica) {
            self.resource.physical_id = MASK.to_owned();
        }
        Ok(())
    }

    /// The same of instances that wait to be deleted.
    fn mask_deposed(&mut self, replica: &Replica, rows: &Rows<'_>) -> std::io::Result<()> {
        for (place, instance) in self.deposed.clone().into_iter().enumerate() {
            let is_secret = match self.resource.deposed.get(place) {
                Some(shown) => is_secret_id(rows, instance, &shown.physical_id)?,
                None => false,
            };
            if is_secret && self.is_hiding(replica) {
                self.resource.deposed[place].physical_id = MASK.to_owned();
            }
        }
        Ok(())
    }

    /// The provider's words come after what follows from them.
    fn add_words(&mut self, rows: &Rows<'_>) -> std::io::Result<()> {
        let found = words_about(rows, self.id, self.current)?;
        if let Some(words) = &found {
            let shown = &mut self.resource;
            shown.failed = shown.name.clone();
            set_failure(shown, Some(words));
            add_cause(&mut shown.reason, &mut shown.reason_details, words);
            if matches!(words, Message::ActionRestricted { .. }) {
                // Nothing was done to it.
                let made = if shown.updated_ms > 0 {
                    "update"
                } else {
                    "create"
                };
                (shown.last_action, shown.last_action_status) = (made.into(), "complete".into());
            }
        }

        for (deposed, shown) in self.deposed.iter().zip(&mut self.resource.deposed) {
            if let Some(cause) = words(rows, Subject::Instance(*deposed))? {
                add_cause(&mut shown.reason, &mut shown.reason_details, &cause);
            }
        }
        Ok(())
    }
}

/// Whether an instance's id is what it reports as a secret.
pub(crate) fn is_secret_id(
    rows: &Rows<'_>,
    instance: InstanceId,
    id: &str,
) -> std::io::Result<bool> {
    if id.is_empty() {
        return Ok(false);
    }
    let id = serde_json::Value::from(id).to_string();
    let is_secret = |row: AttributeRow| row.sensitive && *row.bytes == *id.as_bytes();
    Ok(rows.attribute(instance, None)?.is_some_and(is_secret))
}

/// The provider's words about the last failure of a resource, or of its instance.
pub(crate) fn words_about(
    rows: &Rows<'_>,
    resource: ResourceId,
    current: Option<InstanceId>,
) -> std::io::Result<Option<Message>> {
    let found = words(rows, Subject::Resource(resource))?;
    match (&found, current) {
        (None, Some(current)) => words(rows, Subject::Instance(current)),
        _ => Ok(found),
    }
}

fn words(rows: &Rows<'_>, subject: Subject) -> std::io::Result<Option<Message>> {
    Ok(match rows.get(&RowKey::Trouble(subject))? {
        Some(RowValue::Trouble(row)) if !row.message.is_empty() => {
            Some(decode_failure(&row.message))
        }
        _ => None,
    })
}

/// State time as wall time, by how far it is from now.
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
    use crate::service::fixtures::resource;

    fn item(name: &str, depends_on: &[&str]) -> SetResource {
        let mut item = resource(name, "body");
        if let Some(definition) = &mut item.definition {
            definition.depends_on = depends_on.iter().map(|name| Text::from(*name)).collect();
        }
        item
    }

    #[test]
    fn what_is_not_taken_in_yet_is_shown_as_declared() {
        let mut state = StateMachine::new();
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
            }),
            CommandKind::CommitStaged(CommitStaged {
                stage: second,
                parts: 1,
                change: ChangeStack {
                    request: second,
                    namespace: "default".into(),
                    name: "s".into(),
                    by: None,
                    change: Change::Create { difference },
                },
            }),
        ];
        for (index, kind) in (1..).zip(commands) {
            let stamp = Stamp::default();
            state.apply(index, Command { stamp, kind });
        }
        let stack = state.stack_named("default", "s").expect("it was made");
        assert_eq!(state.resource_named(stack, "b"), None);
        let shown = declared_only(&state, stack, "b").expect("it is declared");
        assert_eq!((&*shown.r#type, &*shown.phase), ("T", "waiting"));
        assert_eq!(shown.requires, ["a"]);
        assert_eq!(
            shown.reason,
            "a change to the stack is still being processed"
        );
        assert_eq!(declared_only(&state, stack, "c"), None);
    }
}

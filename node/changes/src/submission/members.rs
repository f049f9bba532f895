//! Reads the state of a group's members from the replica: their health, whether the group is
//! changing, and when it last changed. Holds the state lock for one page at a time.

use std::collections::BTreeMap;

use anneal_definition::nested::MemberHealth;
use anneal_statemachine::{
    StateMachine,
    event::EventKind,
    id::{Revision, StackId, Text},
    row::{Action, DesiredRow, ObservedState, ReportedDrift},
    view::Phase,
};
use anneal_store::replica::Replica;

use crate::submission::{
    error::SubmitError,
    reader::{PAGE, StackReader as _},
    receive::is_by_cluster,
    scaling::{Activity, MemberChange},
};

/// Maximum number of events to read when determining when a group finished changing. The search
/// runs for every scaling signal, and would otherwise read the whole history of a stack that never
/// converges.
const MAX_SCANNED_EVENTS: usize = 20_000;

/// Returns the member of `group` that is or contains `resource`. The group's internal resources,
/// such as `GROUP//pause1`, belong to no member.
fn member_of<'n>(group: &str, resource: &'n str) -> Option<&'n str> {
    let within = resource.strip_prefix(group)?.strip_prefix('/')?;
    within.split('/').next().filter(|name| !name.is_empty())
}

/// Visits the name of each resource inside `group`, whether declared or awaiting deletion.
fn each_inside(
    replica: &Replica,
    stack: StackId,
    group: &str,
    mut visit: impl FnMut(&StateMachine, &Text, Option<&DesiredRow>),
) {
    let prefix = Text::from(format!("{group}/"));
    let mut cursor = Some(prefix.clone());
    while let Some(after) = cursor {
        cursor = replica.read(|state| {
            let names = state.declared_after(stack, Some(&after)).take(PAGE);
            let mut last = None;
            for (name, declared) in names.take_while(|(name, _)| name.starts_with(&*prefix)) {
                visit(state, name, declared);
                last = Some(name);
            }
            last.cloned()
        });
    }
}

/// Returns the health of each member of `group` that is not healthy. A member is only as healthy as
/// its least healthy resource.
pub(crate) fn health(
    replica: &Replica,
    stack: StackId,
    group: &str,
) -> BTreeMap<String, MemberHealth> {
    let mut members = BTreeMap::new();
    each_inside(replica, stack, group, |state, name, declared| {
        if declared.is_some_and(|desired| desired.definition.is_some())
            && let Some(member) = member_of(group, name)
            && let health = resource_health(state, stack, name)
            && health != MemberHealth::Healthy
        {
            let worst = members.entry(member.to_owned()).or_insert(health);
            *worst = health.min(*worst);
        }
    });
    members
}

fn resource_health(state: &StateMachine, stack: StackId, name: &str) -> MemberHealth {
    let id = state.resource_named(stack, name);
    let Some(resource) = id.and_then(|id| state.resource(id)) else {
        return MemberHealth::Incomplete;
    };
    // Count a resource as failed from its first failed attempt, even while retries continue.
    // Otherwise, its health could change between a preview and the update that follows.
    let has_failed =
        resource.attempts > 0 || matches!(resource.phase, Some(Phase::Failed | Phase::OnHold));
    let current = resource.current.filter(|current| current.wanted);
    let object = current.map(|current| current.row).filter(|row| {
        let awaits = row.signal_wait.as_deref();
        let is_starting = awaits.is_some_and(|awaits| awaits.action == Action::Create);
        let exists = match row.observed {
            ObservedState::Present { .. } => true,
            ObservedState::Unknown => row.physical_id.is_some(),
            ObservedState::Absent => false,
        };
        exists && !is_starting
    });
    let Some(row) = object else {
        return if has_failed {
            MemberHealth::Broken
        } else {
            MemberHealth::Incomplete
        };
    };
    let is_faulty = has_failed || row.observed == ObservedState::Present { healthy: false };
    match row.drift {
        Some(ReportedDrift::Marked | ReportedDrift::Replaced | ReportedDrift::Vanished) => {
            MemberHealth::Broken
        }
        Some(ReportedDrift::Unhealthy) => MemberHealth::Failing,
        Some(ReportedDrift::Changed) | None if is_faulty => MemberHealth::Failing,
        Some(ReportedDrift::Changed) | None => MemberHealth::Healthy,
    }
}

/// Implements [`Activity`] for a stack. Reads only replicated state and events, so that all leaders
/// agree on whether to accept a scaling signal.
pub struct StackActivity<'a> {
    pub replica: &'a Replica,
    pub stack: StackId,
    /// The stack's newest revision.
    pub revision: Revision,
}

impl StackActivity<'_> {
    /// Returns the latest revision that a user submitted, and its time in milliseconds since 1970.
    fn last_update(&self) -> Result<Option<(Revision, u64)>, SubmitError> {
        for revision in (1..=self.revision.0).rev().map(Revision) {
            let Some(row) = self.replica.revision(self.stack, revision)? else {
                break;
            };
            if !row.author.as_deref().is_some_and(is_by_cluster) {
                return Ok(Some((revision, row.wall_ms)));
            }
        }
        Ok(None)
    }
}

impl Activity for StackActivity<'_> {
    fn is_changing(&self, group: &str) -> bool {
        let can_move = |state: &StateMachine| Some(state.stack(self.stack)?.can_progress);
        if self.replica.read(can_move) != Some(true) {
            return false;
        }
        let mut has_work = false;
        each_inside(self.replica, self.stack, group, |state, name, _| {
            let id = state.resource_named(self.stack, name);
            let phase = id.and_then(|id| state.resource_brief(id)?.phase);
            has_work |= matches!(
                phase,
                Some(Phase::Waiting | Phase::Ready | Phase::InFlight | Phase::Unwanted)
            );
        });
        has_work && self.replica.read(can_move) == Some(true)
    }

    /// Returns the time before which scaling signals are too old to accept. This is the time of the
    /// latest user update or of the oldest retained event, whichever is later.
    ///
    /// An ignored signal is not discarded, but is checked again after every event. Without an age
    /// limit, the signal could be accepted much later, after an update renames the group or policy,
    /// or after old events expire.
    fn outdated_before_ms(&self) -> Result<u64, SubmitError> {
        let oldest = self
            .replica
            .rows()
            .newest()
            .events(Some(self.stack), (0, 0), 1);
        let oldest = oldest.map_err(SubmitError::storage)?;
        let history_from_ms = oldest.first().map_or(0, |event| event.wall_ms);
        let updated_ms = self.last_update()?.map_or(0, |(_, wall_ms)| wall_ms);
        Ok(updated_ms.max(history_from_ms))
    }

    fn update_cooldown_end_ms(&self, group: &str, cooldown_ms: u64) -> Result<u64, SubmitError> {
        let Some((revision, updated_ms)) = self.last_update()? else {
            return Ok(0);
        };
        let rows = self.replica.rows();
        let (mut before, mut oldest_ms) = ((u64::MAX, u32::MAX), 0);
        for _ in 0..MAX_SCANNED_EVENTS / PAGE {
            let page = rows.newest().events_before(self.stack, before, PAGE);
            let page = page.map_err(SubmitError::storage)?;
            let earlier = page.iter().find(|event| event.revision < revision);
            if let (None, Some(oldest)) = (earlier, page.last()) {
                (before, oldest_ms) = ((oldest.index, oldest.ordinal), oldest.wall_ms);
                continue;
            }
            let index = earlier.map_or(0, |event| event.index);
            return Ok(match self.last_change(group, index, revision.0)? {
                Some(change) if change.failed => 0,
                Some(change) => change.wall_ms.saturating_add(cooldown_ms),
                None => updated_ms.saturating_add(cooldown_ms),
            });
        }
        // The scan reached its limit before finding the update, so the end of the cooldown is
        // unknown. Extend the cooldown to at least the oldest scanned event. Too early an estimate
        // could accept a signal that was previously ignored.
        Ok(oldest_ms.max(updated_ms.saturating_add(cooldown_ms)))
    }

    fn last_change(
        &self,
        group: &str,
        index: u64,
        revision: u64,
    ) -> Result<Option<MemberChange>, SubmitError> {
        let rows = self.replica.rows();
        let mut after = (index, u32::MAX);
        let mut last: Option<MemberChange> = None;
        for _ in 0..MAX_SCANNED_EVENTS / PAGE {
            let page = rows.newest().events(Some(self.stack), after, PAGE);
            let page = page.map_err(SubmitError::storage)?;
            for event in page.iter().filter(|event| event.revision.0 >= revision) {
                let resource = event.resource.as_ref();
                let is_member = resource.is_some_and(|(_, name)| member_of(group, name).is_some());
                let failed = match event.kind {
                    EventKind::Converged => return Ok(last),
                    EventKind::Halted | EventKind::Cancelled => false,
                    _ if !is_member => continue,
                    EventKind::Failed | EventKind::OnHold => true,
                    EventKind::Created
                    | EventKind::Updated
                    | EventKind::InstanceDeleted
                    | EventKind::Forgotten => false,
                    _ => continue,
                };
                last = Some(MemberChange {
                    index: event.index,
                    wall_ms: event.wall_ms,
                    failed: failed || last.is_some_and(|earlier| earlier.failed),
                });
            }
            match page.last() {
                Some(event) => after = (event.index, event.ordinal),
                None => break,
            }
        }
        Ok(last)
    }
}

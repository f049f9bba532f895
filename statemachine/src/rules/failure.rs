//! Failing: error classes, back-off with limits, and what a stack does about a resource that has failed.
//! Attempts go on behind a failure, since whatever is in the way may pass. Knows nothing of what was attempted.

use crate::command::{ErrorClass, OnFailure, Settings, StackAction};
use crate::context::{ApplyContext, trouble_row};
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, StackId, Subject, Text};
use crate::level::Feature;
use crate::message::Message;
use crate::outcome::WaitReason;
use crate::row::{Action, End, RowKey, Stop, TroubleRow};
use crate::rules::Standing;
use crate::state::{State, Trouble};

/// The first wait after a failure that counts as one; it doubles with each further attempt. Long enough for whoever
/// follows the change to see that it has failed. Milliseconds.
const FAILED_BASE_MS: u64 = 30_000;

/// A failure to be counted.
pub(crate) struct Count {
    pub(crate) class: ErrorClass,
    pub(crate) message: Message,
    pub(crate) retry_after_ms: Option<u64>,
    /// Who holds the name that it needs.
    pub(crate) holder: Option<InstanceId>,
}

impl Count {
    pub(crate) fn new(class: ErrorClass, message: Message) -> Count {
        Count {
            class,
            message,
            retry_after_ms: None,
            holder: None,
        }
    }
}

impl ApplyContext<'_> {
    /// Counts one more failure. True: it has failed.
    pub(crate) fn count_failure(&mut self, subject: Subject, failure: Count) -> bool {
        let before = self.trouble_of(subject);
        let goes_on = self.state.has(Feature::FailedIsTriedAgain);
        let failed_before = goes_on && before.is_some_and(|trouble| trouble.failed);
        let attempts = before
            .map_or(0, |trouble| trouble.attempts)
            .saturating_add(1);
        let settings = &self.state.cluster.settings;
        // In a stack that holds no name any more nobody can ask for another attempt: it goes on by itself.
        let most = limit(settings, failure.class);
        let failed = (attempts >= most || failed_before) && self.is_named(subject);
        let mut wait_ms = back_off_ms(settings, attempts).max(failure.retry_after_ms.unwrap_or(0));
        if failed && goes_on {
            wait_ms = wait_ms.max(behind_ms(settings, attempts.saturating_sub(most)));
        }
        let stored = Text::from(self.encode(EventKind::Failed, &failure.message));
        let row = TroubleRow {
            attempts,
            class: failure.class,
            not_before_ms: self.stamp.state_ms.saturating_add(wait_ms),
            failed,
            holder: failure.holder,
            message: stored.clone(),
        };
        let kind = if failed && !failed_before {
            EventKind::Failed
        } else {
            EventKind::Retrying
        };
        match subject {
            Subject::Resource(id) => self.emit_resource(id, kind, failure.message),
            Subject::Instance(id) => self.emit_instance(id, kind, failure.message),
        }
        if kind == EventKind::Failed && self.state.has(Feature::ActionsAreKept) {
            self.tell_action(Some((self.tried(subject), Some(End::Failed))));
        }
        self.set_trouble(subject, row);
        if failed
            && !failed_before
            && let Subject::Resource(id) = subject
        {
            self.note_successor_failed(id, &stored);
            self.resource_failed(id);
        }
        failed
    }

    /// The resource waits for the holder of a name, which goes. That is no failure.
    pub(crate) fn wait_for_holder(&mut self, id: ResourceId, holder: InstanceId, message: Message) {
        let before = self.trouble_of(Subject::Resource(id));
        let row = TroubleRow {
            attempts: before.map_or(0, |trouble| trouble.attempts),
            class: ErrorClass::Conflict,
            not_before_ms: 0,
            failed: false,
            holder: Some(holder),
            message: self.encode(EventKind::Failed, &message).into(),
        };
        self.set_trouble(Subject::Resource(id), row);
    }

    /// What has failed, as people have it.
    fn tried(&self, subject: Subject) -> StackAction {
        let current = match subject {
            Subject::Instance(id) if !self.state.wanted(id) => return StackAction::Delete,
            Subject::Instance(id) => Some(id),
            Subject::Resource(id) => self.state.resource(id).current,
        };
        let is_there = |id: InstanceId| self.state.instance(id).row.is_present();
        match current.is_some_and(is_there) {
            true => StackAction::Update,
            false => StackAction::Create,
        }
    }

    fn is_named(&self, subject: Subject) -> bool {
        let owner = match subject {
            Subject::Resource(id) => id,
            Subject::Instance(id) => self.state.instance(id).row.resource,
        };
        self.state
            .stack(self.state.resource(owner).row.stack)
            .row
            .named
    }

    fn trouble_of(&self, subject: Subject) -> Option<Trouble> {
        match subject {
            Subject::Resource(id) => self.state.resource(id).trouble.as_deref().copied(),
            Subject::Instance(id) => self.state.instance(id).trouble.as_deref().copied(),
        }
    }

    fn set_trouble(&mut self, subject: Subject, row: TroubleRow) {
        self.clear_trouble(subject);
        let trouble = Some(Box::new(Trouble::of(&row)));
        let owner = match subject {
            Subject::Resource(id) => {
                if let Some(holder) = row.holder {
                    self.state.blocked.insert((holder, id));
                    self.wake_holder(holder);
                }
                self.state.resource_mut(id).trouble = trouble;
                id
            }
            Subject::Instance(id) => {
                self.state.instance_mut(id).trouble = trouble;
                self.wake_unknown_requirers(id);
                self.state.instance(id).row.resource
            }
        };
        let stack = self.state.resource(owner).row.stack;
        self.state.stack_mut(stack).troubled.insert(subject);
        trouble_row(self, subject, row);
        self.enqueue(owner);
    }

    /// Forgets the failures of one subject.
    pub(crate) fn clear_trouble(&mut self, subject: Subject) {
        let (before, owner) = match subject {
            Subject::Resource(id) => (self.state.resource_mut(id).trouble.take(), id),
            Subject::Instance(id) => {
                let instance = self.state.instance_mut(id);
                (instance.trouble.take(), instance.row.resource)
            }
        };
        let Some(before) = before else {
            return;
        };
        match (subject, before.holder) {
            (Subject::Resource(id), Some(holder)) => {
                self.state.blocked.remove(&(holder, id));
                self.wake_holder(holder);
            }
            (Subject::Instance(id), _) => self.wake_unknown_requirers(id),
            _ => {}
        }
        let stack = self.state.resource(owner).row.stack;
        self.state.stack_mut(stack).troubled.remove(&subject);
        self.remove(RowKey::Trouble(subject));
        self.enqueue(owner);
    }

    /// Forgets up to `limit` failures of a stack. True: none is left.
    pub(crate) fn forgive(&mut self, stack: StackId, limit: usize) -> bool {
        let some: Vec<Subject> = {
            let troubled = &self.state.stack(stack).troubled;
            troubled.iter().take(limit).copied().collect()
        };
        let left = limit - some.len();
        for subject in some {
            if let Subject::Resource(id) = subject {
                self.ask_anew(id);
                self.wait_anew(id);
            }
            self.clear_trouble(subject);
        }
        let put_back: Vec<ResourceId> = {
            let put_back = &self.state.stack(stack).put_back;
            put_back.iter().take(left).copied().collect()
        };
        for id in put_back {
            self.end_put_back(id, true);
        }
        let stack = self.state.stack(stack);
        stack.troubled.is_empty() && stack.put_back.is_empty()
    }

    /// A resource has failed: what does its stack do?
    fn resource_failed(&mut self, id: ResourceId) {
        let stack = self.state.resource(id).row.stack;
        let row = &self.state.stack(stack).row;
        if row.stop.is_some() || row.deleting {
            return;
        }
        let heal = row.settled_revision == row.revision;
        let stop = match row.options.on_failure {
            OnFailure::Continue => return,
            // What was well is to be well again, whatever else happens.
            OnFailure::Halt if heal && self.state.has(Feature::FailedIsTriedAgain) => return,
            OnFailure::Halt => Stop::Halted,
            // Going back is for changes that failed, and is tried once.
            OnFailure::Rollback if heal || row.rolling_back => return,
            OnFailure::Rollback => Stop::RollbackDue,
        };
        let resource = self.state.resource(id).row.name.clone();
        self.stop_stack(stack, stop, Message::StoppedByFailure { resource });
    }
}

fn limit(settings: &Settings, class: ErrorClass) -> u32 {
    match class {
        ErrorClass::Transient => settings.transient_attempts,
        ErrorClass::Quota => settings.quota_attempts,
        ErrorClass::Permanent => settings.permanent_attempts,
        ErrorClass::Conflict => settings.conflict_attempts,
    }
}

/// Doubles with each attempt, up to the longest.
fn back_off_ms(settings: &Settings, attempts: u32) -> u64 {
    doubled(settings.retry_base_ms, attempts.saturating_sub(1)).min(settings.retry_max_ms)
}

/// How long what has failed waits for its next attempt, after so many that came behind the failure.
fn behind_ms(settings: &Settings, behind: u32) -> u64 {
    doubled(FAILED_BASE_MS, behind).min(settings.retry_max_ms.max(FAILED_BASE_MS))
}

fn doubled(base_ms: u64, times: u32) -> u64 {
    base_ms.saturating_mul(1 << times.min(32))
}

/// Where work stands that has failed before.
pub(crate) fn standing_after(state: &State, trouble: &Trouble, action: Action) -> Standing {
    let Trouble {
        attempts,
        not_before_ms,
        failed,
        ..
    } = *trouble;
    if !failed {
        let reason = WaitReason::BackingOff {
            attempts,
            not_before_ms,
        };
        return Standing::Later(action, not_before_ms, reason);
    }
    if !state.has(Feature::FailedIsTriedAgain) {
        return Standing::Waits(failed_after(attempts));
    }
    let reason = WaitReason::Failed {
        attempts,
        again_ms: Some(not_before_ms),
    };
    Standing::Later(action, not_before_ms, reason)
}

/// It has failed, and is not tried again by itself.
pub(crate) fn failed_after(attempts: u32) -> WaitReason {
    WaitReason::Failed {
        attempts,
        again_ms: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_up_to_the_longest() {
        let settings = Settings::default();
        let waits: Vec<u64> = (1..=10)
            .map(|attempts| back_off_ms(&settings, attempts))
            .collect();
        assert_eq!(waits[..4], [1000, 2000, 4000, 8000]);
        assert_eq!(waits[9], settings.retry_max_ms);
        assert_eq!(back_off_ms(&settings, u32::MAX), settings.retry_max_ms);
        let behind: Vec<u64> = (0..5).map(|times| behind_ms(&settings, times)).collect();
        assert_eq!(behind, [30_000, 60_000, 120_000, 240_000, 300_000]);
    }
}

//! What a look found. Only here (and where a person resolves, or a report is late) does an Unknown
//! end.

use crate::command::{Done, Looked};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, Subject, Text};
use crate::level::Feature;
use crate::message::Message;
use crate::row::{Action, AssignmentRow, Observed};

impl ApplyContext<'_> {
    pub(super) fn looked(&mut self, id: InstanceId, assignment: &AssignmentRow, looked: Looked) {
        self.clear_trouble(Subject::Instance(id));
        match looked {
            Looked::Absent => self.looked_absent(id, assignment),
            Looked::AsAimed(done) => self.looked_present(id, assignment, done, true),
            Looked::Otherwise(done) => self.looked_present(id, assignment, done, false),
            Looked::CannotLook { message } => self.cannot_look(id, &message),
        }
    }

    fn looked_absent(&mut self, id: InstanceId, assignment: &AssignmentRow) {
        let row = &self.state.instance(id).row;
        if row.seen_present {
            self.emit_instance(id, EventKind::Gone, Message::RefreshedGone);
            self.forget(id);
            return;
        }
        if self.is_final(id, assignment) {
            self.emit_instance(id, EventKind::Looked, Message::RefreshedAbsent);
            self.followers_were_not_called(id);
            self.becomes_absent(id);
            return;
        }
        self.emit_instance(id, EventKind::Looked, Message::RefreshedNotYetPresent);
        let now_ms = self.stamp.state_ms;
        self.edit(id, |row| {
            row.assignment = None;
            let fences = row.traits.fences;
            if let Some(effect) = &mut row.effect {
                effect.seen_absent = true;
                if fences {
                    // From this look on no older call has an effect; one that had may still show up.
                    effect.not_after_ms = effect.not_after_ms.min(now_ms);
                }
            }
        });
    }

    /// Notes it of what came after this instance in a lost chunk, before the instance may be forgotten: a provider that can't
    /// look without knowing what was to be made would else leave it to a person.
    fn followers_were_not_called(&mut self, id: InstanceId) {
        if !self.state.has(Feature::FollowersWereNotCalled) {
            return;
        }
        let followers: Vec<InstanceId> = self.state.requirers_of(id).collect();
        for follower in followers {
            let row = &self.state.instance(follower).row;
            let was_lost = row.is_unknown() && !row.seen_present;
            let effect = row.effect.as_ref().filter(|_| was_lost);
            if effect.is_some_and(|it| it.action == Action::Create && it.aim.is_none()) {
                self.note(follower, |row| {
                    if let Some(effect) = &mut row.effect {
                        effect.in_doubt = false;
                    }
                });
            }
        }
    }

    /// Is what this look has not found certainly not there?
    fn is_final(&self, id: InstanceId, assignment: &AssignmentRow) -> bool {
        let row = &self.state.instance(id).row;
        let (Some(effect), Some(quiet_from_ms)) = (&row.effect, row.quiet_from_ms()) else {
            return true;
        };
        if row.traits.fences && row.traits.lag_ms == 0 {
            return true;
        }
        effect.seen_absent && assignment.since_ms >= quiet_from_ms
    }

    /// It is certain that nothing is there.
    pub(crate) fn becomes_absent(&mut self, id: InstanceId) {
        self.set_physical_id(id, None);
        self.edit(id, |row| {
            row.assignment = None;
            row.effect = None;
            row.on_hold = false;
            row.observed = Observed::Absent;
        });
        self.set_requires(id, Box::default());
    }

    fn looked_present(
        &mut self,
        id: InstanceId,
        assignment: &AssignmentRow,
        done: Done,
        as_aimed: bool,
    ) {
        if self.id_is_taken(id, assignment.token, &done) {
            return;
        }
        let effect = self.state.instance(id).row.effect.clone();
        let made = effect.filter(|effect| effect.action != Action::Delete);
        let realm = made
            .as_ref()
            .map(|effect| self.realm_of(id, effect.definition));
        self.edit(id, |row| {
            row.assignment = None;
            row.effect = None;
            match made {
                Some(effect) if as_aimed => {
                    row.fingerprint = effect.aim;
                    row.definition = effect.definition;
                    row.traits.realm = realm.unwrap_or(row.traits.realm);
                }
                // A lost delete leaves what it found as it was known, to be deleted.
                None if as_aimed => {}
                _ => row.fingerprint = None,
            }
        });
        self.is_there(id, done);
        let message = if as_aimed {
            Message::RefreshedMatching
        } else {
            Message::RefreshedDifferent
        };
        self.emit_instance(id, EventKind::Looked, message);
    }

    fn cannot_look(&mut self, id: InstanceId, message: &Text) {
        let row = &self.state.instance(id).row;
        if row.effect.as_ref().is_some_and(|it| it.host.is_some()) {
            // What its own host can't tell may be found by what names the object, from any host.
            self.emit_instance(id, EventKind::Looked, Message::external(message));
            self.edit(id, |row| {
                row.assignment = None;
                if let Some(effect) = &mut row.effect {
                    effect.host = None;
                }
            });
            return;
        }
        self.edit(id, |row| {
            row.assignment = None;
            row.on_hold = true;
        });
        self.wake_unknown_requirers(id);
        self.emit_instance(id, EventKind::OnHold, Message::external(message));
    }
}

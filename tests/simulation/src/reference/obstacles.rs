//! What may start now, what is in its way, and which phase follows: by the words of the design's rules.

use anneal_statemachine::id::{InstanceId, ResourceId, Subject};
use anneal_statemachine::row::{Action, Observed, Role, StackRow, Stop};

use super::*;

impl Reference<'_> {
    /// What keeps a whole stack from starting anything.
    pub fn stack_obstacle(&self, stack: &StackRow) -> Option<Obstacle> {
        let word = if takes_in(stack) {
            "queue"
        } else if stack.paused {
            "paused"
        } else {
            match stack.stop {
                Some(Stop::Halted) => "halted",
                Some(Stop::TimedOut) => "timed out",
                Some(Stop::RollbackDue) => "rollback due",
                None => return None,
            }
        };
        Some(Obstacle::Stack(word))
    }

    pub fn trouble_obstacle(&self, subject: Subject) -> Option<Obstacle> {
        let trouble = self.trouble(subject)?;
        let waits = trouble.not_before_ms > self.now_ms;
        match trouble.failed {
            // Since the first level it is tried again all the same.
            true if self.level == 0 => Some(Obstacle::Failed),
            true => waits.then_some(Obstacle::FailedForNow),
            false => waits.then_some(Obstacle::BackingOff),
        }
    }

    /// Why the making of a resource can't start now.
    pub fn make_obstacle(&self, resource: ResourceId) -> Option<Obstacle> {
        if !self.wanted(resource) || self.settled[&resource] {
            return Some(Obstacle::NoNeed);
        }
        let current = self.current.get(&resource).copied();
        if let Some(current) = current {
            if self.in_flight(current) {
                return Some(Obstacle::InFlight);
            }
            if let Some(obstacle) = self.make_obstacle_of_instance(current) {
                return Some(obstacle);
            }
        }
        let row = self.resources[&resource];
        let unsettled = row
            .requires
            .iter()
            .filter(|below| !self.stands_firm_on(resource, **below));
        let unsettled = unsettled.count();
        if unsettled > 0 {
            return Some(Obstacle::Requires(unsettled));
        }
        if self.hosts_differ(resource) {
            return Some(Obstacle::HostsDiffer);
        }
        if let Some(current) = current {
            let above = self.requirers_in_flight(current);
            if above > 0 {
                return Some(Obstacle::RequirersInFlight(above));
            }
        }
        if let Some(first) = self.predecessor_first(resource) {
            return Some(Obstacle::PredecessorFirst(first));
        }
        if self.is_at_hook(resource) {
            return Some(Obstacle::Hook);
        }
        if let Some(holder) = self.name_held(resource) {
            return Some(Obstacle::NameHeld(holder));
        }
        let subject = Subject::Resource(resource);
        let obstacle = match self.trouble(subject) {
            Some(_) if self.has_news(resource) => None,
            Some(_) => self.trouble_obstacle(subject),
            None => {
                let end = self.awaits_signal(resource);
                let waits = end.is_some_and(|end| end.is_none_or(|end| self.now_ms < end));
                waits.then_some(Obstacle::Signal)
            }
        };
        if obstacle.is_some() {
            return obstacle;
        }
        self.stack_of(resource)
            .and_then(|stack| self.stack_obstacle(stack))
    }

    /// Who holds the name that it needs, and goes.
    pub fn name_held(&self, resource: ResourceId) -> Option<InstanceId> {
        let holder = self.trouble(Subject::Resource(resource))?.holder?;
        (self.instances.contains_key(&holder) && self.unwanted(holder)).then_some(holder)
    }

    pub fn make_obstacle_of_instance(&self, current: InstanceId) -> Option<Obstacle> {
        let row = self.instances[&current];
        if row.observed == Observed::Unknown && self.waits_for_person(current) {
            return Some(Obstacle::OnHold(current));
        }
        if row.observed == Observed::Unknown && !self.again_under_key(current) {
            return Some(Obstacle::LookFirst);
        }
        self.unwanted(current)
            .then_some(Obstacle::UnwantedFirst(current))
    }

    /// Nobody but a person can tell what there is.
    pub fn waits_for_person(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        row.observed == Observed::Unknown && (row.on_hold || !row.traits.can_look)
    }

    /// Never seen, not found by a look, still wanted just so, and its provider honours keys: it is made again
    /// under the same key, although it is `Unknown`.
    pub fn again_under_key(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let Some(effect) = &row.effect else {
            return false;
        };
        let definition = self.goal(row.resource).map(|(definition, _)| definition);
        let below = &self.resources[&row.resource].requires;
        row.observed == Observed::Unknown
            && row.traits.honours_keys
            && !row.seen_present
            && effect.seen_absent
            && effect.action == Action::Create
            && !self.unwanted(instance)
            && below
                .iter()
                .all(|below| self.stands_firm_on(row.resource, *below))
            && definition == Some(effect.definition)
            && effect.aim.is_some()
            && effect.aim == self.desired_fingerprint(row.resource)
    }

    /// How many of those that require an instance are being acted on.
    pub fn requirers_in_flight(&self, instance: InstanceId) -> usize {
        self.requirers.get(&instance).map_or(0, |above| {
            above.iter().filter(|a| self.in_flight(**a)).count()
        })
    }

    /// A deposed instance that has to go before its successor is made.
    pub fn predecessor_first(&self, resource: ResourceId) -> Option<InstanceId> {
        let deposed = self.deposed.get(&resource)?;
        deposed
            .iter()
            .find(|id| {
                matches!(
                    self.instances[id].role,
                    Role::Deposed {
                        before_successor: true,
                        ..
                    }
                )
            })
            .copied()
    }

    /// Why an instance can't be looked at now.
    pub fn look_obstacle(&self, instance: InstanceId) -> Option<Obstacle> {
        let row = self.instances[&instance];
        if row.observed != Observed::Unknown {
            return Some(Obstacle::NoNeed);
        }
        if self.in_flight(instance) {
            return Some(Obstacle::InFlight);
        }
        if self.waits_for_person(instance) {
            return Some(Obstacle::OnHold(instance));
        }
        let making = self.trouble(Subject::Resource(row.resource));
        let making_waits =
            making.is_some_and(|trouble| trouble.failed) || self.name_held(row.resource).is_some();
        if self.again_under_key(instance) && !making_waits {
            return Some(Obstacle::NoNeed);
        }
        let failed = self.has_failed(Subject::Instance(instance));
        if failed && self.level == 0 {
            return Some(Obstacle::Failed);
        }
        if let Some(below) = row
            .requires
            .iter()
            .find(|below| self.is_looked_at_first(**below))
        {
            return Some(match failed {
                true => Obstacle::Failed,
                false => Obstacle::LookOrder(*below),
            });
        }
        if let Some(until_ms) = self.late_effect_until(instance)
            && self.now_ms < until_ms
        {
            return Some(match failed {
                true => Obstacle::FailedForNow,
                false => Obstacle::LateEffect,
            });
        }
        if let Some(obstacle) = self.trouble_obstacle(Subject::Instance(instance)) {
            return Some(obstacle);
        }
        self.stack_of(row.resource)
            .and_then(|stack| self.stack_obstacle(stack))
    }

    /// Somebody is going to look at it.
    pub fn is_looked_at_first(&self, below: InstanceId) -> bool {
        let failed = self
            .trouble(Subject::Instance(below))
            .is_some_and(|trouble| trouble.failed);
        let unknown = self
            .instances
            .get(&below)
            .is_some_and(|row| row.observed == Observed::Unknown);
        unknown && !self.waits_for_person(below) && !failed
    }

    /// Seen absent once: a lost call may still land until then.
    pub fn late_effect_until(&self, instance: InstanceId) -> Option<u64> {
        let row = self.instances[&instance];
        let effect = row.effect.as_ref().filter(|effect| effect.seen_absent)?;
        // At any moment of the last millisecond of its time it may still land.
        Some(effect.not_after_ms + 1 + u64::from(row.traits.lag_ms))
    }

    /// Why an instance can't be deleted now.
    pub fn delete_obstacle(&self, instance: InstanceId) -> Option<Obstacle> {
        let row = self.instances[&instance];
        if !self.unwanted(instance) {
            return Some(Obstacle::NoNeed);
        }
        if self.in_flight(instance) {
            return Some(Obstacle::InFlight);
        }
        if self.waits_for_person(instance) {
            return Some(Obstacle::OnHold(instance));
        }
        match row.observed {
            Observed::Unknown => return Some(Obstacle::LookFirst),
            Observed::Absent => return Some(Obstacle::NoNeed),
            Observed::Present { .. } => {}
        }
        let first = self.makes_way(instance);
        let above = self.requirers.get(&instance).cloned().unwrap_or_default();
        let in_the_way = above
            .iter()
            .any(|a| !first || self.keeps_from_going_first(*a));
        if in_the_way {
            return Some(Obstacle::StillRequired);
        }
        let deposed = matches!(
            row.role,
            Role::Deposed {
                before_successor: false,
                ..
            }
        );
        // What failed half-way, or was found late, was not deposed by a successor.
        if deposed
            && !first
            && !row.condemned
            && self.wanted(row.resource)
            && !self.settled[&row.resource]
        {
            return Some(Obstacle::SuccessorNotSettled);
        }
        if row.role == Role::Current && !self.wanted(row.resource) && self.is_at_hook(row.resource)
        {
            return Some(Obstacle::Hook);
        }
        if let Some(obstacle) = self.trouble_obstacle(Subject::Instance(instance)) {
            return Some(obstacle);
        }
        self.stack_of(row.resource)
            .and_then(|stack| self.stack_obstacle(stack))
    }

    /// Its name keeps another resource of its stack from being made.
    pub fn holds_needed_name(&self, instance: InstanceId) -> bool {
        let stack = self.resources[&self.instances[&instance].resource].stack;
        let is_held = |(id, row): (&ResourceId, &&ResourceRow)| {
            let trouble = self.trouble(Subject::Resource(*id));
            row.stack == stack && trouble.is_some_and(|trouble| trouble.holder == Some(instance))
        };
        self.level > 0 && self.resources.iter().any(is_held)
    }

    /// It goes although others require it: what is made next of its resource waits for that, and they for what is made.
    pub fn makes_way(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        if self.yields(instance) {
            return true;
        }
        if !self.wanted(row.resource) {
            return self.holds_needed_name(instance);
        }
        match row.role {
            Role::Current => self.unwanted(instance) && !self.is_declined_in_time(instance),
            Role::Deposed {
                before_successor, ..
            } => before_successor,
        }
    }

    /// What requires an instance that goes before its successor, and must be waited for all the same.
    pub fn keeps_from_going_first(&self, above: InstanceId) -> bool {
        self.in_flight(above)
            || self.instances[&above].observed == Observed::Unknown
            // Whatever becomes of its deletion.
            || self.yields(above)
            || (self.unwanted(above)
                // What has failed may never go, whenever it is tried again.
                && !self.has_failed(Subject::Instance(above))
                && matches!(
                    self.delete_obstacle(above),
                    None | Some(Obstacle::BackingOff | Obstacle::Stack(_) | Obstacle::Hook)
                ))
    }

    /// Where a resource stands; nothing if it is not counted. What only waits for time counts as waiting, and what
    /// stops a whole stack changes no phase: both would cost more than O(1).
    pub fn phase(&self, resource: ResourceId) -> Option<Phase> {
        let current = self.current.get(&resource).copied();
        if !self.wanted(resource) {
            let something = current.is_some() || self.deposed.contains_key(&resource);
            return something.then_some(Phase::Unwanted);
        }
        let moves = current.is_some_and(|current| {
            self.in_flight(current) || self.instances[&current].observed == Observed::Unknown
        });
        if self.put_back(resource).is_some() && !moves {
            return Some(Phase::Failed);
        }
        if self.settled[&resource] {
            return Some(Phase::Settled);
        }
        let make = self.make_obstacle(resource);
        let mut work = vec![(make, Subject::Resource(resource))];
        if let Some(current) = current {
            if self.in_flight(current) {
                return Some(Phase::InFlight);
            }
            let gave_up = self.has_failed(Subject::Resource(resource));
            let unknown = self.instances[&current].observed == Observed::Unknown;
            if gave_up && !unknown && self.unwanted(current) {
                // Its remains are still deleted, which mends nothing.
                return Some(Phase::Failed);
            }
            if self.waits_for_person(current) {
                return Some(Phase::OnHold);
            }
            work.push((self.look_obstacle(current), Subject::Instance(current)));
            work.push((self.delete_obstacle(current), Subject::Instance(current)));
        }
        let timed = |subject: &Subject| match (subject, self.trouble(*subject)) {
            (Subject::Instance(id), None) => self.late_effect_until(*id).is_some(),
            (Subject::Instance(_), Some(_)) => true,
            (Subject::Resource(id), None) => self.awaits_signal(*id).is_some(),
            (Subject::Resource(id), Some(_)) => !self.has_news(*id),
        };
        let free = |o: &Option<Obstacle>| matches!(o, None | Some(Obstacle::Stack(_)));
        if work
            .iter()
            .any(|(obstacle, subject)| free(obstacle) && !timed(subject))
        {
            return Some(Phase::Ready);
        }
        let failed = |(obstacle, subject): &(Option<Obstacle>, Subject)| match obstacle {
            Some(Obstacle::Failed | Obstacle::FailedForNow) => true,
            // Its time has come, and nobody has begun yet.
            None | Some(Obstacle::Stack(_)) => self.has_failed(*subject),
            _ => false,
        };
        if work.iter().any(failed) || work[0].0 == Some(Obstacle::HostsDiffer) {
            return Some(Phase::Failed);
        }
        Some(Phase::Waiting)
    }
}

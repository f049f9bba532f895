//! Engines come, drain and go. What an engine held when it went is `Unknown`. Knows nothing of leases'
//! clocks.

use crate::command::RegisterEngine;
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{EngineRef, InstanceId, Text};
use crate::message::Message;
use crate::outcome::{Outcome, Rejection};
use crate::row::{EngineRow, LeaseState};
use crate::state::Engine;

impl ApplyContext<'_> {
    pub(crate) fn register_engine(&mut self, engine: RegisterEngine) -> Outcome {
        let member = engine.member;
        let present = self.state.engines.get(&member);
        let present = present.map_or(0, |present| present.row.incarnation);
        if engine.follows.is_some_and(|follows| follows != present) {
            return Outcome::Rejected(Rejection::EngineChanged(EngineRef {
                member,
                incarnation: present,
            }));
        }
        self.lose_all(member);
        let mut offers = engine.offers;
        offers.sort();
        offers.dedup();
        let row = EngineRow {
            incarnation: self.index,
            host: engine.host,
            address: engine.address,
            capacity: engine.capacity,
            offers: offers.into(),
            labels: engine.labels.into(),
            lease: match self.state.cluster.drained.contains(&member) {
                true => LeaseState::Draining,
                false => LeaseState::Live,
            },
        };
        let host = row.host.clone();
        let message = Message::EngineRegistered { member, host };
        self.state.engines.insert(member, Engine::new(row));
        self.touch_engine(member);
        self.emit(None, EventKind::EngineRegistered, message);
        Outcome::Registered(EngineRef {
            member,
            incarnation: self.index,
        })
    }

    pub(crate) fn expire_engine(&mut self, engine: EngineRef) -> Outcome {
        if !self.is_current(engine) {
            return Outcome::Rejected(Rejection::EngineNotLive(engine));
        }
        self.lose_all(engine.member);
        self.set_lease(engine.member, LeaseState::Expired);
        let engine = engine.to_string().into();
        self.emit(
            None,
            EventKind::EngineExpired,
            Message::EngineExpired { engine },
        );
        Outcome::Taken
    }

    pub(crate) fn drain_engine(&mut self, engine: EngineRef) -> Outcome {
        if !self.is_current(engine) {
            return Outcome::Rejected(Rejection::EngineNotLive(engine));
        }
        self.set_lease(engine.member, LeaseState::Draining);
        let engine = engine.to_string().into();
        self.emit(
            None,
            EventKind::EngineDraining,
            Message::EngineDraining { engine },
        );
        Outcome::Taken
    }

    /// Takes a member's engine out of service, or puts it back, whichever process of the member that is.
    pub(crate) fn drain_member(&mut self, member: u64, drained: bool) -> Outcome {
        let all = &mut self.state.cluster.drained;
        match all.binary_search(&member) {
            Err(at) if drained => all.insert(at, member),
            Ok(at) if !drained => drop(all.remove(at)),
            _ => return Outcome::Taken,
        }
        self.touch_cluster();
        let found = self.state.engines.get(&member);
        if found.is_some_and(|engine| !engine.expired()) {
            let (lease, kind) = match drained {
                true => (LeaseState::Draining, EventKind::EngineDraining),
                false => (LeaseState::Live, EventKind::EngineRegistered),
            };
            self.set_lease(member, lease);
            let message = match drained {
                true => Message::MemberDrained { member },
                false => Message::MemberUndrained { member },
            };
            self.emit(None, kind, message);
        }
        Outcome::Taken
    }

    fn is_current(&self, engine: EngineRef) -> bool {
        let found = self.state.engines.get(&engine.member);
        found.is_some_and(|found| found.is(engine) && !found.expired())
    }

    fn set_lease(&mut self, member: u64, lease: LeaseState) {
        if let Some(engine) = self.state.engines.get_mut(&member) {
            engine.row.lease = lease;
            self.touch_engine(member);
        }
    }

    /// What the member's engine held is in doubt from now on.
    fn lose_all(&mut self, member: u64) {
        let Some(engine) = self.state.engines.get(&member) else {
            return;
        };
        let held: Vec<InstanceId> = engine.holds.iter().copied().collect();
        for id in held {
            self.becomes_unknown(id, true);
            self.emit_instance(id, EventKind::Unknown, Message::EngineLost { member });
        }
    }

    /// A person says that a host is gone for good: what lived there is forgotten, and made again elsewhere. What was lost in
    /// mid-call there, and lives anywhere, is looked at from another host. A bounded part of it at once, the rest in later entries.
    /// Until it is through, an engine that comes (back) on the host is given nothing: what it would make, look at or delete there
    /// may be about to be forgotten.
    pub(crate) fn forget_host(&mut self, host: &Text) -> Outcome {
        let on_host = |engine: &&Engine| engine.row.host == *host;
        let engines = &self.state.engines;
        if engines
            .values()
            .filter(on_host)
            .any(|engine| !engine.expired())
        {
            return Outcome::Rejected(Rejection::HostIsLive(host.clone()));
        }
        let members: Vec<u64> = engines
            .iter()
            .filter(|(_, engine)| on_host(engine))
            .map(|(id, _)| *id)
            .collect();
        let known = self.state.cluster.forgetting.contains(host);
        if members.is_empty() && !known && self.state.next_on(host).is_none() {
            return Outcome::Rejected(Rejection::HostNotFound(host.clone()));
        }
        for member in members {
            self.state.engines.remove(&member);
            self.touch_engine(member);
        }
        let mut budget = self.items_per_entry();
        if !known && !self.forget_some(host, &mut budget) {
            self.touch_cluster();
            self.state.cluster.forgetting.push(host.clone());
        }
        let message = Message::HostForgotten { host: host.clone() };
        self.emit(None, EventKind::HostForgotten, message);
        Outcome::Taken
    }

    /// Carries on forgetting what lived on hosts that are gone, for as long as the budget lasts.
    pub(crate) fn forget_on(&mut self, budget: &mut usize) {
        while let Some(host) = self.state.cluster.forgetting.first().cloned() {
            if !self.forget_some(&host, budget) {
                return;
            }
            self.touch_cluster();
            self.state.cluster.forgetting.remove(0);
        }
    }

    /// Forgets some of what lived on a host, or that a lost call was made from there. An instance costs as much as it is required.
    /// True: nothing is left.
    fn forget_some(&mut self, host: &Text, budget: &mut usize) -> bool {
        while let Some(id) = self.state.next_on(host) {
            if *budget == 0 {
                return false;
            }
            let cost = 1 + self.state.requirers_of(id).count();
            *budget = budget.saturating_sub(cost);
            if self.state.instance(id).row.told_on() == Some(host) {
                let message = Message::CallLostWithHost { host: host.clone() };
                self.emit_instance(id, EventKind::Unknown, message);
                self.untie_call(id);
                continue;
            }
            let message = Message::ObjectLostWithHost { host: host.clone() };
            self.emit_instance(id, EventKind::Forgotten, message);
            self.forget(id);
        }
        true
    }

    /// The host that a lost call was made from can't tell how it ended: any engine may look.
    pub(super) fn untie_call(&mut self, id: InstanceId) {
        self.edit(id, |row| {
            if let Some(effect) = &mut row.effect {
                effect.host = None;
            }
        });
    }
}

//! Chooses the engine for a drift read.

use anneal_policy::Policy;
use anneal_statemachine::{id::EngineRef, row::EngineRow};

use super::DriftCoordinator;
use crate::affinity::{home, plugin_of};
use crate::observe::page::ReadTarget;

impl DriftCoordinator {
    /// Picks an engine that can read `target`, in round-robin order. Batched reads of a stack,
    /// and its reads through plugins, always go to the same engine.
    pub(super) fn pick_engine(&mut self, target: &ReadTarget) -> Option<EngineRef> {
        let mut fitting: Vec<EngineRef> = self.replica.read(|machine| {
            let policy = Policy::of_stack(machine, target.stack);
            let offers = |row: &EngineRow| {
                row.offers(machine.offer_for(target.stack, &target.type_name))
                    && policy.allows_engine(&row.labels)
                    && target.host.as_ref().is_none_or(|host| *host == row.host)
            };
            machine
                .engines()
                .filter(|found| offers(found.row))
                .map(|found| found.engine)
                .collect()
        });
        self.hub.retain_available(&mut fitting);
        if target.batched || plugin_of(&target.type_name).is_some() {
            return home(target.stack, fitting.into_iter());
        }
        let after = fitting
            .iter()
            .find(|engine| Some(**engine) > self.last_engine);
        let engine = after.or(fitting.first()).copied();
        self.last_engine = engine.or(self.last_engine);
        engine
    }
}

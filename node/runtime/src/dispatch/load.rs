//! Tracks the load of each engine and picks the engine for the next action.
//!
//! This module does no I/O and knows nothing about stacks or leases; the caller supplies the time
//! and the available engines. Two kinds of load are counted separately: provider calls, which wait
//! for an external system, and inline actions, which take microseconds and are assigned in large
//! batches.
//!
//! Engines with free capacity are sorted by load, so a lookup can stop at the first suitable
//! engine.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::window::Window;

/// The kind of load that an action puts on its engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LoadKind {
    /// A provider call that occupies one of the engine's call slots.
    Call,
    /// An action on a type without an external object, such as `OS::Heat::Value`. Such actions take
    /// microseconds and do not count against an engine's limit on provider calls.
    Inline,
}

impl LoadKind {
    const ALL: [Self; 2] = [Self::Call, Self::Inline];
}

/// Fixed-point scale for utilization, so that engines can be compared by integer value.
const UTILIZATION_SCALE: u64 = 1 << 20;

/// Maximum number of waiting provider calls that an engine may have on top of its capacity.
///
/// A provider can report that a call is only waiting and needs no connection. Such a call does not
/// count against the capacity, but still needs a task, a lease and a database row.
const MAX_WAITING_CALLS: u32 = 4_096;

/// Maximum number of inline actions in flight across all engines, while a single large stack has
/// the cluster to itself (bulk mode). This is about 100 ms of work, and enough to fill each log
/// entry.
const BULK_ACTIONS: u32 = 1_536;

/// Capacity and current load of one engine.
#[derive(Clone, Debug, Default)]
struct EngineLoad {
    /// Maximum number of concurrent provider calls.
    capacity: u32,
    /// Number of assigned provider calls.
    calls: u32,
    /// Number of provider calls that are only waiting for an external event, as last reported by
    /// the engine. These calls do not count against `capacity`.
    waiting: u32,
    /// Number of provider calls assigned since the engine last reported `waiting`. These newer
    /// calls all count against `capacity`.
    calls_since_report: u32,
    /// Number of assigned inline actions.
    inline: u32,
    window: Window,
    /// The engine's share of [`BULK_ACTIONS`] in bulk mode, or zero otherwise. The limit on
    /// `inline` is the larger of this value and `window`.
    bulk_window: u32,
}

impl EngineLoad {
    /// Returns the current usage and the limit for this kind of load.
    fn usage(&self, kind: LoadKind) -> (u32, u32) {
        match kind {
            LoadKind::Call => (self.busy(), self.capacity),
            LoadKind::Inline => (self.inline, self.window.size().max(self.bulk_window)),
        }
    }

    /// Returns the number of provider calls that count against the engine's capacity: the assigned
    /// calls minus those that the engine reported as idle.
    ///
    /// The report may be outdated, because the idle calls may have finished since. To avoid
    /// overloading the engine, calls assigned after the report always count.
    fn busy(&self) -> u32 {
        match self.waiting {
            0 => self.calls,
            waiting => self
                .calls
                .saturating_sub(waiting)
                .max(self.calls_since_report),
        }
    }

    fn free(&self, kind: LoadKind) -> u32 {
        let (used, limit) = self.usage(kind);
        limit.saturating_sub(used)
    }

    /// Returns the engine's utilization as a sort key, or `None` if the engine is full.
    fn utilization(&self, kind: LoadKind) -> Option<u64> {
        let (used, limit) = self.usage(kind);
        (used < limit).then(|| u64::from(used) * UTILIZATION_SCALE / u64::from(limit))
    }

    fn counter_mut(&mut self, kind: LoadKind) -> &mut u32 {
        match kind {
            LoadKind::Call => &mut self.calls,
            LoadKind::Inline => &mut self.inline,
        }
    }

    fn is_idle(&self) -> bool {
        self.calls == 0 && self.inline == 0
    }
}

/// The load of all engines that accept work.
#[derive(Debug)]
pub struct EngineLoads<E> {
    available: BTreeMap<E, EngineLoad>,
    /// Load of engines that currently accept no work. An engine that is briefly unreachable keeps
    /// running its assignments.
    unavailable: BTreeMap<E, EngineLoad>,
    /// Engines that can take another provider call, as `(utilization, engine)`, least loaded first.
    calls: BTreeSet<(u64, E)>,
    inline: BTreeSet<(u64, E)>,
    is_bulk: bool,
}

impl<E> Default for EngineLoads<E> {
    fn default() -> Self {
        Self {
            available: BTreeMap::new(),
            unavailable: BTreeMap::new(),
            calls: BTreeSet::new(),
            inline: BTreeSet::new(),
            is_bulk: false,
        }
    }
}

impl<E: Ord + Copy> EngineLoads<E> {
    /// Sets the available engines and their capacities, sorted by engine. Load counts are
    /// preserved, including for engines that become unavailable.
    pub fn set_engines(&mut self, engines: impl Iterator<Item = (E, u32)> + Clone) {
        let known = self
            .available
            .iter()
            .map(|(engine, load)| (*engine, load.capacity));
        if engines.clone().eq(known) {
            return;
        }
        self.unavailable.append(&mut self.available);
        self.calls.clear();
        self.inline.clear();
        self.is_bulk = false;
        for (engine, capacity) in engines {
            let load = EngineLoad {
                capacity,
                bulk_window: 0,
                ..self.unavailable.remove(&engine).unwrap_or_default()
            };
            for kind in LoadKind::ALL {
                let utilization = load.utilization(kind);
                self.by_utilization(kind)
                    .extend(utilization.map(|utilization| (utilization, engine)));
            }
            self.available.insert(engine, load);
        }
        self.unavailable.retain(|_, load| !load.is_idle());
    }

    /// Enables or disables [bulk mode](super::bulk). `set_engines` may also disable the mode.
    pub(super) fn set_bulk(&mut self, is_bulk: bool) {
        if std::mem::replace(&mut self.is_bulk, is_bulk) == is_bulk {
            return;
        }
        let engines: Vec<E> = self.available.keys().copied().collect();
        let total = if is_bulk { BULK_ACTIONS } else { 0 };
        for engine in &engines {
            self.change(*engine, LoadKind::Inline, |load| {
                load.bulk_window = total / engines.len() as u32
            });
        }
    }

    /// Returns the least loaded engine that has free capacity and satisfies `fits`.
    pub fn least_loaded(&self, kind: LoadKind, mut fits: impl FnMut(&E) -> bool) -> Option<E> {
        let order = match kind {
            LoadKind::Call => &self.calls,
            LoadKind::Inline => &self.inline,
        };
        let mut engines = order.iter().map(|(_, engine)| *engine);
        engines.find(|engine| fits(engine))
    }

    /// Returns the least loaded of `engines` that has free capacity.
    pub fn least_loaded_of(&self, kind: LoadKind, engines: impl Iterator<Item = E>) -> Option<E> {
        let utilization =
            |engine: E| Some((self.available.get(&engine)?.utilization(kind)?, engine));
        engines
            .filter_map(utilization)
            .min()
            .map(|(_, engine)| engine)
    }

    /// Returns how many more actions of this kind the engine can take.
    pub fn free(&self, engine: &E, kind: LoadKind) -> u32 {
        self.available.get(engine).map_or(0, |load| load.free(kind))
    }

    /// Records that an action was assigned to `engine`.
    pub fn add(&mut self, engine: E, kind: LoadKind) {
        self.change(engine, kind, |load| {
            *load.counter_mut(kind) += 1;
            load.calls_since_report += u32::from(kind == LoadKind::Call);
            if load.free(LoadKind::Inline) == 0 {
                load.window.mark_full();
            }
        });
    }

    /// Records that one of the engine's actions has ended.
    pub fn remove(&mut self, engine: E, kind: LoadKind) {
        self.change(engine, kind, |load| {
            let count = load.counter_mut(kind);
            *count = count.saturating_sub(1);
        });
    }

    /// Records how many of the engine's provider calls are only waiting for an external event. Up
    /// to `MAX_WAITING_CALLS` such calls do not count against the engine's capacity.
    pub fn set_waiting_calls(&mut self, engine: E, waiting: u32) {
        self.change(engine, LoadKind::Call, |load| {
            load.waiting = waiting.min(MAX_WAITING_CALLS);
            load.calls_since_report = 0;
        });
    }

    /// Records the round-trip time of a completed inline action, which adjusts the engine's
    /// congestion window.
    pub fn record_round_trip(&mut self, engine: E, round_trip: Duration, now: Instant) {
        self.change(engine, LoadKind::Inline, |load| {
            // Discard the sample if bulk mode has raised the engine's limit. Actions then spend
            // longer in the queue, which would inflate the estimated round-trip time.
            if load.bulk_window <= load.window.size() {
                load.window.record_rtt(round_trip, now);
            }
        });
    }

    /// Returns whether any engine has free capacity for this kind of load.
    pub fn has_capacity(&self, kind: LoadKind) -> bool {
        match kind {
            LoadKind::Call => !self.calls.is_empty(),
            LoadKind::Inline => !self.inline.is_empty(),
        }
    }

    /// Returns the sum of the available engines' limits on in-flight inline actions, ignoring any
    /// increase from bulk mode.
    pub fn total_inline_window(&self) -> u64 {
        let engine_loads = self.available.values();
        engine_loads.map(|load| u64::from(load.window.size())).sum()
    }

    fn by_utilization(&mut self, kind: LoadKind) -> &mut BTreeSet<(u64, E)> {
        match kind {
            LoadKind::Call => &mut self.calls,
            LoadKind::Inline => &mut self.inline,
        }
    }

    /// Applies `change` to an engine's load and updates the engine's position in the ordering.
    fn change(&mut self, engine: E, kind: LoadKind, change: impl FnOnce(&mut EngineLoad)) {
        let Some(load) = self.available.get_mut(&engine) else {
            return change(self.unavailable.entry(engine).or_default());
        };
        let before = load.utilization(kind);
        change(load);
        let after = load.utilization(kind);
        if before == after {
            return;
        }
        let order = self.by_utilization(kind);
        if let Some(utilization) = before {
            order.remove(&(utilization, engine));
        }
        order.extend(after.map(|utilization| (utilization, engine)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_spread_in_proportion_to_capacity() {
        let mut loads = EngineLoads::default();
        loads.set_engines([(1, 10), (2, 20)].into_iter());
        for _ in 0..30 {
            let engine = loads.least_loaded(LoadKind::Call, |_| true).expect("room");
            loads.add(engine, LoadKind::Call);
        }
        assert_eq!(loads.available[&1].calls, 10);
        assert_eq!(loads.available[&2].calls, 20);
        assert_eq!(
            loads.least_loaded(LoadKind::Call, |_| true),
            None,
            "all engines are full"
        );
        assert!(
            loads.has_capacity(LoadKind::Inline),
            "inline work still fits"
        );
    }

    #[test]
    fn waiting_calls_do_not_use_capacity() {
        let mut loads = EngineLoads::default();
        loads.set_engines([(1, 4)].into_iter());
        let fill = |loads: &mut EngineLoads<i32>| {
            let mut added = 0;
            while loads.least_loaded(LoadKind::Call, |_| true).is_some() {
                loads.add(1, LoadKind::Call);
                added += 1;
            }
            added
        };
        assert_eq!(fill(&mut loads), 4);
        loads.set_waiting_calls(1, 3);
        assert_eq!(fill(&mut loads), 3);
        loads.set_waiting_calls(1, 7);
        assert_eq!(fill(&mut loads), 4);
        // Finish the seven calls that were reported as waiting, without updating that count.
        (0..7).for_each(|_| loads.remove(1, LoadKind::Call));
        assert_eq!(fill(&mut loads), 0);
        loads.set_waiting_calls(1, 0);
        assert_eq!(fill(&mut loads), 0, "four calls are running");
        (0..10).for_each(|_| loads.add(1, LoadKind::Call));
        loads.set_waiting_calls(1, u32::MAX);
        assert_eq!(fill(&mut loads), 4);
    }

    #[test]
    fn pinned_work_waits_for_its_engine() {
        let mut loads = EngineLoads::default();
        loads.set_engines([(1, 1), (2, 1)].into_iter());
        loads.add(1, LoadKind::Call);
        assert_eq!(
            loads.least_loaded(LoadKind::Call, |engine| *engine == 1),
            None
        );
        loads.remove(1, LoadKind::Call);
        assert_eq!(
            loads.least_loaded(LoadKind::Call, |engine| *engine == 1),
            Some(1)
        );
    }

    #[test]
    fn unavailable_engine_keeps_its_load() {
        let mut loads = EngineLoads::default();
        loads.set_engines([(1, 4)].into_iter());
        loads.add(1, LoadKind::Call);
        loads.add(1, LoadKind::Call);
        loads.set_engines([(2, 4)].into_iter());
        assert_eq!(
            loads.free(&1, LoadKind::Call),
            0,
            "an unavailable engine accepts no work"
        );
        loads.remove(1, LoadKind::Call);
        loads.set_engines([(1, 4), (2, 4)].into_iter());
        assert_eq!(loads.free(&1, LoadKind::Call), 3);
    }

    #[test]
    fn idle_unavailable_engine_is_removed() {
        let mut loads = EngineLoads::default();
        loads.set_engines([(1, 4)].into_iter());
        loads.add(1, LoadKind::Call);
        loads.set_engines([].into_iter());
        loads.remove(1, LoadKind::Call);
        loads.set_engines([(2, 4)].into_iter());
        assert!(loads.unavailable.is_empty());
    }
}

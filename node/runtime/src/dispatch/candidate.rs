//! Determines which engines accept work, and which of them match a given work item.

use std::cell::OnceCell;
use std::collections::HashMap;

use anneal_statemachine::StateMachine;
use anneal_statemachine::id::EngineRef;
use anneal_statemachine::row::{EngineRow, LeaseState};
use anneal_statemachine::view::{EngineView, WorkView};

/// An engine that is eligible for assignments.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub engine: EngineRef,
    /// The engine's registration: host, capacity, labels and supported types.
    pub row: EngineRow,
}

impl Candidate {
    /// Returns the engines that are eligible according to the state machine, sorted by `EngineRef`.
    /// The caller must check whether they are reachable.
    pub fn all(machine: &StateMachine) -> impl Iterator<Item = Self> {
        eligible_engines(machine).map(|found| Self {
            engine: found.engine,
            row: found.row.clone(),
        })
    }

    pub(super) fn offers(&self, type_name: &str) -> bool {
        self.row.offers(type_name)
    }

    pub(super) fn fits(&self, view: &WorkView) -> bool {
        let host = view.host.as_ref().is_none_or(|host| *host == self.row.host);
        let labels = || {
            view.labels
                .iter()
                .all(|label| self.row.labels.contains(label))
        };
        self.offers(&view.type_name) && host && labels()
    }
}

/// Returns the engines with a live lease, sorted by `EngineRef`. Skips engines on a host for which
/// `anneal engine forget` is still in progress.
pub(super) fn eligible_engines(machine: &StateMachine) -> impl Iterator<Item = EngineView<'_>> {
    machine.engines().filter(|found| {
        found.row.lease == LeaseState::Live && !machine.is_forgetting(&found.row.host)
    })
}

/// The engines that can be assigned work, indexed by engine id and by host.
pub(super) struct Candidates<'a> {
    /// Sorted by `EngineRef`, for binary search.
    all: &'a [Candidate],
    by_host: OnceCell<HashMap<&'a str, Vec<&'a Candidate>>>,
}

impl<'a> Candidates<'a> {
    pub(super) fn new(all: &'a [Candidate]) -> Self {
        Self {
            all,
            by_host: OnceCell::new(),
        }
    }

    pub(super) fn all(&self) -> &'a [Candidate] {
        self.all
    }

    pub(super) fn get(&self, engine: EngineRef) -> Option<&'a Candidate> {
        let found = self.all.binary_search_by_key(&engine, |it| it.engine);
        found.ok().and_then(|at| self.all.get(at))
    }

    pub(super) fn on_host(&self, host: &str) -> &[&'a Candidate] {
        let by_host = self.by_host.get_or_init(|| {
            let mut by_host: HashMap<&str, Vec<&Candidate>> = HashMap::new();
            for candidate in self.all {
                let here = by_host.entry(&candidate.row.host).or_default();
                here.push(candidate);
            }
            by_host
        });
        by_host.get(host).map_or(&[], Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn provider_and_state_machine_agree_on_plugin_constants() {
        assert_eq!(
            anneal_provider_core::HOSTS,
            anneal_statemachine::row::HOSTED
        );
        let apart = anneal_statemachine::row::ID_SUFFIX_SEPARATOR;
        assert_eq!(
            anneal_provider_core::hosted_id("a", "b"),
            format!("a{apart}b")
        );
    }
}

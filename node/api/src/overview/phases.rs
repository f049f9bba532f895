//! Counts resources by phase for each node of the overview graph, and selects which unconverged
//! resources to list by name. Performs no I/O.

use anneal_proto::v1;
use anneal_statemachine::{
    id::Text,
    view::{Phase, PhaseCounts},
};

/// Maximum number of resources listed by name. The limit is per phase, so that one phase cannot
/// crowd out another.
const MAX_LISTED_PER_PHASE: u64 = 120;

pub(super) struct PhaseCounter {
    pub(super) per_node: Vec<PhaseCounts>,
    totals: PhaseCounts,
    listed: Vec<(Phase, Text, u32)>,
}

impl PhaseCounter {
    pub(super) fn new(nodes: usize) -> Self {
        Self {
            per_node: vec![PhaseCounts::default(); nodes],
            totals: PhaseCounts::default(),
            listed: Vec::new(),
        }
    }

    pub(super) fn count(&mut self, node: u32, name: &Text, phase: Phase) {
        if let Some(counts) = self.per_node.get_mut(node as usize) {
            *counts.count_mut(phase) += 1;
        }
        let so_far = self.totals.count_mut(phase);
        *so_far += 1;
        if phase != Phase::Settled && *so_far <= MAX_LISTED_PER_PHASE {
            self.listed.push((phase, name.clone(), node));
        }
    }

    /// Returns the unconverged resources that the overview shows by name. Resources that need an
    /// operator's attention come first.
    pub(super) fn notable(mut self) -> Vec<v1::Notable> {
        self.listed
            .sort_by_key(|(phase, name, _)| (urgency(*phase), name.clone()));
        let notable = |(phase, name, node): (Phase, Text, u32)| v1::Notable {
            name: name.to_string(),
            phase: phase.as_str().to_owned(),
            node,
        };
        self.listed.into_iter().map(notable).collect()
    }
}

/// Returns the sort key of a phase: phases that need an operator, then active phases, then waiting
/// ones.
fn urgency(phase: Phase) -> u8 {
    match phase {
        Phase::Failed => 0,
        Phase::OnHold => 1,
        Phase::InFlight => 2,
        Phase::Unwanted => 3,
        Phase::Ready => 4,
        Phase::Waiting => 5,
        Phase::Settled => 6,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_resource_is_listed_before_other_unsettled_resources() {
        let mut phases = PhaseCounter::new(2);
        for phase in [Phase::Settled, Phase::Unwanted, Phase::Waiting] {
            for number in 0..5_000 {
                phases.count(0, &format!("a{number}").into(), phase);
            }
        }
        phases.count(1, &"z".into(), Phase::Failed);
        assert_eq!(phases.per_node[0].unwanted, 5_000);
        assert_eq!(phases.per_node[1].total(), 1);
        let notable = phases.notable();
        assert_eq!((&*notable[0].name, notable[0].node), ("z", 1));
        assert_eq!(notable.len() as u64, 1 + 2 * MAX_LISTED_PER_PHASE);
    }
}

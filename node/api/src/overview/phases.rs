//! How many resources of each node are in each phase, and which of them are named. Pure.

use anneal_proto::v1;
use anneal_statemachine::{
    id::Text,
    view::{Counts, Phase},
};

/// Resources that are named of each phase, so that no phase hides another. The counts of the nodes tell of the rest.
const NAMED: u64 = 120;

pub(super) struct Phases {
    pub(super) of_nodes: Vec<Counts>,
    all: Counts,
    named: Vec<(Phase, Text, u32)>,
}

impl Phases {
    pub(super) fn new(nodes: usize) -> Self {
        Self {
            of_nodes: vec![Counts::default(); nodes],
            all: Counts::default(),
            named: Vec::new(),
        }
    }

    pub(super) fn count(&mut self, node: u32, name: &Text, phase: Phase) {
        if let Some(counts) = self.of_nodes.get_mut(node as usize) {
            *counts.of_mut(phase) += 1;
        }
        let so_far = self.all.of_mut(phase);
        *so_far += 1;
        if phase != Phase::Settled && *so_far <= NAMED {
            self.named.push((phase, name.clone(), node));
        }
    }

    /// The most urgent first.
    pub(super) fn notable(mut self) -> Vec<v1::Notable> {
        self.named
            .sort_by_key(|(phase, name, _)| (urgency(*phase), name.clone()));
        let notable = |(phase, name, node): (Phase, Text, u32)| v1::Notable {
            name: name.to_string(),
            phase: phase.word().to_owned(),
            node,
        };
        self.named.into_iter().map(notable).collect()
    }
}

/// What somebody has to see to comes first, then what moves, then what waits.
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
    fn a_failure_is_named_first_however_much_else_is_not_settled() {
        let mut phases = Phases::new(2);
        for phase in [Phase::Settled, Phase::Unwanted, Phase::Waiting] {
            for number in 0..5_000 {
                phases.count(0, &format!("a{number}").into(), phase);
            }
        }
        phases.count(1, &"z".into(), Phase::Failed);
        assert_eq!(phases.of_nodes[0].unwanted, 5_000);
        assert_eq!(phases.of_nodes[1].total(), 1);
        let notable = phases.notable();
        assert_eq!((&*notable[0].name, notable[0].node), ("z", 1));
        assert_eq!(notable.len() as u64, 1 + 2 * NAMED);
    }
}

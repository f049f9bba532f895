//! The nodes and edges of a stack's picture, which are costly to find and seldom change; and the phases in them, which are cheap to
//! count and change all the time.

use std::time::{Duration, Instant};

use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    id::{Revision, StackId, Text},
};

use super::{
    SHARE, counts,
    fold::{Folds, Graph},
    phases::Phases,
    place,
};
use crate::replica::Replica;

/// Resources that are folded under one lock. A writer waits some milliseconds for that; with fewer, a busy writer would keep the
/// reader waiting for seconds in all.
const FOLDED_AT_ONCE: usize = 10_000;
/// The same for those whose phases are counted.
const COUNTED_AT_ONCE: usize = 100_000;

/// A graph, laid out.
pub(super) struct Shape {
    graph: Graph,
    places: Vec<(f64, f64)>,
    version: Version,
    /// The last entry that had been applied when it was begun.
    pub(super) index: u64,
    found: Instant,
    took: Duration,
}

/// As long as this stays the same, so does a stack's graph.
#[derive(Clone, Copy, PartialEq)]
struct Version {
    revision: Revision,
    resources: u64,
    /// While a change is being taken in, every entry counts.
    taking_in_at: Option<u64>,
}

impl Version {
    fn of(state: &StateMachine, index: u64, stack: StackId) -> Option<Self> {
        let view = state.stack(stack)?;
        Some(Self {
            revision: view.row.revision,
            resources: view.counts.total(),
            taking_in_at: state.takes_in(stack).then_some(index),
        })
    }
}

impl Shape {
    /// `None`: the stack is gone.
    pub(super) fn of(replica: &Replica, stack: StackId) -> Option<Self> {
        let began = Instant::now();
        let (version, index) =
            replica.read_at(|state, index| Some((Version::of(state, index, stack)?, index)))?;
        let mut folds = Folds::new(usize::try_from(version.resources).unwrap_or_default());
        let mut after = None;
        while let Some(last) = replica.read(|state| fold(state, stack, after.as_ref(), &mut folds))
        {
            after = Some(last);
        }
        let mut graph = folds.fold();
        if graph.nodes.len() > 1 {
            for from in (0..graph.members.len()).step_by(FOLDED_AT_ONCE) {
                replica.read(|state| {
                    graph.connect(from..from + FOLDED_AT_ONCE, |id| state.requires(id));
                });
            }
        }
        let edges: Vec<_> = graph.edges.iter().copied().collect();
        Some(Self {
            places: place::places(graph.nodes.len(), &edges),
            graph,
            version,
            index,
            found: Instant::now(),
            took: began.elapsed(),
        })
    }

    pub(super) fn is_outdated(&self, replica: &Replica, stack: StackId) -> bool {
        replica.read_at(|state, index| Version::of(state, index, stack)) != Some(self.version)
    }

    /// Whether finding it again now would take more than its share of a processor.
    pub(super) fn is_recent(&self) -> bool {
        self.found.elapsed() < SHARE * self.took
    }

    /// The picture, with the phases as they are now.
    pub(super) fn coloured(&self, replica: &Replica) -> v1::Overview {
        let mut phases = Phases::new(self.graph.nodes.len());
        for members in self.graph.members.chunks(COUNTED_AT_ONCE) {
            replica.read(|state| {
                for (id, node) in members {
                    if let Some(resource) = state.glance(*id)
                        && let Some(phase) = resource.phase
                    {
                        phases.count(*node, resource.name, phase);
                    }
                }
            });
        }
        let nodes = self.graph.nodes.iter().zip(&self.places);
        let nodes = nodes.zip(&phases.of_nodes);
        let nodes = nodes.map(|((node, (x, y)), counted)| v1::OverviewNode {
            name: node.name.clone(),
            r#type: node.type_name.to_string(),
            folded: node.folded,
            counts: Some(counts(counted)),
            x: *x,
            y: *y,
        });
        let edges = self.graph.edges.iter();
        v1::Overview {
            revision: self.version.revision.0,
            nodes: nodes.collect(),
            edges: edges
                .map(|&(from, to)| v1::OverviewEdge { from, to })
                .collect(),
            notable: phases.notable(),
        }
    }
}

/// Takes in the next resources by name; the last of them, if there were any.
fn fold(
    state: &StateMachine,
    stack: StackId,
    after: Option<&Text>,
    folds: &mut Folds,
) -> Option<Text> {
    let mut last = None;
    for id in state.resources_after(stack, after).take(FOLDED_AT_ONCE) {
        let Some(resource) = state.glance(id) else {
            continue;
        };
        last = Some(resource.name);
        if let Some(type_name) = resource.phase.and_then(|_| resource.type_name()) {
            folds.take(id, resource.name, type_name);
        }
    }
    last.cloned()
}

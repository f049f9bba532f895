//! The nodes and edges of a stack's picture, which are costly to find and seldom change; and the phases in them, which are cheap to
//! count and change all the time.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    digest::Digest,
    id::{ResourceId, Revision, StackId, Text},
    view::Phase,
};
use anneal_store::replica::Replica;

use super::{
    SHARE, counts,
    fold::{Folds, Graph},
    phases::Phases,
    place,
};

/// Resources that are read under one lock. A writer waits some milliseconds for that; with fewer, a busy writer would keep the
/// reader waiting for seconds in all.
const AT_ONCE: usize = 50_000;

/// A graph, laid out.
pub(super) struct Shape {
    stack: StackId,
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
        let mut graph = fold(replica, stack);
        if graph.nodes.len() > 1 {
            for from in (0..graph.members.len()).step_by(AT_ONCE) {
                replica.read(|state| {
                    graph.connect(from..from + AT_ONCE, |id| state.requires(id));
                });
            }
        }
        let edges: Vec<_> = graph.edges.iter().copied().collect();
        Some(Self {
            places: place::places(graph.nodes.len(), &edges),
            stack,
            graph,
            version,
            index,
            found: Instant::now(),
            took: began.elapsed(),
        })
    }

    pub(super) fn is_outdated(&self, replica: &Replica) -> bool {
        replica.read_at(|state, index| Version::of(state, index, self.stack)) != Some(self.version)
    }

    /// Whether finding it again now would take more than its share of a processor.
    pub(super) fn is_recent(&self) -> bool {
        self.found.elapsed() < SHARE * self.took
    }

    /// The picture, with the phases as they are now.
    pub(super) fn coloured(&self, replica: &Replica) -> v1::Overview {
        let mut phases = Phases::new(self.graph.nodes.len());
        let mut drifted = vec![0; self.graph.nodes.len()];
        for members in self.graph.members.chunks(AT_ONCE) {
            replica.read(|state| {
                // To ask each resource costs as much as all the rest.
                let has_drift = state.stack(self.stack).is_some_and(|it| it.drifted > 0);
                for (id, node) in members {
                    if let Some(resource) = state.glance(*id)
                        && let Some(phase) = resource.phase
                    {
                        phases.count(*node, resource.name, phase);
                        if has_drift && phase == Phase::Settled && resource.has_drifted() {
                            drifted[*node as usize] += 1;
                        }
                    }
                }
            });
        }
        let nodes = self.graph.nodes.iter().zip(&self.places);
        let nodes = nodes.zip(phases.of_nodes.iter().zip(drifted));
        let nodes = nodes.map(|((node, (x, y)), (counted, drifted))| v1::OverviewNode {
            name: node.name.clone(),
            r#type: node.type_name.to_string(),
            folded: node.folded,
            counts: Some(counts(counted)),
            x: *x,
            y: *y,
            drifted,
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

/// Each pass goes through memory in its order, and copies no name: with a million resources, misses of the processor's cache are most
/// of the time.
fn fold(replica: &Replica, stack: StackId) -> Graph {
    let mut ids = ids_by_name(replica, stack);
    let mut folds = Folds::new(ids.len());
    if !folds.is_plain() {
        ids.sort_unstable();
    }
    // Each with the number of its place, and beside its definition where it stands among these.
    let mut shown: Vec<(ResourceId, u32)> = Vec::with_capacity(ids.len());
    let mut definitions: Vec<(Digest, usize)> = Vec::with_capacity(ids.len());
    for some in ids.chunks(AT_ONCE) {
        replica.read(|state| {
            for id in some {
                if let Some(resource) = state.glance(*id)
                    && let Some(definition) = resource.phase.and(resource.definition())
                {
                    definitions.push((definition, shown.len()));
                    shown.push((*id, folds.place(resource.name)));
                }
            }
        });
    }
    let types = types(replica, definitions, &mut folds);
    for ((id, place), of_type) in shown.into_iter().zip(types) {
        if let Some(of_type) = of_type {
            folds.take(id, place, of_type);
        }
    }
    folds.fold()
}

fn ids_by_name(replica: &Replica, stack: StackId) -> Vec<ResourceId> {
    let mut ids = Vec::new();
    let mut after: Option<Text> = None;
    loop {
        after = replica.read(|state| {
            let before = ids.len();
            ids.extend(state.resources_after(stack, after.as_ref()).take(AT_ONCE));
            let last = state.glance(*ids[before..].last()?)?;
            Some(last.name.clone())
        });
        if after.is_none() {
            return ids;
        }
    }
}

/// The number of each definition's type, at the position that stands beside it. `None`: it has gone meanwhile.
fn types(
    replica: &Replica,
    mut definitions: Vec<(Digest, usize)>,
    folds: &mut Folds,
) -> Vec<Option<u32>> {
    let mut types = vec![None; definitions.len()];
    definitions.sort_unstable_by_key(|(digest, _)| {
        digest.0.first_chunk().copied().map(u64::from_be_bytes)
    });
    for some in definitions.chunks(AT_ONCE) {
        replica.read(|state| {
            // The state has one copy of each type's name: addresses are quicker to compare than texts.
            let mut numbers = BTreeMap::new();
            let found = state.type_names(some.iter().map(|(digest, _)| *digest));
            for ((_, at), name) in some.iter().zip(found) {
                types[*at] = name.map(|name| {
                    *numbers
                        .entry(name.as_ptr())
                        .or_insert_with(|| folds.of_type(name))
                });
            }
        });
    }
    types
}

//! The layout of a stack's overview. Nodes and edges are expensive to compute and rarely change, so
//! they are cached. Resource phases change constantly and are cheap to count, so they are recounted
//! on every render.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    digest::Digest,
    id::{ResourceId, Revision, StackId, Text},
    view::{Phase, SyncStatus},
};
use anneal_store::replica::Replica;

use super::{
    IDLE_RATIO,
    boxes::NestedPositions,
    counts_to_proto,
    fold::{Graph, GraphBuilder},
    phases::PhaseCounter,
    position,
};

/// Number of resources to read per acquisition of the state lock. A batch of this size blocks
/// writers for a few milliseconds. Smaller batches would mean waiting for the lock more often,
/// which adds up to several seconds under heavy writes.
const READ_BATCH_SIZE: usize = 50_000;

/// A stack's graph with the position of each node.
pub(super) struct StackLayout {
    stack: StackId,
    graph: Graph,
    /// The positions in a drawing without boxes.
    positions: Vec<(f64, f64)>,
    nested: NestedPositions,
    version: LayoutVersion,
    /// Last applied log index when the computation started.
    pub(super) index: u64,
    computed_at: Instant,
    compute_time: Duration,
}

/// Identifies a version of a stack's dependency graph. The cached graph layout is valid as long as
/// this value does not change.
#[derive(Clone, Copy, PartialEq)]
struct LayoutVersion {
    revision: Revision,
    resources: u64,
    /// The current log index while a multi-entry change to the stack is being applied, otherwise
    /// `None`. Each of those log entries can alter the graph, so each must produce a new
    /// `LayoutVersion`.
    pending_change_index: Option<u64>,
}

impl LayoutVersion {
    fn of(state: &StateMachine, index: u64, stack: StackId) -> Option<Self> {
        let view = state.stack(stack)?;
        Some(Self {
            revision: view.row.revision,
            resources: view.counts.total(),
            pending_change_index: state.has_pending_changes(stack).then_some(index),
        })
    }
}

impl StackLayout {
    /// Computes the layout of `stack`. Returns `None` if the stack no longer exists.
    pub(super) fn compute(replica: &Replica, stack: StackId) -> Option<Self> {
        let started = Instant::now();
        let (version, index) = replica
            .read_at(|state, index| Some((LayoutVersion::of(state, index, stack)?, index)))?;
        let mut graph = build_graph(replica, stack);
        if graph.nodes.len() > 1 {
            for from in (0..graph.members.len()).step_by(READ_BATCH_SIZE) {
                replica.read(|state| {
                    graph.connect(from..from + READ_BATCH_SIZE, |id| state.requires(id));
                });
            }
        }
        let edges: Vec<_> = graph.edges.iter().copied().collect();
        Some(Self {
            positions: position::compute_positions(graph.nodes.len(), &edges),
            nested: NestedPositions::compute(&graph.nodes, &edges),
            stack,
            graph,
            version,
            index,
            computed_at: Instant::now(),
            compute_time: started.elapsed(),
        })
    }

    pub(super) fn is_outdated(&self, replica: &Replica) -> bool {
        replica.read_at(|state, index| LayoutVersion::of(state, index, self.stack))
            != Some(self.version)
    }

    /// Returns whether it is too early to recompute the layout. To limit CPU usage, a layout is
    /// kept for `IDLE_RATIO` times as long as it took to compute.
    pub(super) fn is_recent(&self) -> bool {
        self.computed_at.elapsed() < IDLE_RATIO * self.compute_time
    }

    /// Renders the overview with the current resource phases.
    pub(super) fn render(&self, replica: &Replica) -> v1::Overview {
        let mut phases = PhaseCounter::new(self.graph.nodes.len());
        let mut nodes = self.nodes_without_counts();
        for members in self.graph.members.chunks(READ_BATCH_SIZE) {
            replica.read(|state| {
                // Skip the per-resource drift lookup if the stack has no drifted resources, because
                // that lookup doubles the rendering time.
                let stack = state.stack(self.stack);
                let has_drift = stack.as_ref().is_some_and(|it| it.drifted > 0);
                let has_missing = stack.is_some_and(|it| it.missing.total > 0);
                for (id, at) in members {
                    if let Some(resource) = state.resource_brief(*id)
                        && let Some(phase) = resource.phase
                    {
                        phases.count(*at, resource.name, state.displayed_phase(*id, phase));
                        let node = &mut nodes[*at as usize];
                        if has_drift && phase == Phase::Settled && resource.has_drifted() {
                            node.drifted += 1;
                        }
                        if has_missing && state.resource_sync(*id) == Some(SyncStatus::Missing) {
                            node.missing += 1;
                        }
                        if node.folded && self.graph.nodes[*at as usize].resources == 1 {
                            node.resource = resource.name.to_string();
                        }
                    }
                }
            });
        }
        for (node, counts) in nodes.iter_mut().zip(&phases.per_node) {
            node.counts = Some(counts_to_proto(counts));
        }
        let edges = self.graph.edges.iter();
        let boxes = self.nested.boxes.clone().into_iter();
        v1::Overview {
            revision: self.version.revision.0,
            nodes,
            edges: edges
                .map(|&(from, to)| v1::OverviewEdge { from, to })
                .collect(),
            notable: phases.notable(),
            boxes: boxes
                .map(|(path, (x, y))| v1::OverviewBox { path, x, y })
                .collect(),
        }
    }

    fn nodes_without_counts(&self) -> Vec<v1::OverviewNode> {
        let positions = self.positions.iter().zip(&self.nested.nodes);
        let nodes = self.graph.nodes.iter().zip(positions);
        let nodes = nodes.map(
            |(node, (&(x, y), &(x_in_box, y_in_box)))| v1::OverviewNode {
                name: node.name.clone(),
                r#type: node.type_name.to_string(),
                folded: node.folded,
                x,
                y,
                x_in_box,
                y_in_box,
                ..Default::default()
            },
        );
        nodes.collect()
    }
}

/// Builds the overview graph of `stack`, grouping similar resources into a single node if the stack
/// is large.
///
/// At a million resources, CPU cache misses dominate the running time. Each pass therefore reads
/// memory sequentially and copies no names.
fn build_graph(replica: &Replica, stack: StackId) -> Graph {
    let mut ids = ids_by_name(replica, stack);
    let mut builder = GraphBuilder::new(ids.len());
    if !builder.is_unfolded() {
        ids.sort_unstable();
    }
    // `visible` holds `(resource, path id)` for each resource to display. The path determines the
    // graph node into which the resource is grouped. `definitions` holds `(definition digest, index
    // in visible)`, from which the resource types are looked up afterwards.
    let mut visible: Vec<(ResourceId, u32)> = Vec::with_capacity(ids.len());
    let mut definitions: Vec<(Digest, usize)> = Vec::with_capacity(ids.len());
    for batch in ids.chunks(READ_BATCH_SIZE) {
        replica.read(|state| {
            for id in batch {
                if let Some(resource) = state.resource_brief(*id)
                    && let Some(definition) = resource.phase.and(resource.definition())
                {
                    definitions.push((definition, visible.len()));
                    visible.push((*id, builder.path(resource.name)));
                }
            }
        });
    }
    let types = resolve_types(replica, definitions, &mut builder);
    for ((id, path_id), type_id) in visible.into_iter().zip(types) {
        if let Some(type_id) = type_id {
            builder.add_resource(id, path_id, type_id);
        }
    }
    builder.finish()
}

fn ids_by_name(replica: &Replica, stack: StackId) -> Vec<ResourceId> {
    let mut ids = Vec::new();
    let mut after: Option<Text> = None;
    loop {
        after = replica.read(|state| {
            let before = ids.len();
            ids.extend(
                state
                    .resources_after(stack, after.as_ref())
                    .take(READ_BATCH_SIZE),
            );
            let last = state.resource_brief(*ids[before..].last()?)?;
            Some(last.name.clone())
        });
        if after.is_none() {
            return ids;
        }
    }
}

/// Looks up the type of each resource from its definition. For a pair `(digest, i)` in
/// `definitions`, element `i` of the result is the interned id of the type. The element is `None`
/// if the definition no longer exists.
fn resolve_types(
    replica: &Replica,
    mut definitions: Vec<(Digest, usize)>,
    builder: &mut GraphBuilder,
) -> Vec<Option<u32>> {
    let mut types = vec![None; definitions.len()];
    definitions.sort_unstable_by_key(|(digest, _)| {
        digest.0.first_chunk().copied().map(u64::from_be_bytes)
    });
    for batch in definitions.chunks(READ_BATCH_SIZE) {
        replica.read(|state| {
            // The state interns type names, so compare pointers instead of strings.
            let mut numbers = BTreeMap::new();
            let found = state.type_names(batch.iter().map(|(digest, _)| *digest));
            for ((_, at), name) in batch.iter().zip(found) {
                types[*at] = name.map(|name| {
                    *numbers
                        .entry(name.as_ptr())
                        .or_insert_with(|| builder.intern_type(name))
                });
            }
        });
    }
    types
}

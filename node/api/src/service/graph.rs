//! The graph of a stack, node by node in the order of names. Drawing it is the client's.

use anneal_planner::submit::PAGE;
use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    id::{ResourceId, StackId, Text},
};
use anneal_store::replica::Replica;
use futures_util::Stream;
use tonic::Status;

/// The nodes in pages; each is read when the one before was taken.
pub(crate) fn chunks(
    replica: Replica,
    stack: StackId,
) -> impl Stream<Item = Result<v1::GraphChunk, Status>> + Send {
    let start = Some(None);
    futures_util::stream::unfold(start, move |after: Option<Option<Text>>| {
        let replica = replica.clone();
        async move {
            let after = after?;
            let (nodes, last) = page(&replica, stack, after.as_ref());
            let next = last.map(Some);
            Some((Ok(v1::GraphChunk { nodes }), next))
        }
    })
}

/// Edges in one page: the node that reaches this is its last. A hub may have 10^5 of them, and many may be like it.
const EDGES_AT_ONCE: usize = 10_000;

/// Nodes, and the last name that was looked at unless there are no more.
fn page(
    replica: &Replica,
    stack: StackId,
    after: Option<&Text>,
) -> (Vec<v1::GraphNode>, Option<Text>) {
    replica.read(|state| {
        let (mut nodes, mut last, mut edges) = (Vec::new(), None, 0);
        for (count, id) in (1..).zip(state.resources_after(stack, after)) {
            last = state.resource(id).map(|view| view.name.clone()).or(last);
            let node = node(state, id);
            edges += node.as_ref().map_or(0, |node| node.requires.len());
            nodes.extend(node);
            if count == PAGE || edges >= EDGES_AT_ONCE {
                return (nodes, last);
            }
        }
        (nodes, None)
    })
}

fn node(state: &StateMachine, id: ResourceId) -> Option<v1::GraphNode> {
    let view = state.resource(id)?;
    let requires = state.requires(id).iter();
    let mut requires: Vec<String> = requires
        .filter_map(|id| Some(state.resource(*id)?.name.to_string()))
        .collect();
    requires.sort();
    Some(v1::GraphNode {
        name: view.name.to_string(),
        r#type: view.type_name.map(Text::to_string).unwrap_or_default(),
        phase: view.phase?.word().to_owned(),
        requires,
    })
}

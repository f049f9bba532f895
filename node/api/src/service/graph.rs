//! Streams the dependency graph of a stack, with nodes ordered by name. Rendering is left to the
//! client.

use anneal_changes::submission::PAGE;
use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    id::{ResourceId, StackId, Text},
};
use anneal_store::replica::Replica;
use futures_util::Stream;
use tonic::Status;

/// Returns the nodes in pages. Each page is read only after the client has consumed the previous
/// page.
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

/// A page is full once it has this many edges. Limiting only the nodes is not enough, because each
/// node can have 10^5 edges.
const MAX_EDGES_PER_PAGE: usize = 10_000;

/// Returns a page of nodes and a cursor for the next page. The cursor is a resource name, or `None`
/// on the last page.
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
            if count == PAGE || edges >= MAX_EDGES_PER_PAGE {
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
        phase: state.displayed_phase(id, view.phase?).as_str().to_owned(),
        requires,
    })
}

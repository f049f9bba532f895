//! Sample rows for long dependency lists and large cascades.

use anneal_statemachine::{
    id::{InstanceId, ResourceId, StackId},
    row::{DeclaredEdges, EdgePage, RowKey, RowValue},
};

use super::{Sample, rows, sample};

pub(super) fn rows() -> Vec<Sample<(RowKey, RowValue)>> {
    let declared = RowValue::DeclaredEdges(Box::new(DeclaredEdges {
        requires: [ResourceId(2), ResourceId(3)].into(),
        depends_on: ["db".into()].into(),
    }));
    let page = RowValue::EdgePage(Box::new(EdgePage {
        requires: [InstanceId(512), InstanceId(513)].into(),
        before_differs: [InstanceId(513)].into(),
        after_differs: [InstanceId(512)].into(),
    }));
    let mut stack = rows::stack(None, None);
    stack.deferred_instances = [(InstanceId(6), true), (InstanceId(7), false)].into();
    stack.deferred_resources = [ResourceId(8)].into();
    let stack = RowValue::Stack(stack.into());
    vec![
        sample(
            "declared_edges",
            (RowKey::DeclaredEdges(ResourceId(4)), declared),
        ),
        sample("edge_page", (RowKey::EdgePage(InstanceId(5), 2), page)),
        sample(
            "stack_deferred_instances",
            (RowKey::Stack(StackId(9)), stack),
        ),
    ]
}

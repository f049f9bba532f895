//! Encoding of the rows that hold long dependency lists.

use anneal_proto::log::v1 as proto;
use anneal_statemachine::{
    id::ResourceId,
    row::{DeclaredEdges, EdgePage},
};

use super::instance::{instance_ids, read_instance_ids};
use super::parts;

pub(super) fn declared(row: &DeclaredEdges) -> proto::DeclaredEdges {
    proto::DeclaredEdges {
        requires: row.requires.iter().map(|id| id.0).collect(),
        depends_on: parts::texts(&row.depends_on),
    }
}

pub(super) fn read_declared(row: proto::DeclaredEdges) -> DeclaredEdges {
    DeclaredEdges {
        requires: row.requires.into_iter().map(ResourceId).collect(),
        depends_on: parts::read_texts(row.depends_on),
    }
}

pub(super) fn page(row: &EdgePage) -> proto::EdgePage {
    proto::EdgePage {
        requires: instance_ids(&row.requires),
        before_differs: instance_ids(&row.before_differs),
        after_differs: instance_ids(&row.after_differs),
    }
}

pub(super) fn read_page(row: proto::EdgePage) -> EdgePage {
    EdgePage {
        requires: read_instance_ids(row.requires),
        before_differs: read_instance_ids(row.before_differs),
        after_differs: read_instance_ids(row.after_differs),
    }
}

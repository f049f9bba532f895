//! The result of planning, for templates and Terraform configurations alike.
//!
//! A [`PlanReport`] is what a client sees, and a [`Record`] is what an apply is checked against. This
//! crate knows neither language, and performs no I/O.

mod hidden;
pub mod history;
mod record;

pub use anneal_mask::MASK;
use anneal_message::Totals;
use anneal_proto::v1::{self, plan_document::Kind, preview_item::Item};

pub use self::hidden::add_hidden_changes;
pub use self::record::{Base, Record, RecordedChange, Reviewed, Stale, has_only_idled, id_of};

/// Maximum total size of the values in one plan, in bytes. A large stack would not fit in a
/// response, so properties beyond this limit are listed without their values.
pub const MAX_VALUES_BYTES: usize = 24 << 20;

/// Maximum size of one part of a plan's document, in bytes.
const DOCUMENT_PART_BYTES: usize = 1 << 20;

/// A plan as it is returned to clients.
#[derive(Clone, Debug, Default)]
pub struct PlanReport {
    pub summary: v1::PreviewSummary,
    /// The planned actions, with secrets masked.
    pub resources: Vec<v1::PreviewResource>,
    /// Renderings of the plan, and its encoded [`Record`] if the client must return the record.
    pub documents: Vec<(Kind, Vec<u8>)>,
}

impl PlanReport {
    /// Converts the plan to the items of a preview stream.
    pub fn into_items(mut self) -> Vec<v1::PreviewItem> {
        // The plan of a Terraform configuration is already counted, because its text has the totals.
        if self.summary.changes.is_empty() {
            self.summary.changes = totals(&self.resources).to_string();
        }
        let documents = self.documents.iter();
        std::iter::once(Item::Summary(self.summary))
            .chain(self.resources.into_iter().map(Item::Resource))
            .chain(documents.flat_map(|(kind, data)| document_parts(*kind, data)))
            .map(v1::PreviewItem::from)
            .collect()
    }
}

/// Counts the actions of a plan.
pub fn totals(resources: &[v1::PreviewResource]) -> Totals {
    let mut totals = Totals::default();
    // The resources inside a nested stack are listed too, and have the real actions.
    for resource in resources.iter().filter(|resource| !resource.nests) {
        totals.delete += resource.delete_replaced;
        let action = resource.action.as_str();
        let count = match action {
            "create" => &mut totals.create,
            "delete" => &mut totals.delete,
            _ if resource.may_be_replaced => {
                totals.may_replace += 1;
                &mut totals.update
            }
            "replace" => &mut totals.replace,
            _ if resource.may_be_deleted => {
                totals.update += u64::from(action == "update");
                &mut totals.may_delete
            }
            "take_back" => {
                totals.reuse += 1;
                &mut totals.update
            }
            "update" => &mut totals.update,
            "import" => &mut totals.import,
            "forget" => &mut totals.forget,
            "refuse" => &mut totals.not_importable,
            _ => continue,
        };
        *count += 1;
    }
    totals
}

/// Splits `document` into the items of a preview stream.
pub fn document_parts(kind: Kind, document: &[u8]) -> impl Iterator<Item = Item> {
    document.chunks(DOCUMENT_PART_BYTES).map(move |data| {
        Item::Document(v1::PlanDocument {
            kind: kind.into(),
            data: bytes::Bytes::copy_from_slice(data),
        })
    })
}

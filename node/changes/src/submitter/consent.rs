//! Translates a submission into what it permits if it carries no plan.

use crate::submission::{PreparedChange, StackReader as _};
use anneal_proto::v1;
use anneal_statemachine::command::{Consent, Sender};
use anneal_store::replica::Replica;

/// The resource that the Python package declares while a flow's program may still add steps.
const OPEN_FLOW_MARKER: &str = "anneal:open";
/// The `by` of the submissions with which the Python package expands a `map` step.
const FLOW_MAP_AUTHOR: &str = "anneal:map";

pub(super) fn unplanned_consent(
    replica: &Replica,
    header: &v1::SubmitHeader,
    prepared: &PreparedChange,
) -> Consent {
    let base = prepared.base.as_ref();
    let marker = base.and_then(|base| replica.desired(base.id, OPEN_FLOW_MARKER));
    let is_flow_open = marker.is_some_and(|marker| marker.definition.is_some());
    Consent::Template(match header.verb() {
        v1::Verb::Patch => return Consent::Submission,
        v1::Verb::Rollback if header.to_revision.is_none() => return Consent::Rollback,
        // Only the Heat API sets `heat_groups`, or restores a snapshot by a submission without a plan.
        _ if header.heat_groups || (header.restores && header.plan_id.is_none()) => Sender::Heat,
        _ if header.by.contains(FLOW_MAP_AUTHOR) => Sender::FlowMap,
        _ if is_flow_open => Sender::OpenFlow,
        _ => Sender::User,
    })
}

//! The options that a new stack takes from its cluster.

use anneal_definition::stack_uuid::UuidCodec;
use anneal_statemachine::{
    command::{DriftPolicy, StackOptions},
    level::Feature,
};
use anneal_store::replica::Replica;

/// Returns the default options of a new stack of templates.
pub fn initial(replica: &Replica, is_from_heat_api: bool) -> StackOptions {
    let uuids = UuidCodec::for_cluster(&replica.addressee().cluster_id);
    let mut options = StackOptions::default();
    replica.read(|state| {
        if state.feature_level() >= Feature::HeatTenants.since() {
            options.uuid_tag = Some(uuids.tag());
        }
        if is_from_heat_api && state.settings().heat_reports_drift {
            options.drift = DriftPolicy::Report;
        }
    });
    options
}

//! The options that a new stack takes from its cluster.

use anneal_definition::stack_uuid::UuidCodec;
use anneal_statemachine::command::{DriftPolicy, StackOptions};
use anneal_store::replica::Replica;

/// Returns the default options of a new stack of templates.
pub fn initial(replica: &Replica, is_from_heat_api: bool) -> StackOptions {
    let uuids = UuidCodec::for_cluster(&replica.addressee().cluster_id);
    let mut options = StackOptions {
        uuid_tag: Some(uuids.tag()),
        ..StackOptions::default()
    };
    if is_from_heat_api {
        let settings = replica.read(|state| state.settings().clone());
        if settings.heat_reports_drift {
            options.drift = DriftPolicy::Report;
        }
        options.recreates_missing = settings.heat_recreates_missing;
    }
    options
}

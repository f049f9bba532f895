//! Builds the request that reads an existing object by its id, for `external_id` and import previews.

use anneal_provider_core::{ActionKind, Aim, Prior, ReadRequest, Values};

/// Builds the request that reads the external object.
pub fn read_request<'a>(
    type_name: &'a str,
    id: &'a str,
    properties: &'a Values,
    before: Prior<'a>,
) -> ReadRequest<'a> {
    ReadRequest {
        type_name,
        prior: Prior {
            physical_id: Some(id),
            ..before
        },
        aim: Some(Aim::new(ActionKind::Update, Some(properties))),
    }
}

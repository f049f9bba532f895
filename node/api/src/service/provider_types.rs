//! Lists resource types with their schemas.

use anneal_proto::v1;
use anneal_provider_core::Registry;
use tonic::{Code, Status};

use crate::status::status;

/// Returns the type named `type_filter`, or all types if the name is empty.
pub(super) fn list(
    registry: &Registry,
    type_filter: &str,
) -> Result<Vec<v1::ProviderType>, Status> {
    let types: Vec<v1::ProviderType> = registry
        .listed()
        .filter(|schema| type_filter.is_empty() || schema.name == type_filter)
        .map(|schema| v1::ProviderType {
            provider: provider_of(&schema.name).to_owned(),
            r#type: schema.name.clone(),
            description: schema.description.clone(),
            schema_json: schema.json().to_string(),
        })
        .collect();
    if types.is_empty() && !type_filter.is_empty() {
        let mut text = format!("there is no resource type {type_filter}");
        if let Some(near) = registry.nearest(type_filter) {
            text.push_str(&format!("; did you mean {near}?"));
        }
        return Err(status(Code::NotFound, "type_not_found", &text));
    }
    Ok(types)
}

/// Returns the provider name of a resource type, which is the type name without its last segment.
fn provider_of(type_name: &str) -> &str {
    type_name
        .rsplit_once("::")
        .map_or(type_name, |(provider, _)| provider)
}

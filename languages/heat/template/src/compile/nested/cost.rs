//! Estimates how much memory expanding nested templates and groups needs, so that it can be charged
//! to the [budget](anneal_definition::budget).

use anneal_definition::nested::Scale;
use anneal_definition::value::{Entries, Value};
use anneal_definition::{CompiledResource, ParameterValues, Reference};

/// Fixed overhead of a name in bytes, excluding its characters.
pub(crate) const NAME_BYTES: usize = 48;
/// Fixed overhead of a group member in bytes, excluding its properties.
const MEMBER_BYTES: usize = 256;
/// The properties in which a group defines its members.
const MEMBER_DEFINITIONS: [&str; 8] = [
    "resource_def",
    "resource",
    "resource_properties",
    "config",
    "input_values",
    "actions",
    "name",
    "Tags",
];
/// The group properties that determine the number of members.
const MEMBER_COUNTS: [&str; 8] = [
    "count",
    "resources",
    "min_size",
    "desired_capacity",
    "servers",
    "Size",
    "MinSize",
    "DesiredCapacity",
];

/// Estimates the bytes used by a list of names.
pub(crate) fn names_bytes<'n>(names: impl IntoIterator<Item = &'n String>) -> usize {
    names.into_iter().map(|name| NAME_BYTES + name.len()).sum()
}

/// Estimates the bytes used by a list of references.
pub(crate) fn references_bytes(references: &[Reference]) -> usize {
    let resources = references.iter().map(|reference| &reference.resource);
    let attributes = references.iter().flat_map(|reference| &reference.attribute);
    names_bytes(resources.chain(attributes))
}

/// Estimates the bytes used by a resource's names and dependency edges. The body and source have
/// their own limits.
pub(crate) fn edges_bytes(resource: &CompiledResource) -> usize {
    let edges = resource.definition.as_ref().map_or(0, |definition| {
        references_bytes(&definition.references) + names_bytes(&definition.depends_on)
    });
    resource.name.len() + names_bytes(&resource.fragment.parameters) + edges
}

/// Estimates the bytes used by one group member, including its own copy of the member definition.
pub(super) fn member_bytes(properties: &Entries) -> usize {
    let definitions = MEMBER_DEFINITIONS.iter();
    let definitions = definitions.filter_map(|name| properties.get(*name));
    MEMBER_BYTES + definitions.map(Value::weight).sum::<usize>()
}

/// Predicts the number of members of the group at `path`, before they are allocated.
pub(super) fn member_count(
    properties: &Entries,
    previous: Option<&ParameterValues>,
    path: &str,
) -> usize {
    let size = |name: &str| match properties.get(name)?.unmarked().0 {
        Value::Number(number) => number.as_u64(),
        Value::List(types) => Some(types.len() as u64),
        Value::Map(servers) => Some(servers.len() as u64),
        _ => None,
    };
    let declared = MEMBER_COUNTS.map(size);
    let scaled = previous.and_then(|values| Scale::of(values, path));
    let scaled = scaled.map(|scale| {
        scale
            .size
            .min(size("max_size").or(size("MaxSize")).unwrap_or(0))
    });
    let count = declared.into_iter().chain([scaled]).flatten().max();
    usize::try_from(count.unwrap_or(1)).unwrap_or(usize::MAX)
}

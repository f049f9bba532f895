//! Computes the id of a nested stack as Heat clients see it, which is also the value of
//! `get_resource`.

use anneal_definition::{nested::is_group, stack_name::NestedStackRef};
use anneal_resource::parameters::read_parameters;
use anneal_statemachine::row::{Action, DefinitionRow};
use anneal_store::replica::Rows;

use super::preflight::ActionSnapshot;

/// The resource type that represents a nested stack or group.
const NESTED_TYPE: &str = "Anneal::Nested";

/// Returns the id for a new nested stack, or `None` if the action does not create one.
///
/// # Errors
///
/// Returns an error if storage cannot be read.
pub(super) fn id(
    cluster_id: &str,
    rows: &Rows<'_>,
    definition: &DefinitionRow,
    snapshot: &ActionSnapshot,
) -> std::io::Result<Option<String>> {
    let assignment = &snapshot.assignment;
    if *definition.type_name != *NESTED_TYPE || assignment.action != Action::Create {
        return Ok(None);
    }
    let parameters = match snapshot.parameters {
        Some(parameters) => rows.blob(parameters)?.unwrap_or_default(),
        None => Default::default(),
    };
    let nested = NestedStackRef {
        cluster_id,
        project: &snapshot.namespace,
        stack: (&snapshot.stack_name, assignment.stack.0),
        resource: &assignment.name,
    };
    let parameters = read_parameters(&parameters).unwrap_or_default();
    Ok(Some(if is_group(&parameters, &assignment.name) {
        nested.name()
    } else {
        nested.arn()
    }))
}

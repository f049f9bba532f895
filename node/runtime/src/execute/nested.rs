//! By what Heat's clients know a nested stack: that is what `get_resource` gives for it.

use anneal_definition::nested::is_group;
use anneal_heat::Nested;
use anneal_resource::parameters::read_parameters;
use anneal_statemachine::row::{Action, DefinitionRow};
use anneal_store::replica::Rows;

use super::facts::Facts;

/// The type of what stands for others.
const NESTED: &str = "Anneal::Nested";

/// None: it is no such resource, or has been made before.
///
/// # Errors
/// If rows can't be read.
pub(super) fn id(
    cluster_id: &str,
    rows: &Rows<'_>,
    definition: &DefinitionRow,
    facts: &Facts,
) -> std::io::Result<Option<String>> {
    let assignment = &facts.assignment;
    if *definition.type_name != *NESTED || assignment.action != Action::Create {
        return Ok(None);
    }
    let parameters = match facts.parameters {
        Some(parameters) => rows.blob(parameters)?.unwrap_or_default(),
        None => Default::default(),
    };
    let nested = Nested {
        cluster_id,
        project: &facts.namespace,
        stack: (&facts.stack_name, assignment.stack.0),
        resource: &assignment.name,
    };
    let parameters = read_parameters(&parameters).unwrap_or_default();
    Ok(Some(match is_group(&parameters, &assignment.name) {
        true => nested.name(),
        false => nested.arn(),
    }))
}

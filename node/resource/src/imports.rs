//! Makes imports idempotent.

use anneal_provider_core::Registry;
use anneal_statemachine::{command::Import, id::StackId};
use anneal_store::replica::Replica;

/// Returns whether the target resource of `import` already owns the object.
pub fn is_completed(
    replica: &Replica,
    registry: &Registry,
    stack: StackId,
    import: &Import,
) -> bool {
    let owned = replica.read(|state| {
        let resource = state.resource(state.resource_named(stack, &import.resource)?)?;
        let row = resource.current?.row;
        let (type_name, _) = state.definition(row.definition)?;
        Some((type_name.clone(), row.physical_id.clone()?))
    });
    let Some((type_name, id)) = owned else {
        return false;
    };
    let given = &import.object.physical_id;
    let provider = registry.provider(&type_name);
    id == *given
        || provider.is_some_and(|provider| provider.is_import_alias(&type_name, given, &id))
}

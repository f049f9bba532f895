//! Plans for the objects that an interrupted or failed apply has yet to import.
//!
//! Such an object is not in the stack's state, but the next apply imports it instead of creating one.

mod replacements;

use std::collections::BTreeSet;

use anneal_terraform::PortableState;
use anneal_tf_plan::{Action, PlannedChanges, ResourceChange, State, StateObject};
use anneal_tf_syntax::Diagnostic;
use anneal_tf_value::json;

pub(crate) use self::replacements::check_replacements;
use crate::stored::{Stored, decode_object, managed_address};

/// Refuses a plan that does not continue every unfinished import. Such a plan cannot see the
/// objects, so it could duplicate one, or delete what a protected object depends on. Otherwise,
/// returns a warning if there is such an import.
pub(crate) fn check_continued(
    plan: &PlannedChanges,
    stored: &Stored<'_>,
) -> Result<Option<Diagnostic>, Diagnostic> {
    let names = stored.stack.importing.keys();
    let names = names.filter(|name| stored.unfinished_import(name).is_some());
    let mut pending = BTreeSet::from_iter(names.filter_map(|name| managed_address(name)));
    if pending.is_empty() {
        return Ok(None);
    }
    for change in &plan.resources {
        if !change.before.is_null() && !change.after.is_null() {
            pending.remove(&change.address);
        }
    }
    let Some(address) = pending.first() else {
        let summary = "an earlier import is unfinished, and applying this plan continues it";
        return Ok(Some(Diagnostic::warning(summary)));
    };
    let summary = format!("the import of {address} is unfinished, and this plan leaves it out");
    Err(Diagnostic::error(summary).with_detail(
        "Finish the import first: declare the resource at this address, and apply without -target, \
         -exclude, -refresh-only or -destroy. If the object no longer exists, cancel its import \
         with `anneal resource resolve STACK ADDRESS --absent`. To start over, run `anneal stack \
         abandon`, which deletes no object.",
    ))
}

/// Adds to `state` the objects that `plan` would create although their import is pending. Returns
/// whether there are any, in which case the plan must be computed again.
///
/// The first plan is needed to tell these objects from those that the configuration no longer
/// declares, or for which an `import` block now names another object.
pub(crate) fn add(
    state: &mut State,
    plan: &PlannedChanges,
    stored: &Stored<'_>,
) -> Result<bool, Diagnostic> {
    if stored.stack.importing.is_empty() {
        return Ok(false);
    }
    let count = state.resources.len();
    let changes = plan.resources.iter();
    for change in changes.filter(|change| change.action == Action::Create) {
        let Some(exported) = stored.unfinished_import(&change.address.to_resource_name()) else {
            continue;
        };
        let object = decode(exported, change).map_err(|reason| {
            Diagnostic::error(format!("cannot read the imported state: {reason}"))
                .for_address(&change.address)
        })?;
        state.resources.insert(change.address.clone(), object);
    }
    Ok(state.resources.len() > count)
}

fn decode(exported: &[u8], create: &ResourceChange) -> Result<StateObject, String> {
    let portable: PortableState =
        serde_json::from_slice(exported).map_err(|error| error.to_string())?;
    let mut object = decode_object(&portable, create.provider.clone())?;
    if object.schema_version == create.schema.version {
        let typed = json::decode_typed(&portable.attributes, &create.schema.block.implied_type());
        object.value = typed.map_err(|error| error.to_string())?;
    }
    // An exported state has no marks.
    object.value = object.value.mark_paths(&create.after.marked_paths());
    Ok(object)
}

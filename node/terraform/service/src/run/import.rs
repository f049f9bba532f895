//! Compiles a plan that only imports one object, as the `import` command does.

use std::collections::{BTreeMap, BTreeSet};

use anneal_tf_compile::{Compilation, CompileOptions, compile_import};
use anneal_tf_modules::address::InstanceAddress;
use anneal_tf_plan::{PlannedChanges, State};
use anneal_tf_syntax::Diagnostic;

use super::Session;
use crate::edits;
use crate::stored::Stored;

/// Refuses an address that has an object, even if that object awaits deletion.
pub(super) fn check_vacant(
    address: &InstanceAddress,
    state: &State,
    stored: &Stored<'_>,
) -> Result<(), Diagnostic> {
    let name = address.to_resource_name();
    let mut instances = stored.stack.instances.iter();
    if state.resources.contains_key(address)
        || instances.any(|instance| instance.is_deposed && instance.name == name)
    {
        let detail = format!("{address} has an object. To import another, run `state rm` first.");
        return Err(Diagnostic::error("Resource already managed").with_detail(detail));
    }
    Ok(())
}

pub(super) fn declare(
    session: &Session<'_>,
    plan: &PlannedChanges,
    options: &CompileOptions,
) -> Result<Compilation, Diagnostic> {
    let changes = plan.resources.iter();
    let names = Vec::from_iter(changes.map(|change| change.address.to_resource_name()));
    let retained = edits::retained(session.stored, &names.iter().map(String::as_str).collect());
    Ok(Compilation {
        compiled: compile_import(session.context, plan, options, &retained)?,
        retained,
        deferred: BTreeMap::new(),
        deferred_outputs: BTreeSet::new(),
        interiors: BTreeMap::new(),
    })
}

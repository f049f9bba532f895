//! The rules for importing all objects of a Terraform state file.

use anneal_hcl_config::address::{InstanceAddress, ResourceMode};
use anneal_hcl_plan::{Action, Context, Plan, ResourceChange, State};
use anneal_hcl_syntax::{Diagnostic, Diagnostics};
use anneal_proto::v1;

use crate::state_file;
use crate::stored::Stored;

/// Returns the managed objects and the outputs of the state file.
pub(crate) fn read(
    bytes: &[u8],
    stored: &Stored<'_>,
    configuration: &v1::Configuration,
    context: Context<'_>,
) -> Result<State, Diagnostics> {
    if !stored.stack.instances.is_empty() {
        let error = Diagnostic::error("cannot import a state file into a stack that has objects")
            .with_detail(
                "To continue an earlier import, omit --import-state. Otherwise, import into a new \
             stack, or add `import` blocks for single objects.",
            );
        return Err(error.into());
    }
    if configuration.destroy || !configuration.targets.is_empty() {
        let error = Diagnostic::error("cannot import a state file with -destroy or -target")
            .with_detail(
                "Import the whole state first, by running the command without -destroy \
                and -target.",
            );
        return Err(error.into());
    }
    let state = state_file::read(bytes, context)?;
    let tainted = state.resources.iter().filter(|(_, object)| object.tainted);
    let advice =
        "Replace the tainted object with `tofu apply`, or clear the taint with `tofu untaint`.";
    refuse(tainted.map(|it| it.0), "the object is tainted", advice)?;
    Ok(state)
}

/// Checks that the plan imports every object in the Terraform state file. Fails if an object is
/// missing from the configuration, or depends on values that are not known yet.
pub(crate) fn check_complete(plan: &Plan) -> Result<(), Diagnostics> {
    let deleted = plan
        .resources
        .iter()
        .filter(|it| it.action == Action::Delete);
    let advice = "Check that the state file belongs to this directory. If so, declare the resource \
                  again, or add a `removed` block with `destroy = false`.";
    let undeclared = deleted.map(|change| &change.address);
    refuse(undeclared, "the object is not in the configuration", advice)?;
    let objects = plan.prior_state.resources.keys();
    let managed = objects.filter(|it| it.resource.mode == ResourceMode::Managed);
    let advice = "Run `tofu apply` until the plan has no changes, and import the new state.";
    let deferred = managed.filter(|address| !plan.covers_instance(address));
    refuse(
        deferred,
        "the object depends on values that are not known yet",
        advice,
    )
}

/// Refuses a plan that would create, update or replace an object.
pub(crate) fn check_unchanged(plan: &Plan) -> Result<(), Diagnostic> {
    let mut written = plan.resources.iter().filter(|change| writes(change));
    let Some(first) = written.next() else {
        return Ok(());
    };
    let others = match written.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let summary = format!("the import would change {}{others}", first.address);
    Err(Diagnostic::error(summary).with_detail(
        "Nothing was imported. Make the configuration match the state, or review the plan and \
         pass --accept-changes.",
    ))
}

/// Returns whether the change creates, updates or replaces an object. An update that only changes
/// which attributes are sensitive does not count, because the provider is not called.
fn writes(change: &ResourceChange) -> bool {
    match change.action {
        Action::Update => change.before.known_equals(&change.after) != Some(true),
        action => action == Action::Create || action.is_replace(),
    }
}

fn refuse<'a>(
    objects: impl Iterator<Item = &'a InstanceAddress>,
    reason: &str,
    advice: &'static str,
) -> Result<(), Diagnostics> {
    let errors = objects.map(|address| {
        Diagnostic::error(format!("cannot import {address}: {reason}")).with_detail(advice)
    });
    match errors.collect::<Diagnostics>() {
        errors if errors.is_empty() => Ok(()),
        errors => Err(errors),
    }
}

//! Imports all objects of a Terraform state file.
//!
//! The file is presented as a stored stack, so its plan is an ordinary plan. The apply records the
//! objects in the same change as that plan's actions; see `run::recording`.

use std::collections::BTreeSet;

use anneal_planner::{ObjectRecord, StoredInstance, StoredStack};
use anneal_proto::v1;
use anneal_tf_compile::{InstanceRecord, output_constant};
use anneal_tf_modules::address::{InstanceAddress, ResourceMode};
use anneal_tf_plan::{Action, PlannedChanges, Providers, ResourceChange, StateObject};
use anneal_tf_syntax::Diagnostic;

use crate::state_file::ImportedState;
use crate::stored::{Stored, object_state};

/// Refuses a request that cannot import a state file, whatever the file holds.
pub(crate) fn check_request(
    stored: &Stored<'_>,
    configuration: &v1::Configuration,
) -> Result<(), Diagnostic> {
    if !stored.stack.instances.is_empty() {
        let error = Diagnostic::error("cannot import a state file into a stack that has objects");
        return Err(error.with_detail(
            "To continue an earlier import, omit --import-state. Otherwise, import into a new \
             stack, or add `import` blocks for single objects.",
        ));
    }
    if configuration.destroy {
        let error = Diagnostic::error("cannot import a state file with -destroy");
        return Err(error.with_detail("Import the state with -refresh-only first."));
    }
    Ok(())
}

/// Returns a copy of `base` whose instances and outputs are those of `imported`. The instances have
/// provisional ids, and are in the order of [`ImportedState::objects`].
pub(crate) fn as_stack(
    imported: &ImportedState,
    base: &StoredStack,
    providers: &dyn Providers,
) -> Result<StoredStack, Diagnostic> {
    let mut stack = StoredStack {
        instances: Vec::new(),
        ..base.clone()
    };
    for (position, (address, object, key)) in (0..).zip(imported.objects()) {
        // A plan shows the low half of an id as the key of a deposed object.
        let shown_key = key.and_then(|key| u32::from_str_radix(key, 16).ok());
        let id = ObjectRecord::provisional_id(position, shown_key.unwrap_or(position));
        let instance = instance(address, object, providers)?;
        if key.is_none() {
            stack.declared.insert(instance.name.clone());
        }
        stack.instances.push(StoredInstance {
            id,
            is_deposed: key.is_some(),
            is_settled: key.is_none(),
            ..instance
        });
    }
    let outputs = imported.state.outputs.iter();
    stack.outputs = outputs
        .filter_map(|(name, value)| Some((name.to_string(), output_constant(value)?.into())))
        .collect();
    Ok(stack)
}

fn instance(
    address: &InstanceAddress,
    object: &StateObject,
    providers: &dyn Providers,
) -> Result<StoredInstance, Diagnostic> {
    let state = object_state(address, object, providers)?;
    Ok(StoredInstance {
        name: address.to_resource_name(),
        type_name: address.resource.type_name.to_string(),
        fragment: InstanceRecord::of(object).to_text(),
        attributes: state.attributes,
        secret_attributes: state.secret_attributes,
        private: state.private,
        is_tainted: object.tainted,
        is_retained: object.skip_destroy,
        physical_id: Some(state.physical_id),
        ..StoredInstance::default()
    })
}

/// Returns the number of objects that `plan` imports, including those that it then deletes. An object
/// that the plan forgets is never recorded.
pub(crate) fn count(plan: &PlannedChanges, imported: &ImportedState) -> usize {
    let forgotten = plan
        .resources
        .iter()
        .filter(|it| it.action == Action::Forget);
    let forgotten = BTreeSet::from_iter(forgotten.map(|change| &change.address));
    let current = managed_objects(plan).filter(|address| !forgotten.contains(address));
    let objects = imported.objects();
    let deposed = objects.filter(|(_, object, key)| key.is_some() && !object.skip_destroy);
    current.count() + deposed.count()
}

fn managed_objects(plan: &PlannedChanges) -> impl Iterator<Item = &InstanceAddress> {
    let addresses = plan.prior_state.resources.keys();
    addresses.filter(|address| address.resource.mode == ResourceMode::Managed)
}

/// Refuses a plan that would create, update, replace or delete an object. A deferred object counts,
/// because the same command goes on to apply its block.
pub(crate) fn check_unchanged(plan: &PlannedChanges) -> Result<(), Diagnostic> {
    let changed = plan.resources.iter().filter(|change| writes(change));
    let deposed = plan.deposed.iter().filter(|object| !object.skip_destroy);
    let deferred = managed_objects(plan).filter(|address| {
        !plan.is_refresh_only && plan.deferred.contains_key(&address.config_resource())
    });
    let mut written = (changed.map(|change| &change.address))
        .chain(deposed.map(|object| &object.address))
        .chain(deferred);
    let Some(first) = written.next() else {
        return Ok(());
    };
    let others = match written.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let summary = format!("the import would change {first}{others}");
    Err(Diagnostic::error(summary).with_detail(
        "Nothing was imported. To make these changes, review the plan and pass --accept-changes. \
         To only import the state, pass -refresh-only.",
    ))
}

/// Returns whether the change creates, updates or destroys an object. An update that only changes
/// which attributes are sensitive does not count, because the provider is not called.
fn writes(change: &ResourceChange) -> bool {
    match change.action {
        Action::Update => change.before.known_equals(&change.after) != Some(true),
        Action::Create | Action::Delete => true,
        action => action.is_replace(),
    }
}

//! Translates the changes of a plan to actions on the stored instances.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::Compiled;
use anneal_planner::{InstanceAction, PlannedInstance, RecordedDrift, StoredInstance};
use anneal_provider_core::ObjectState;
use anneal_terraform::{PortableState, RefreshedState};
use anneal_tf_modules::address::{InstanceAddress, ResourceMode};
use anneal_tf_plan::{
    Action, ActionReason, Context, PlannedChanges, Refactorings, ResourceChange, StateObject,
    resource_schema,
};
use anneal_tf_syntax::Diagnostic;
use anneal_tf_value::{Value, json};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use crate::applied::members_equal;
use crate::lost_creates;
use crate::stored::{Stored, applied_provider, managed_address};

/// Plans a deletion for each instance whose create has not finished and whose resource is no longer
/// declared. Such an instance is not in the prior state, but may have an object by the time the
/// plan is applied.
///
/// # Errors
///
/// Fails if the resource has only moved, because an instance without an object cannot move.
pub(crate) fn add_unfinished_deletions(
    plan: &mut PlannedChanges,
    stored: &Stored<'_>,
    context: Context<'_>,
    survives: impl Fn(&str) -> bool,
) -> Result<(), Diagnostic> {
    let unfinished = stored.managed().filter(|it| it.1.private.is_empty());
    let mut unfinished: BTreeMap<_, _> = unfinished.filter(|it| !survives(&it.1.name)).collect();
    // The plan already covers the objects that `lost_creates` has found.
    for change in plan.resources.iter().chain(&plan.drift) {
        unfinished.remove(plan.stored_address(change));
    }
    if unfinished.is_empty() {
        return Ok(());
    }
    let refactorings = Refactorings::of(context.config);
    for (address, instance) in unfinished {
        let (destination, _) = refactorings.destination(&address);
        let block = destination.config_resource();
        if destination != address
            && !(instance.is_tainted || instance.awaits_deletion)
            && stored.instance(&destination).is_none()
            && (survives(&destination.to_resource_name()) || plan.deferred.contains_key(&block))
        {
            let summary =
                format!("cannot move {address} to {destination}: its creation has not finished");
            return Err(Diagnostic::error(summary).with_detail(
                "Plan again once the earlier apply has finished. If that apply has stopped, apply \
                 once more with the old address.",
            ));
        }
        let is_forgotten = instance.is_retained
            || refactorings
                .removed(&block)
                .is_some_and(|removed| !removed.destroy);
        let record = anneal_tf_compile::InstanceRecord::parse(&instance.fragment);
        let declared = record.and_then(|record| record.provider_instance());
        let Some(provider) = declared.or_else(|| applied_provider(instance)) else {
            continue;
        };
        let (source, type_name) = (&provider.config.provider, &address.resource.type_name);
        let schema = resource_schema(context.providers, source, ResourceMode::Managed, type_name);
        let schema = schema.ok().flatten().unwrap_or_default();
        let ty = schema.block.implied_type();
        let attributes = ty.attributes().into_iter().flatten();
        let nulls = attributes.map(|(name, ty)| (name.clone(), Value::null(ty.clone())));
        plan.resources.push(ResourceChange {
            address,
            previous_address: None,
            provider: Arc::new(provider),
            schema,
            action: if is_forgotten {
                Action::Forget
            } else {
                Action::Delete
            },
            reason: (instance.is_retained).then_some(ActionReason::ForgotBecauseDestroyInState),
            before: Value::object(nulls),
            after: Value::null(ty),
            before_identity: None,
            after_identity: None,
            replace_paths: Vec::new(),
            import_id: None,
            import_identity: None,
            private: Vec::new(),
        });
    }
    plan.resources.sort_by(|a, b| a.address.cmp(&b.address));
    Ok(())
}

/// Returns the instances that an earlier apply has yet to delete, and that `plan` does not cover.
pub(crate) fn untargeted_deletions(plan: &PlannedChanges, stored: &Stored<'_>) -> BTreeSet<u64> {
    let planned = plan.resources.iter().map(|it| plan.stored_address(it));
    let planned: BTreeSet<_> = planned.collect();
    let instances = stored.stack.instances.iter();
    let obsolete =
        instances.filter(|it| it.is_deposed || !stored.stack.declared.contains(&it.name));
    let untargeted = obsolete.filter(|instance| {
        managed_address(&instance.name).is_some_and(|address| {
            !instance.private.is_empty()
                && !planned.contains(&address)
                && !plan.covers_instance(&address)
        })
    });
    untargeted.map(|instance| instance.id).collect()
}

/// Returns the planned actions on managed resources. Set `imports_all` if the prior state comes
/// from a Terraform state file, whose objects must all be imported.
pub(crate) fn managed(
    plan: &PlannedChanges,
    stored: &Stored<'_>,
    imports_all: bool,
) -> Result<Vec<PlannedInstance>, Diagnostic> {
    let mut drift: BTreeMap<_, _> = plan.drift.iter().map(|it| (&it.address, it)).collect();
    let mut instances = Vec::new();
    let changes = plan.resources.iter();
    for change in changes.filter(|it| it.address.resource.mode == ResourceMode::Managed) {
        let drift = drift.remove(&change.address).map(drift_kind);
        let mut planned = existing(plan, change, stored, action(change));
        if matches!(change.action, Action::Delete | Action::Forget) {
            instances.extend(planned.instance.is_some().then_some(planned));
            continue;
        }
        let is_converted = planned.type_name != *change.address.resource.type_name;
        if is_converted && planned.instance.is_some() {
            instances.push(existing(plan, change, stored, InstanceAction::Forget));
            planned.instance = None;
        }
        planned.name = change.address.to_resource_name();
        planned.type_name = change.address.resource.type_name.to_string();
        planned.drift = drift.filter(|_| planned.instance.is_some());
        let stored_instance = stored.instance(plan.stored_address(change));
        if change.import_id.is_some()
            && planned.instance.is_some()
            && planned.drift != Some(RecordedDrift::Vanished)
            && stored_instance.is_some_and(lost_creates::is_only_taint)
        {
            // The stack has the object already. An update removes the taint from its private data.
            planned.clears_taint = true;
            planned.is_outdated = true;
            instances.push(planned);
            continue;
        }
        if imports_all || is_converted || change.import_id.is_some() {
            let object = plan.prior_state.resources.get(&change.address);
            planned.import = object.map(|it| export(change, it)).transpose()?;
        }
        let is_idle = change.action == Action::NoOp && change.previous_address.is_none();
        let instance = planned.instance.and(stored_instance);
        let is_flagged = instance.is_some_and(|instance| instance.has_new_attributes);
        planned.is_outdated =
            planned.instance.is_some() && (is_flagged || plan.upgraded.contains(&change.address));
        let is_stored = planned.drift.is_none() && !planned.is_outdated;
        // An unsettled instance may still be waiting to store the read of an earlier plan.
        if let Some(instance) = instance.filter(|instance| !(is_stored && instance.is_settled))
            && change.action == Action::NoOp
            && planned.import.is_none()
            && !instance.private.is_empty()
        {
            let read = read_state(plan, change, instance).map_err(|reason| {
                Diagnostic::error(format!("cannot record the object: {reason}"))
                    .for_address(&change.address)
            });
            planned.read = Some(read?);
        }
        if !is_idle || !is_stored || planned.read.is_some() || planned.import.is_some() {
            instances.push(planned);
        }
    }
    // The plan lists no change for an object that was both removed from the configuration and
    // deleted externally. Its stored instance must still be removed.
    let vanished = drift.into_values().filter(|it| it.action == Action::Delete);
    for change in vanished.filter(|change| plan.covers_instance(&change.address)) {
        let mut planned = existing(plan, change, stored, InstanceAction::Delete);
        planned.drift = Some(RecordedDrift::Vanished);
        instances.extend(planned.instance.is_some().then_some(planned));
    }
    Ok(instances)
}

/// Returns the state that the plan has read from the object of `change`, as an engine reports it.
pub(crate) fn read_state(
    plan: &PlannedChanges,
    change: &ResourceChange,
    stored: &StoredInstance,
) -> Result<ObjectState, String> {
    let found = plan.prior_state.resources.get(&change.address);
    let found = found.ok_or("the plan has no state for the object")?;
    let identity = found.identity.as_ref();
    let state = RefreshedState {
        schema: &change.schema,
        state: &found.value.unmark_deep().0,
        private: &found.private,
        identity: identity.map(|identity| (identity.schema_version, &*identity.json)),
    };
    state.to_object(&stored.private)
}

/// Plans `action` for the existing instance that `change` affects. If the resource has moved, uses
/// the previous address, under which the instance is still stored.
fn existing(
    plan: &PlannedChanges,
    change: &ResourceChange,
    stored: &Stored<'_>,
    action: InstanceAction,
) -> PlannedInstance {
    let address = plan.stored_address(change);
    PlannedInstance {
        name: address.to_resource_name(),
        type_name: address.resource.type_name.to_string(),
        instance: stored.instance(address).map(|instance| instance.id),
        action,
        drift: None,
        is_outdated: false,
        read: None,
        import: None,
        clears_taint: false,
    }
}

fn action(change: &ResourceChange) -> InstanceAction {
    match change.action {
        Action::NoOp | Action::Read | Action::Open => InstanceAction::Unchanged,
        Action::Create => InstanceAction::Create,
        Action::Update => InstanceAction::Update,
        // The resource's deletion policy makes the engine forget the old object.
        Action::DeleteThenCreate | Action::CreateThenDelete | Action::ForgetThenCreate => {
            InstanceAction::Replace {
                is_forced: change.reason != Some(ActionReason::ReplaceBecauseCannotUpdate),
            }
        }
        Action::Delete => InstanceAction::Delete,
        Action::Forget => InstanceAction::Forget,
    }
}

fn drift_kind(change: &ResourceChange) -> RecordedDrift {
    match change.action {
        Action::Delete => RecordedDrift::Vanished,
        _ => RecordedDrift::Changed,
    }
}

/// Returns the id and the full state with which an object is imported.
fn export(change: &ResourceChange, object: &StateObject) -> Result<(String, Bytes), Diagnostic> {
    let failed = |reason: String| {
        Diagnostic::error(format!("cannot import the object: {reason}"))
            .for_address(&change.address)
    };
    let value = object.value.unmark_deep().0;
    let attributes = json::encode_typed(&value, &change.schema.block.implied_type());
    let identity = object.identity.as_ref();
    let state = PortableState {
        schema_version: object.schema_version,
        attributes: attributes.map_err(|error| failed(error.to_string()))?,
        private: STANDARD.encode(&object.private),
        identity: identity.map(|it| it.json.to_string()).unwrap_or_default(),
        identity_schema_version: identity.map_or(0, |it| it.schema_version),
        ..PortableState::default()
    };
    let state = serde_json::to_vec(&state).map_err(|error| failed(error.to_string()))?;
    let id = value.get("id").and_then(Value::as_str);
    let id = id.filter(|id| !id.is_empty()).map(str::to_owned);
    let id = id.or_else(|| change.import_id.clone());
    Ok((
        id.unwrap_or_else(|| change.address.to_string()),
        state.into(),
    ))
}

/// Returns the data sources whose stored results are out of date. The apply stores the result that
/// the plan read, or reads the data source if the plan deferred the read.
pub(crate) fn outdated_data_sources(
    plan: &PlannedChanges,
    stored: &Stored<'_>,
    compiled: &Compiled,
) -> Vec<PlannedInstance> {
    let pending = plan.resources.iter().filter(|it| it.action == Action::Read);
    let pending: BTreeSet<_> = pending.map(|change| &change.address).collect();
    let outdated = compiled.resources.iter().filter_map(|resource| {
        let instance = stored.current.get(&*resource.name)?;
        let address = InstanceAddress::from_resource_name(&resource.name)?;
        let is_current = || {
            let result = plan.prior_state.resources.get(&address);
            result.is_some_and(|it| members_equal(&it.value, &instance.attributes, None))
        };
        let is_data = address.resource.mode == ResourceMode::Data;
        (is_data && (pending.contains(&address) || !is_current())).then(|| PlannedInstance {
            name: resource.name.clone(),
            type_name: instance.type_name.clone(),
            instance: Some(instance.id),
            action: InstanceAction::Update,
            drift: Some(RecordedDrift::Changed),
            is_outdated: false,
            read: None,
            import: None,
            clears_taint: false,
        })
    });
    outdated.collect()
}

/// Removes the entries of `compiled.moved` that have no stored instance to rename. In those cases,
/// the plan either deletes the object under its old name or imports the object under its new name.
pub(crate) fn retain_renames(compiled: &mut Compiled, instances: &[PlannedInstance]) {
    let renamed = instances.iter().filter(|it| it.instance.is_some());
    let renamed: BTreeSet<_> = renamed.map(|instance| &instance.name).collect();
    compiled.moved.retain(|_, new| renamed.contains(new));
}

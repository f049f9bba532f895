//! Compiles a refresh-only plan. Every resource keeps its stored definition, except that a resource
//! without an object leaves the stack.

use anneal_planner::{
    InstanceAction, PlannedInstance, RecordedDrift, RefreshedInstance, StoredInstance, StoredStack,
};
use anneal_tf_compile::{CompileOptions, compile_refresh};
use anneal_tf_plan::{Action, PlannedChanges, ResourceChange};
use anneal_tf_syntax::Diagnostic;

use super::Session;
use super::changes::Changes;
use crate::actions::read_state;
use crate::stored::{managed_address, sensitive_texts};

pub(super) fn changes(
    session: &Session<'_>,
    plan: &PlannedChanges,
    options: &CompileOptions,
) -> Result<Changes, Diagnostic> {
    let stack = session.stored.stack;
    let is_obsolete = |stored: &&StoredInstance| {
        (stored.is_deposed || !stack.declared.contains(&stored.name))
            && managed_address(&stored.name).is_some()
    };
    let obsolete = stack.instances.iter().filter(is_obsolete);
    let mut changes = Changes {
        retained: options.declared.clone(),
        postponed: obsolete.map(|stored| stored.id).collect(),
        is_pinned: options.host.is_some(),
        ..Changes::default()
    };
    // An import records each object as the plan has read it, and at its new address.
    if session.imported.is_some() {
        changes.retained.clear();
        changes.compiled = Some(compile_refresh(
            session.context,
            plan,
            options,
            &changes.retained,
        )?);
        return Ok(changes);
    }
    for drift in &plan.drift {
        // Only its engine can store the result of a create that has not returned yet.
        let stored = session.stored.instance(plan.stored_address(drift));
        let Some(stored) = stored.filter(|stored| !stored.private.is_empty()) else {
            continue;
        };
        add_drift(&mut changes, plan, drift, (stack, stored)).map_err(|reason| {
            Diagnostic::error(format!("cannot record the object: {reason}"))
                .for_address(&drift.address)
        })?;
    }
    let compiled = compile_refresh(session.context, plan, options, &changes.retained)?;
    changes.compiled = Some(compiled);
    Ok(changes)
}

fn add_drift(
    changes: &mut Changes,
    plan: &PlannedChanges,
    drift: &ResourceChange,
    (stack, stored): (&StoredStack, &StoredInstance),
) -> Result<(), String> {
    let mut planned = PlannedInstance {
        name: stored.name.clone(),
        type_name: stored.type_name.clone(),
        instance: Some(stored.id),
        action: InstanceAction::Unchanged,
        drift: (drift.action == Action::Update).then_some(RecordedDrift::Changed),
        is_outdated: false,
        read: None,
        import: None,
        clears_taint: false,
    };
    if drift.action == Action::Delete {
        changes.retained.remove(&stored.name);
        changes.postponed.remove(&stored.id);
        (planned.action, planned.drift) = (InstanceAction::Forget, Some(RecordedDrift::Vanished));
    } else if drift.previous_address.is_some() {
        planned.name = drift.address.to_resource_name();
        check_move(stack, stored, drift)?;
        changes.retained.remove(&stored.name);
        (changes.moves).insert(stored.name.clone(), planned.name.clone());
    }
    if planned.drift.is_some() {
        changes.refreshed.push(RefreshedInstance {
            name: planned.name.clone(),
            ..refreshed(plan, drift, stored)?
        });
    }
    changes.instances.push(planned);
    Ok(())
}

/// Fails unless the resource can take its stored definition to the new address.
fn check_move(
    stack: &StoredStack,
    stored: &StoredInstance,
    drift: &ResourceChange,
) -> Result<(), String> {
    let reason = if stored.type_name != *drift.address.resource.type_name {
        "changes its type"
    } else if stored.awaits_deletion {
        "renames it while an earlier apply has yet to delete it"
    } else if stack.declared.contains(&drift.address.to_resource_name()) {
        "gives it an address that is still in use"
    } else {
        return Ok(());
    };
    Err(format!(
        "a move {reason}. Apply without -refresh-only first"
    ))
}

fn refreshed(
    plan: &PlannedChanges,
    drift: &ResourceChange,
    stored: &StoredInstance,
) -> Result<RefreshedInstance, String> {
    let mut refreshed = RefreshedInstance {
        name: stored.name.clone(),
        instance: stored.id,
        last_change: stored.last_change,
        object: None,
        secrets: stored.quoted_secrets.clone(),
    };
    if drift.after.is_null() {
        return Ok(refreshed);
    }
    let mut object = read_state(plan, drift, stored)?;
    let found = &plan.prior_state.resources[&drift.address];
    let attributes = found.value.entries().iter();
    let marked = attributes.filter(|(_, value)| value.contains_marks());
    (object.secret_attributes).extend(marked.map(|(name, _)| name.to_string()));
    (object.secret_attributes).extend_from_slice(&stored.secret_attributes);
    refreshed.secrets.extend(sensitive_texts(&found.value));
    refreshed.object = Some(object);
    Ok(refreshed)
}

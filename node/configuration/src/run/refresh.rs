//! Compiles a refresh-only plan. Every resource keeps its stored definition, except that a resource
//! without an object leaves the stack.

use anneal_hcl_compile::{CompileOptions, compile_refresh};
use anneal_hcl_plan::{Plan, ResourceChange};
use anneal_hcl_syntax::Diagnostic;
use anneal_hcl_value::Value;
use anneal_planner::configuration::{
    InstanceAction, PlannedInstance, RecordedDrift, RefreshedInstance, StoredInstance,
};
use anneal_terraform::RefreshedState;

use super::Session;
use super::changes::Changes;
use crate::stored::managed_address;

pub(super) fn changes(
    session: &Session<'_>,
    plan: &Plan,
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
    for drift in &plan.drift {
        // Only its engine can store the result of a create that has not returned yet.
        let stored = session.stored.instance(plan.stored_address(drift));
        let Some(stored) = stored.filter(|stored| !stored.private.is_empty()) else {
            continue;
        };
        let refreshed = refreshed(plan, drift, stored).map_err(|reason| {
            Diagnostic::error(format!("cannot record the object: {reason}"))
                .for_address(&drift.address)
        })?;
        let (action, kind) = if refreshed.object.is_some() {
            (InstanceAction::Unchanged, RecordedDrift::Changed)
        } else {
            changes.retained.remove(&stored.name);
            changes.postponed.remove(&stored.id);
            (InstanceAction::Forget, RecordedDrift::Vanished)
        };
        changes.instances.push(PlannedInstance {
            name: stored.name.clone(),
            type_name: stored.type_name.clone(),
            instance: Some(stored.id),
            action,
            drift: Some(kind),
            import: None,
        });
        changes.refreshed.push(refreshed);
    }
    let compiled = compile_refresh(session.context, plan, options, &changes.retained)?;
    changes.compiled = Some(compiled);
    Ok(changes)
}

fn refreshed(
    plan: &Plan,
    drift: &ResourceChange,
    stored: &StoredInstance,
) -> Result<RefreshedInstance, String> {
    let mut refreshed = RefreshedInstance {
        name: stored.name.clone(),
        instance: stored.id,
        last_change: stored.last_change,
        object: None,
        secrets: Vec::new(),
    };
    if drift.after.is_null() {
        return Ok(refreshed);
    }
    if stored.type_name != *drift.address.resource.type_name {
        return Err("a `moved` block changes its type, so apply that move first".to_owned());
    }
    let found = plan.prior_state.resources.get(&drift.address);
    let found = found.ok_or("the plan has no state for the object")?;
    let identity = found.identity.as_ref();
    let state = RefreshedState {
        schema: &drift.schema,
        state: &found.value.unmark_deep().0,
        private: &found.private,
        identity: identity.map(|identity| (identity.schema_version, &*identity.json)),
    };
    let mut object = state.to_object(&stored.private)?;
    let attributes = found.value.entries().iter();
    let marked = attributes.filter(|(_, value)| value.contains_marks());
    (object.secret_attributes).extend(marked.map(|(name, _)| name.to_string()));
    (object.secret_attributes).extend_from_slice(&stored.secret_attributes);
    add_secrets(&found.value, false, &mut refreshed.secrets);
    refreshed.object = Some(object);
    Ok(refreshed)
}

fn add_secrets(value: &Value, is_inherited: bool, secrets: &mut Vec<String>) {
    let is_sensitive = is_inherited || value.marks().sensitive;
    let text = value
        .as_str()
        .filter(|text| is_sensitive && !text.is_empty());
    secrets.extend(text.map(str::to_owned));
    for child in value.children() {
        add_secrets(child, is_sensitive, secrets);
    }
}

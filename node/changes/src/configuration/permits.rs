//! Converts a Terraform plan to the [`PlanPermits`] that the state machine applies.

use std::collections::{HashMap, HashSet};

use anneal_resource::planned_result;
use anneal_statemachine::{
    command::{ConfigurationSteps, Directive, PlanItem, PlanPermits},
    id::InstanceId,
    row::ActionSet,
};

use super::{
    ConfigurationPlan, InstanceAction, PlannedInstance, RecordedDrift, StoredInstance,
    actions::ExplicitWork, edits::taint_item,
};

/// The order of a plan's directives. An instance must be restored before another directive can
/// apply to it.
const DIRECTIVE_ORDER: [Directive; 7] = [
    Directive::Restore,
    Directive::Unmark,
    Directive::Forget,
    Directive::Recreate,
    Directive::Update,
    Directive::Replace,
    Directive::Taint,
];

/// Permits the actions that `plan` shows, and attaches the explicit `work` to its instances.
pub(super) fn to_permits(
    plan: &ConfigurationPlan,
    stored: &[StoredInstance],
    work: ExplicitWork,
) -> PlanPermits {
    let ExplicitWork { directives, steps } = work;
    let planned = &plan.instances;
    let retained = stored.iter().filter(|instance| instance.is_retained);
    let retained: HashSet<u64> = retained.map(|instance| instance.id).collect();
    let unfinished = stored
        .iter()
        .filter(|instance| has_unfinished_create(instance));
    let unfinished: HashSet<u64> = unfinished.map(|instance| instance.id).collect();
    // A `removed` block can order the deletion of an object that had `destroy = false`. Its permit
    // travels with the directive, because the permit alone would make the engine forget the object.
    let mut releases = Vec::new();
    let mut items = Vec::new();
    let recorded = plan.objects.iter().map(|object| &*object.resource.name);
    let recorded: HashSet<&str> = recorded.collect();
    for instance in planned {
        // The permit would apply to the object that takes the forgotten object's place.
        if instance.action == InstanceAction::Forget && recorded.contains(&*instance.name) {
            continue;
        }
        let is_unfinished = instance.instance.is_some_and(|id| unfinished.contains(&id));
        let item = PlanItem {
            result: instance.read.as_ref().map(planned_result::encode),
            ..PlanItem::new(instance.name.as_str(), permitted(instance, is_unfinished))
        };
        let is_deleted = instance.action == InstanceAction::Delete
            && instance.drift != Some(RecordedDrift::Vanished);
        match instance
            .instance
            .filter(|id| is_deleted && retained.contains(id))
        {
            Some(id) => releases.push((id, item)),
            None if item.actions != ActionSet::NONE || item.result.is_some() => items.push(item),
            None => {}
        }
    }
    // A deposed object needs no permit, but its item makes the apply wait for the deletion.
    let deposed = (stored.iter()).filter(|it| it.is_deposed && !plan.postponed.contains(&it.id));
    items.extend(deposed.map(|it| PlanItem::new(it.name.as_str(), ActionSet::NONE)));
    // A tainted object does not move with its resource, and is deleted under its old name.
    let tainted = stored.iter().filter(|it| it.is_tainted);
    let tainted: HashMap<u64, &str> = tainted.map(|it| (it.id, it.name.as_str())).collect();
    let replaced =
        (planned.iter()).filter(|it| matches!(it.action, InstanceAction::Replace { .. }));
    for (id, name) in replaced.filter_map(|it| Some((it.instance?, &it.name))) {
        let Some(old_name) = tainted.get(&id).filter(|old| *old != name) else {
            continue;
        };
        let item = PlanItem::new(*old_name, ActionSet::DELETE);
        match (
            directives.contains(&(InstanceId(id), Directive::Forget)),
            retained.contains(&id),
        ) {
            (true, _) => {}
            (false, true) => releases.push((id, item)),
            (false, false) => items.push(item),
        }
    }
    let old_names = stored.iter().map(|it| (it.id, it.name.as_str()));
    let new_names = (planned.iter()).filter_map(|it| Some((it.instance?, it.name.as_str())));
    let names: HashMap<u64, &str> = old_names.chain(new_names).collect();
    for directive in DIRECTIVE_ORDER {
        let matching = directives.iter().filter(|(_, it)| *it == directive);
        items.extend(matching.filter_map(|(id, _)| {
            Some(PlanItem {
                directive: Some((*id, directive)),
                ..PlanItem::new(*names.get(&id.0)?, ActionSet::NONE)
            })
        }));
    }
    items.extend(releases.into_iter().map(|(id, item)| PlanItem {
        directive: Some((InstanceId(id), Directive::StopRetaining)),
        ..item
    }));
    items.extend(plan.edit.as_ref().and_then(taint_item));
    let home = plan.home.clone();
    let configuration = Some(ConfigurationSteps { home, ..steps });
    PlanPermits {
        items,
        configuration,
        template_order: Vec::new(),
        is_from_heat: false,
    }
}

/// Returns whether the instance's create is lost, running or being probed. Its result can arrive at
/// any time between the plan's read of the stack and the apply.
fn has_unfinished_create(instance: &StoredInstance) -> bool {
    instance.lost_create.is_some()
        || (instance.private.is_empty() && instance.physical_id.is_none() && !instance.is_tainted)
}

fn permitted(planned: &PlannedInstance, is_unfinished: bool) -> ActionSet {
    // An update completes an import, or a create of this plan whose result was lost.
    let create = ActionSet::CREATE | ActionSet::UPDATE;
    match planned.action {
        // Storing a refreshed object needs no permit. With one, later drift would be reverted.
        InstanceAction::Unchanged => {
            ActionSet::UPDATE.when(planned.is_imported() && !planned.is_recorded())
        }
        // An earlier create may turn out to have made an object with other values. The plan does
        // not show the update of that object, so the update is held.
        InstanceAction::Create if is_unfinished => ActionSet::CREATE,
        InstanceAction::Create => create,
        InstanceAction::Update => ActionSet::UPDATE,
        InstanceAction::Replace { .. } => create | ActionSet::REPLACE,
        InstanceAction::Delete | InstanceAction::Forget => ActionSet::DELETE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn create_is_unfinished_until_its_probe_has_found_the_object() {
        // While a probe runs, `lost_create` is unset.
        let mut instance = StoredInstance::default();
        assert!(has_unfinished_create(&instance));
        instance.physical_id = Some("found".to_owned());
        assert!(!has_unfinished_create(&instance));
    }
}

//! Converts a Terraform plan to the [`Plan`] that the state machine applies.

use std::collections::HashMap;

use anneal_statemachine::{
    command::{ConfigurationSteps, Directive, Plan, PlanItem, PlannedActions},
    id::InstanceId,
    row::ActionSet,
};

use super::{ConfigurationPlan, InstanceAction, PlannedInstance, StoredInstance};

/// Permits the actions that `plan` shows, and attaches the explicit `actions` to their instances.
pub(super) fn to_plan(
    plan: &ConfigurationPlan,
    stored: &[StoredInstance],
    actions: PlannedActions,
) -> Plan {
    let planned = &plan.instances;
    let mut items = Vec::from_iter(planned.iter().filter_map(|instance| {
        let actions = permitted(instance);
        (actions != ActionSet::NONE && plan.refreshed.is_empty())
            .then(|| PlanItem::new(instance.name.as_str(), actions))
    }));
    // A deposed object needs no permit, but its item makes the apply wait for the deletion.
    let deposed = (stored.iter()).filter(|it| it.is_deposed && !plan.postponed.contains(&it.id));
    items.extend(deposed.map(|it| PlanItem::new(it.name.as_str(), ActionSet::NONE)));
    // A tainted object does not move with its resource, and is deleted under its old name.
    let tainted = stored.iter().filter(|it| it.is_tainted);
    let tainted: HashMap<u64, &str> = tainted.map(|it| (it.id, it.name.as_str())).collect();
    items.extend(planned.iter().filter_map(|it| {
        let old_name = tainted.get(&it.instance?).filter(|old| **old != it.name)?;
        let is_replaced = matches!(it.action, InstanceAction::Replace { .. });
        is_replaced.then(|| PlanItem::new(*old_name, ActionSet::DELETE))
    }));
    let old_names = stored.iter().map(|it| (it.id, it.name.as_str()));
    let new_names = (planned.iter()).filter_map(|it| Some((it.instance?, it.name.as_str())));
    let names: HashMap<u64, &str> = old_names.chain(new_names).collect();
    // An instance must be restored before another directive can apply to it.
    let lists: [(&[InstanceId], Directive); 6] = [
        (&actions.restore, Directive::Restore),
        (&actions.forget, Directive::Forget),
        (&actions.vanished, Directive::Recreate),
        (&actions.update, Directive::Update),
        (&actions.replace, Directive::Replace),
        (&actions.taint, Directive::Taint),
    ];
    for (ids, directive) in lists {
        items.extend(ids.iter().filter_map(|id| {
            Some(PlanItem {
                directive: Some((*id, directive)),
                ..PlanItem::new(*names.get(&id.0)?, ActionSet::NONE)
            })
        }));
    }
    let (order, skip, host) = (actions.order, actions.skip, actions.host);
    let configuration = Some(ConfigurationSteps { order, skip, host });
    Plan {
        items,
        configuration,
    }
}

fn permitted(planned: &PlannedInstance) -> ActionSet {
    // An update completes an import, or a create whose result was lost.
    let create = ActionSet::CREATE | ActionSet::UPDATE;
    match planned.action {
        InstanceAction::Unchanged => {
            ActionSet::UPDATE.when(planned.import.is_some() || planned.drift.is_some())
        }
        InstanceAction::Create => create,
        InstanceAction::Update => ActionSet::UPDATE,
        InstanceAction::Replace { .. } => create | ActionSet::REPLACE,
        InstanceAction::Delete | InstanceAction::Forget => ActionSet::DELETE,
    }
}

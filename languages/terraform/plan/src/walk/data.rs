//! Reads data sources and opens ephemeral resources, or defers them until the apply.

use std::collections::BTreeMap;

use anneal_tf_modules::address::ResourceMode;
use anneal_tf_value::{Marks, Value};

use super::task::InstanceTask;
use super::{Mode, Walk};
use crate::changes::{Action, ActionReason};
use crate::graph::NodeId;
use crate::providers::{Providers, ReadRequest};

impl<'a> Walk<'a> {
    pub(super) fn read_data(&self, tasks: &mut [InstanceTask<'a>]) {
        let mut pending = BTreeMap::new();
        for task in tasks
            .iter_mut()
            .filter(|task| is_read(task) && !task.failed)
        {
            let id = task.detail.id;
            let pending = pending
                .entry(id)
                .or_insert_with(|| self.pending_resources(id));
            let reason = if !task.config.is_wholly_known() {
                ActionReason::ReadBecauseConfigUnknown
            } else if pending.iter().any(|other| self.delays(*other, task)) {
                ActionReason::ReadBecauseDependencyPending
            } else {
                continue;
            };
            self.defer(task, reason);
        }
        let request = |task: &InstanceTask<'a>| {
            (is_read(task) && task.detail.value.is_unknown()).then(|| ReadRequest {
                provider: task.provider.clone(),
                address: task.address.clone(),
                config: task.config.unmark_deep().0,
                provider_meta: task.provider_meta(),
            })
        };
        self.call(tasks, request, Providers::read, |task, value| {
            set_value(task, &value);
            if task.detail.node.block.check.is_some() {
                self.plan_read(task, ActionReason::ReadBecauseCheckNested);
            }
            if task.address.resource.mode == ResourceMode::Data {
                task.prior = Some(task.state_object(task.detail.value.clone(), Vec::new()));
            }
        });
        for task in tasks {
            let block = task.detail.node.block;
            if block.address.mode == ResourceMode::Ephemeral && self.mode == Mode::Plan {
                let change = task.change(Action::Open, task.resource_type.null.clone());
                task.detail.change = Some(Box::new(change));
            } else if let Some(check) = block.check.as_ref().filter(|_| task.failed) {
                self.fail_check(check, &task.address.module);
                if task.config.is_known() {
                    self.defer(task, ActionReason::ReadBecauseCheckNested);
                }
            }
        }
    }

    /// Returns the resources that the data source `id` must wait for because they have planned
    /// changes. Such changes can postpone the read until the apply.
    fn pending_resources(&self, id: NodeId) -> Vec<NodeId> {
        let mut awaited = self.graph.awaited_resources(id);
        awaited.retain(|other| !self.changed[*other].is_empty());
        awaited
    }

    /// Returns whether the changes of the resource `other` delay this data source's read. If both
    /// are in the same module, only changes in the same module instance count.
    fn delays(&self, other: NodeId, task: &InstanceTask<'a>) -> bool {
        self.graph.nodes[other].module != task.detail.site.module
            || self.changed[other].contains(&task.address.module)
    }

    fn defer(&self, task: &mut InstanceTask<'a>, reason: ActionReason) {
        let config = task.config.unmark_deep().0;
        set_value(task, &task.resource_type.deferred(&config));
        self.plan_read(task, reason);
    }

    fn plan_read(&self, task: &mut InstanceTask<'a>, reason: ActionReason) {
        if self.mode == Mode::Plan && task.address.resource.mode == ResourceMode::Data {
            let mut change = task.change(Action::Read, task.detail.value.clone());
            change.reason = Some(reason);
            task.detail.change = Some(Box::new(change));
        }
    }
}

fn is_read(task: &InstanceTask<'_>) -> bool {
    task.address.resource.mode != ResourceMode::Managed
}

/// Returns whether a built-in data source was read, and has a result that is not wholly known.
pub(super) fn has_unknown_result(task: &InstanceTask<'_>) -> bool {
    task.address.resource.mode == ResourceMode::Data
        && task.provider.config.provider.is_builtin()
        && !task.prior_value().is_wholly_known()
}

fn set_value(task: &mut InstanceTask<'_>, value: &Value) {
    let value = task.resource_type.mark(value, &task.config);
    task.detail.value = match task.address.resource.mode {
        ResourceMode::Ephemeral => value.with_marks(Marks::EPHEMERAL),
        _ => value,
    };
}

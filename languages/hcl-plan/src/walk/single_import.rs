//! Plans the import of one object and nothing else, as the `import` command does.

use anneal_hcl_config::address::InstanceAddress;
use anneal_hcl_syntax::Diagnostic;

use super::Walk;
use super::imports::PendingImport;
use crate::changes::{Action, Plan, ResourceChange};
use crate::graph::ROOT;
use crate::moves::MovedObject;

impl Walk<'_> {
    /// Reads the object `id` for `address`. The walk must be in `Mode::Destroy`, which evaluates
    /// what a provider needs from the stored state, and ignores the arguments of managed resources.
    pub(crate) fn plan_import(mut self, address: &InstanceAddress, id: &str) -> Option<Plan> {
        let undeclared = || {
            let summary =
                format!("resource address \"{address}\" does not exist in the configuration");
            Diagnostic::error(summary)
                .with_detail("Add a `resource` block for the object, which may be empty.")
        };
        let Some(target) = self.graph.find_resource(&address.config_resource()) else {
            self.report.push(undeclared());
            return None;
        };
        self.selected.fill(false);
        let mut needed = Vec::from_iter(self.graph.modules[ROOT].variables.values().copied());
        needed.push(target);
        while let Some(node) = needed.pop() {
            if !std::mem::replace(&mut self.selected[node], true) {
                needed.extend(self.graph.destroy_dependencies(node));
            }
        }
        for (address, object) in &self.prior.resources {
            let unmoved = MovedObject {
                object: object.clone(),
                previous_address: None,
            };
            self.unclaimed.insert(address.clone(), unmoved);
        }
        let import = PendingImport {
            id: id.to_owned(),
            identity: None,
            span: self.graph.nodes[target].block()?.span.clone(),
        };
        self.imports.insert(address.clone(), import);
        self.plan.dependencies = self.graph.by_resource(&self.graph.nearest_resources());
        self.describe_blocks();
        self.run();
        if self.report.error_count() > 0 {
            return None;
        }
        let Some(task) = self.doomed.iter().find(|task| task.address == *address) else {
            self.report.push(if self.failed[target] {
                Diagnostic::error(format!("cannot import {address}: a data source has failed"))
            } else {
                undeclared()
                    .with_detail("The block has no such instance, or its keys are not known yet.")
            });
            return None;
        };
        self.plan.resources = vec![ResourceChange {
            import_id: Some(id.to_owned()),
            ..task.change(Action::NoOp, task.prior_value().clone())
        }];
        self.plan.outputs.clear();
        Some(self.finish())
    }
}

//! The options `-target` and `-replace`.

use anneal_tf_modules::address::{InstanceAddress, Target};
use anneal_tf_syntax::Diagnostic;

use super::{Mode, Walk};
use crate::changes::ResourceChange;
use crate::graph::NodeId;

impl Walk<'_> {
    /// Returns whether `address` matches a `-target` option and is not excluded. Always `true` if
    /// neither option is given.
    pub(super) fn is_selected(&self, address: &InstanceAddress) -> bool {
        let targets = &self.options.targets;
        (targets.is_empty() || targets.iter().any(|target| target.contains(address)))
            && !self.plan.coverage.excludes_instance(address)
    }

    /// Returns whether a node is planned only because a target depends on the node.
    pub(super) fn is_dependency_of_target(&self, id: NodeId) -> bool {
        let targets = &self.options.targets;
        self.mode == Mode::Plan
            && !targets.is_empty()
            && self.selected[id]
            && !self.graph.is_targeted(id, targets)
    }

    /// Returns whether the node's value needs an instance that neither exists nor is planned.
    pub(super) fn needs_omitted_instance(&self, id: NodeId) -> bool {
        !self.incomplete.is_empty()
            && !(self.graph.value_closure(vec![id])).is_disjoint(&self.incomplete)
    }

    pub(super) fn check_options(&self) {
        for (address, moved) in &self.unclaimed {
            if let Some(previous) = &moved.previous_address
                && self.options.excludes.is_empty()
                && !self.plan.deferred.contains_key(&address.config_resource())
            {
                let summary = format!("-target excludes the move of `{previous}` to `{address}`");
                let hint = format!("Add -target={address}, or plan without -target.");
                self.report
                    .push(Diagnostic::error(summary).with_detail(hint));
            }
        }
        if !self.options.targets.is_empty() {
            self.report.push(
                Diagnostic::warning("the plan is limited by -target").with_detail(
                    "The plan may omit changes to resources and outputs that are not \
                         targeted.",
                ),
            );
        }
        for target in &self.options.targets {
            let is_declared = |id: NodeId| self.graph.is_targeted(id, std::slice::from_ref(target));
            let has_change = |change: &ResourceChange| target.contains(&change.address);
            let matches = match target {
                Target::Instance(_) => false,
                _ => self.graph.order().any(is_declared),
            };
            let mut stored = self.plan.prior_state.resources.keys();
            if !matches
                && !self.plan.resources.iter().any(has_change)
                && !stored.any(|it| target.contains(it))
            {
                self.report.push(Diagnostic::warning(format!(
                    "-target={target} matches no resource"
                )));
            }
        }
        for address in &self.options.replace {
            let keys = self.plan.resource_keys.get(&address.abs_resource());
            if self.plan.deferred.contains_key(&address.config_resource()) {
                let summary = format!(
                    "-replace={address} has no effect, because the resource is deferred to a \
                         later plan"
                );
                let hint = "Apply this plan first, then plan again with the same -replace option.";
                self.report
                    .push(Diagnostic::warning(summary).with_detail(hint));
            } else if self.plan.coverage.excludes_instance(address) {
                let summary = format!("-replace={address} has no effect, because of -exclude");
                self.report.push(Diagnostic::warning(summary));
            } else if keys.is_none_or(|keys| keys.binary_search(&address.key).is_err()) {
                let summary = format!("-replace={address} matches no instance");
                self.report.push(
                    Diagnostic::warning(summary)
                        .with_detail("Give the full address, including the instance key."),
                );
            }
        }
    }
}

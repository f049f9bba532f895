//! Lists the policies that differ between a template and a Terraform configuration.
//!
//! A rule reads the policy that it depends on, and never asks which kind of stack it has. The
//! policies decide what a log entry does, so a change to one needs a new feature level.

/// How one kind of stack behaves. Templates follow Heat, and configurations follow Terraform.
#[derive(Debug, PartialEq, Eq)]
pub struct StackSemantics {
    /// An object is updated only if a plan showed the update, as in Terraform. Any other update
    /// only confirms that the object needs no change. Heat updates an object whenever its inputs
    /// change.
    pub updates_need_plan: bool,
    /// The plan orders all actions, including the deletion of a removed resource before the create
    /// of its namesake, as Terraform's graph does. Heat derives the order from the dependencies.
    pub plan_orders_actions: bool,
    /// The planner has refused the removal of protected resources, as Terraform does while
    /// planning, so the state machine does not check the change again.
    pub planner_checks_protection: bool,
    /// Protection includes Terraform's `prevent_destroy`, and ends with the removal of the
    /// resource's block. A template's protection outlasts the removal.
    pub has_prevent_destroy: bool,
    /// A marked object is replaced when a plan lists the replacement, as after `terraform taint`.
    /// Heat replaces an unhealthy resource in the next update.
    pub plan_replaces_marked: bool,
    /// The leftover of a failed create stays until a plan replaces it, as in Terraform. A
    /// template's next attempt replaces the leftover, as Heat's next update does.
    pub keeps_tainted_until_plan: bool,
    /// Retaining an object also covers a tainted one, as OpenTofu's `destroy = false` does. A
    /// template deletes a tainted object, which was never in use.
    pub retains_tainted: bool,
    /// A taint may be recorded only in the provider's private data, as after a failed Terraform
    /// provisioner. Heat has no provisioners.
    pub provider_records_taint: bool,
    /// An old object that a failed create may have overwritten is created again, because
    /// Terraform's next plan shows a create. A template updates the object.
    pub recreates_overwritten: bool,
    /// An update or a deletion is retried even if a plugin would end it. Terraform ends the apply
    /// instead.
    pub retries_final_failures: bool,
    /// If a replacement fails after the old object was deleted, the old definition is created
    /// again. Terraform does not do so, because its plan does not include that create.
    pub falls_back_to_old_definition: bool,
    /// An object whose first deletion was refused counts as intact, so that declaring its resource
    /// again keeps the object. In Terraform, the next plan makes that decision.
    pub keeps_object_after_refused_delete: bool,
    /// An unfinished change, including its pending deletions, can be undone without a plan, as in
    /// Heat. Terraform has no rollback.
    pub rolls_back_without_plan: bool,
    /// An import may take the place of an object that a drift check found missing. Terraform
    /// refuses an import to an address that is in its state.
    pub imports_over_vanished: bool,
    /// An adopted object keeps its drift if the stack only reports drift, as after Heat's `stack
    /// adopt`. Terraform plans an update of an imported object.
    pub adopts_drift: bool,
    /// Drift is repaired unless the user turns that off, so the policy alone is no sign of a choice.
    /// Terraform never repairs in the background.
    pub repairs_by_default: bool,
    /// An old object is not deleted if it may be the same as another object of the stack. Terraform
    /// deletes what its plan showed.
    pub keeps_possibly_shared_object: bool,
    /// All objects of a resource are reached through the latest `provider` block, as in Terraform.
    /// A template's object is reached through the definition that it was last given.
    pub uses_latest_provider_block: bool,
    /// Each apply or destroy is a run, like a Terraform process. A run may bring its own
    /// credentials, and resumes a stopped stack. Heat works on the stack in the background.
    pub applies_in_runs: bool,
    /// The stack may need Terraform's working directory, which is on one host. Heat has none.
    pub has_working_directory: bool,
    /// A recent drift check may stand in for the refresh with which Terraform begins a plan.
    pub plans_rely_on_drift_checks: bool,
}

const TEMPLATE: StackSemantics = StackSemantics {
    updates_need_plan: false,
    plan_orders_actions: false,
    planner_checks_protection: false,
    has_prevent_destroy: false,
    plan_replaces_marked: false,
    keeps_tainted_until_plan: false,
    retains_tainted: false,
    provider_records_taint: false,
    recreates_overwritten: false,
    retries_final_failures: true,
    falls_back_to_old_definition: true,
    keeps_object_after_refused_delete: true,
    rolls_back_without_plan: true,
    imports_over_vanished: true,
    adopts_drift: true,
    repairs_by_default: true,
    keeps_possibly_shared_object: true,
    uses_latest_provider_block: false,
    applies_in_runs: false,
    has_working_directory: false,
    plans_rely_on_drift_checks: false,
};

const CONFIGURATION: StackSemantics = StackSemantics {
    updates_need_plan: true,
    plan_orders_actions: true,
    planner_checks_protection: true,
    has_prevent_destroy: true,
    plan_replaces_marked: true,
    keeps_tainted_until_plan: true,
    retains_tainted: true,
    provider_records_taint: true,
    recreates_overwritten: true,
    retries_final_failures: false,
    falls_back_to_old_definition: false,
    keeps_object_after_refused_delete: false,
    rolls_back_without_plan: false,
    imports_over_vanished: false,
    adopts_drift: false,
    repairs_by_default: false,
    keeps_possibly_shared_object: false,
    uses_latest_provider_block: true,
    applies_in_runs: true,
    has_working_directory: true,
    plans_rely_on_drift_checks: true,
};

impl StackSemantics {
    #[inline]
    pub(crate) fn of(is_configuration: bool) -> &'static Self {
        if is_configuration {
            &CONFIGURATION
        } else {
            &TEMPLATE
        }
    }
}

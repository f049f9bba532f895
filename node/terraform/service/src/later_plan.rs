//! Finds the reasons why a plan can have actions right after a complete apply of the same inputs.
//!
//! Most reasons are effects of the apply on what its own plan has read. They end with the next apply
//! whose plan is empty. A needless reason only costs a plan, so doubts count as reasons.

use std::collections::BTreeSet;

use anneal_tf_modules::address::ResourceMode;
use anneal_tf_modules::{Config, InputValues};
use anneal_tf_plan::{Action, PlannedChanges, ResourceChange};
use anneal_tf_value::Value;

use crate::pin::{has_provisioner, uses_disk};

/// What a finished plan has read, and what its apply does besides the planned actions.
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(crate) struct PlanFacts<'a> {
    pub(crate) config: &'a Config,
    pub(crate) variables: &'a InputValues,
    pub(crate) plan: &'a PlannedChanges,
    /// Whether a function has read or looked for a file.
    pub(crate) reads_files: bool,
    /// Whether an argument names a file whose edits the digest of the inputs would miss.
    pub(crate) names_file_outside_digest: bool,
    /// Whether the plan has read a remote state that belongs to no stack.
    pub(crate) reads_untracked_state: bool,
    /// Whether the apply removes an object on which other objects depend.
    pub(crate) has_outdated_dependents: bool,
    /// Whether the plan imports a state file, and may differ from its objects.
    pub(crate) accepts_differences: bool,
    /// Whether every run starts without the files that earlier applies have written.
    pub(crate) cleans_workdir: bool,
}

impl PlanFacts<'_> {
    pub(crate) fn reason(&self) -> Option<&'static str> {
        let mut changes = self.plan.resources.iter();
        Some(if self.variables.values().any(|it| it.is_from_secret) {
            // The client does not know the value, and so may have listed other files.
            "a secret of the namespace sets a variable"
        } else if self.names_file_outside_digest {
            "an argument names a file by a path that is unknown before the plan"
        } else if self.reads_untracked_state {
            "the configuration reads a Terraform state that belongs to no stack"
        } else if self.accepts_differences {
            "the last apply imported a state and accepted changes"
        } else if changes.any(|change| change.action == Action::Read) {
            "the last apply read a data source that its plan could not read"
        } else if self.has_outdated_dependents {
            "the last apply removed an object on which other objects depend"
        } else if self.changes_data_source() {
            "the last apply changed an object that a data source reads"
        } else if self.writes_files() && self.depends_on_files() {
            "the last apply may have written files that the configuration reads"
        } else if self.cleans_workdir && self.uses_disk(ResourceMode::Managed) {
            "--clean-workdir discards the files that the configuration manages"
        } else {
            return None;
        })
    }

    fn actions(&self) -> impl Iterator<Item = &ResourceChange> {
        let changes = self.plan.resources.iter();
        changes.filter(|change| !matches!(change.action, Action::NoOp | Action::Open))
    }

    /// Returns whether the result of a data source has the id of an object that the apply changes.
    fn changes_data_source(&self) -> bool {
        let ids = self.actions();
        let ids = ids.filter_map(|change| change.before.get("id")?.as_str());
        let ids = BTreeSet::from_iter(ids.filter(|id| !id.is_empty()));
        !ids.is_empty()
            && (self.plan.prior_state.resources.iter()).any(|(address, object)| {
                address.resource.mode == ResourceMode::Data && has_any(&object.value, &ids)
            })
    }

    fn writes_files(&self) -> bool {
        let may_provision = has_provisioner(self.config);
        self.actions().any(|change| {
            uses_disk(&change.provider.config.provider)
                || (may_provision && change.action != Action::Update)
        })
    }

    fn depends_on_files(&self) -> bool {
        self.reads_files || self.uses_disk(ResourceMode::Data)
    }

    /// Returns whether an instance of this `mode` belongs to a provider of local files.
    fn uses_disk(&self, mode: ResourceMode) -> bool {
        let stored = self.plan.prior_state.resources.iter();
        let stored = stored.map(|(address, object)| (address, &object.provider));
        let planned = self.plan.resources.iter();
        let mut all = stored.chain(planned.map(|change| (&change.address, &change.provider)));
        all.any(|(address, provider)| {
            address.resource.mode == mode && uses_disk(&provider.config.provider)
        })
    }
}

fn has_any(value: &Value, texts: &BTreeSet<&str>) -> bool {
    value.as_str().is_some_and(|text| texts.contains(text))
        || value.children().any(|child| has_any(child, texts))
}

//! Rules for the settings of a Terraform configuration. Clients and members must agree on these
//! answers.

use crate::v1::{Configuration, state_edit};

impl Configuration {
    /// Returns whether the plan may leave some objects as they are, whatever the configuration says.
    pub fn is_partial(&self) -> bool {
        !self.targets.is_empty()
            || self.evaluates_checks
            || self.generates_config
            || self.refresh_only
            || !self.excludes.is_empty()
            || !self.state_edits.is_empty()
    }

    /// Returns whether applying the plan deletes the stack itself, with all its objects.
    pub fn destroys_stack(&self) -> bool {
        self.destroy && !self.is_partial()
    }

    /// Returns whether the apply starts without the files that earlier applies have left. A destroy
    /// keeps them for its provisioners.
    pub fn cleans_workdir(&self) -> bool {
        self.clean_workdir && !(self.destroy || self.refresh_only) && self.state_edits.is_empty()
    }

    /// Returns whether the request's state file replaces the stack's objects, as in `state push`.
    pub fn pushes_state(&self) -> bool {
        (self.state_edits.iter()).any(|edit| edit.kind() == state_edit::Kind::Push)
    }

    /// Turns the settings of an applied plan into those that evaluate its `check` blocks.
    pub fn evaluate_checks(&mut self) {
        self.evaluates_checks = true;
        self.is_discarded = true;
        self.is_auto_approved = false;
        self.clean_workdir = false;
        self.extra_documents.clear();
        // The checks use the objects as the apply has stored them.
        self.skip_refresh = true;
    }

    /// Turns the settings of a plan into those that generate its missing `resource` blocks.
    pub fn generate_config(&mut self) {
        self.generates_config = true;
        self.is_discarded = true;
        self.terraform_json = false;
        self.extra_documents.clear();
    }

    /// Explains why the planning options contradict each other, if they do. `has_replace` is set
    /// if the request also forces replacements.
    pub fn conflict(&self, has_replace: bool) -> Option<&'static str> {
        Some(if !self.targets.is_empty() && !self.excludes.is_empty() {
            "--exclude cannot be combined with --target"
        } else if self.refresh_only && self.destroy {
            "--refresh-only cannot be combined with --destroy"
        } else if self.refresh_only && has_replace {
            "--refresh-only cannot be combined with --replace"
        } else if self.refresh_only && self.skip_refresh {
            "--refresh-only cannot be combined with --refresh=false"
        } else if self.generates_config && (self.destroy || self.refresh_only) {
            "--generate-config-out cannot be combined with --destroy or --refresh-only"
        } else {
            return None;
        })
    }
}

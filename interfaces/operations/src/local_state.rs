//! The stacks that a command keeps on this machine if no cluster is selected.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anneal_client::{ConfigurationPlan, ConfigurationRequest, StackName, Text};
use anneal_report::exit::Outcome;
use async_trait::async_trait;

use crate::session::Session;

/// Selects the local state that [`Connector`](crate::session::Connector) opens, and describes it.
///
/// The member of a local state works in the directory of its process, so a process has at most one.
#[async_trait]
pub trait LocalState: Sync {
    /// Returns whether the selected place has local state. A client without a server always says so,
    /// and then fails to open the state.
    fn exists(&self) -> bool;

    /// Returns whether local state exists that this build can open.
    fn can_open(&self) -> bool;

    /// Returns whether `directory` has local state of its own.
    fn exists_in(&self, directory: &Path) -> bool;

    /// Returns whether a command may be running the member of the state that the `.tf` files in
    /// `directory` select.
    fn is_served(&self, directory: &Path) -> bool;

    /// Opens the local state for reading, even if a cluster is selected.
    async fn open(&self) -> Outcome<Box<dyn Session>>;

    /// Fails if the state is a copy, which refers to the original's objects.
    fn refuse_copy(&self) -> Outcome;

    /// Returns the directory of the selected state, if a template's record has led away from the
    /// working directory.
    fn other_directory(&self) -> Option<PathBuf>;

    /// Returns whether the selected state is that of a Python program.
    fn belongs_to_program(&self) -> bool;

    /// Returns whether a flag, a variable or existing state has already selected the place.
    fn is_decided(&self) -> bool;

    /// Selects the state of the `.tf` files in `directory`. Relative paths may start there afterwards.
    fn enter(&self, directory: &Path) -> Outcome;

    /// Selects the state in `directory`, unless the place is already decided.
    fn select_directory(&self, directory: PathBuf);

    /// Selects the state of the program that has the flow `name`, unless the place is already decided.
    async fn find_flow(&self, name: &str) -> Outcome;

    /// Selects the state that has applied `template` with `inputs`, and then makes the template's path
    /// absolute. `may_create` says whether the command can do without an existing stack.
    fn follow_template(
        &self,
        template: &mut PathBuf,
        stack: &StackName,
        inputs: Inputs,
        may_create: bool,
    ) -> Outcome;

    /// Records that the selected state has accepted `template`.
    fn record_template(&self, template: &Path, stack: &StackName, inputs: Inputs);

    /// Drops the record of a stack that is gone.
    fn forget_template(&self, stack: &StackName);

    /// Plans a new stack without creating any state.
    async fn plan_without_stack(
        &self,
        request: &ConfigurationRequest,
    ) -> Outcome<ConfigurationPlan>;
}

/// The inputs with which a template must have been applied.
#[derive(Clone, PartialEq, Eq)]
pub enum Inputs {
    /// The command takes no inputs, and needs the template to have a single state.
    Any,
    Equal {
        parameters: BTreeMap<String, String>,
        environment_digests: Vec<String>,
    },
    /// The inputs cannot be read, so they equal no others.
    Unreadable,
}

impl Inputs {
    pub fn of(parameters: &[(String, String)], environments: &[Text]) -> Self {
        let digest = |file: &Text| blake3::hash(&file.data).to_string();
        Self::Equal {
            // The last value of a repeated parameter counts.
            parameters: parameters.iter().cloned().collect(),
            environment_digests: environments.iter().map(digest).collect(),
        }
    }
}

//! Plans and compiles Terraform configurations on a member.
//!
//! [`Configurations`] loads a configuration from its working directory, plans it against the stored
//! stack, and compiles the result to definitions. A preview returns a record of the reviewed
//! changes. Unless the apply can reuse the preview's result, the apply plans again with that record,
//! and fails if the two plans disagree.
//!
//! This crate changes no managed object, and knows nothing about the log or gRPC.

mod actions;
mod applied;
mod archives;
mod blocks;
mod caller_inputs;
mod changed_files;
mod data_sources;
mod deferral;
mod deposed;
mod directory;
mod document;
mod edits;
mod environment;
mod files;
mod interrupted;
mod late;
mod later_plan;
mod load;
mod lost_creates;
mod missing_objects;
mod namespace;
mod object_order;
mod other_accounts;
mod outdated_reads;
mod outputs;
mod partial_destroy;
mod pin;
mod plan_phase;
mod plan_user;
mod planned_outputs;
mod problems;
mod publishing;
mod record;
mod relocation;
mod remote_state;
mod resources;
mod run;
mod shared_objects;
mod state_file;
mod state_import;
mod stored;
mod stored_identity;
mod thread;
mod tokens;
mod type_changes;
mod unfinished_imports;
mod unfinished_updates;
mod value_text;

use std::any::Any;
use std::path::PathBuf;
use std::sync::Arc;

pub use anneal_issuer::Phase as TokenPhase;
use anneal_planner::{
    Attempt, ConfigurationPlan, ConfigurationPlanner, ConfigurationRequest, DirectoryStore,
    InterruptedCalls, StoredStack, SubmitError,
};
use anneal_proto::v1;
use anneal_provider_core::{PluginPeers, Sandbox};
use anneal_terraform::FileAccess;
pub use anneal_terraform::{kill_abandoned_programs, plugin_memory};
use anneal_tf_plan_io::providers::PluginPool;

pub use crate::interrupted::CallRecords;

use crate::directory::WorkingDirectory;
pub use crate::directory::{Cleanup, Snapshot, WorkingDirectories};
use crate::edits::Edit;
pub use crate::late::{LateInputs, Runs, SharedValues, SharingError};
use crate::problems::Failure;
use crate::thread::on_large_stack;

/// The settings of a member that affect plans.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The directory for installed providers and for the working directories of stacks.
    pub host_directory: PathBuf,
    /// Whether a request may name a directory on this machine instead of uploading its files.
    pub allows_local_directory: bool,
}

/// Plans Terraform configurations, and keeps the plugins of a plan running for its apply.
pub struct Configurations {
    settings: Settings,
    pool: PluginPool,
    late: Option<Arc<LateInputs>>,
    peers: Option<Arc<dyn PluginPeers>>,
}

impl Configurations {
    pub fn new(settings: Settings) -> Self {
        let pool = PluginPool::default();
        Self {
            settings,
            pool,
            late: None,
            peers: None,
        }
    }

    /// Lets plans download the providers that this host lacks from the other members.
    #[must_use]
    pub fn with_peers(mut self, peers: Arc<dyn PluginPeers>) -> Self {
        self.peers = Some(peers);
        self
    }

    /// Sets the evaluator for arguments that are computed just before a provider call, such as
    /// ephemeral values. Each apply passes its ephemeral variables to the evaluator.
    #[must_use]
    pub fn with_late_inputs(mut self, late: Arc<LateInputs>) -> Self {
        self.late = Some(late);
        self
    }

    /// Plans a configuration only to display the plan. The result has a summary and a document, but
    /// no plan id, and cannot be applied.
    ///
    /// # Errors
    ///
    /// Returns an error if the configuration is invalid.
    pub fn display(
        &self,
        request: &ConfigurationRequest<'_>,
    ) -> Result<ConfigurationPlan, SubmitError> {
        on_large_stack(request.limits, request.policy.is_set(), || {
            self.run(request, true)
        })??
        .complete()
    }

    fn run(
        &self,
        request: &ConfigurationRequest<'_>,
        is_display_only: bool,
    ) -> Result<Attempt<ConfigurationPlan>, SubmitError> {
        let missing = || {
            SubmitError::Argument(
                "the request does not include a Terraform \
            configuration"
                    .to_owned(),
            )
        };
        let configuration = request.header.configuration.as_ref().ok_or_else(missing)?;
        caller_inputs::check(request, configuration, &self.settings.host_directory)?;
        if configuration.evaluates_checks {
            let plan = self.in_directory(request, configuration, |run| run.evaluate_checks())?;
            return plan.map(Attempt::Complete);
        }
        if configuration.generates_config {
            let plan = self.in_directory(request, configuration, |run| run.generate_config())?;
            return plan.map(Attempt::Complete);
        }
        let failed = |failure: Failure| failure.into_error(Vec::new());
        let edit = Edit::of(request, configuration).map_err(|error| failed(error.into()))?;
        let import = match edit {
            Some(Edit::Stored(edit)) => {
                let plan = edits::plan(request, configuration, &edit);
                return plan.map(Attempt::Complete).map_err(failed);
            }
            Some(Edit::Import(address, id)) => Some((address, id)),
            Some(Edit::PushWithConfiguration) | None => None,
        };
        self.in_directory(request, configuration, |run| {
            run::Run {
                is_display_only,
                import: import.clone(),
                ..run
            }
            .execute()
        })?
    }

    /// Prepares the working directory, and calls `job` with an ordinary run there. If that run
    /// rejects its temporary copy, waits for the stack's other plan, and calls `job` again.
    fn in_directory<T>(
        &self,
        request: &ConfigurationRequest<'_>,
        configuration: &v1::Configuration,
        job: impl Fn(run::Run<'_>) -> T,
    ) -> Result<T, SubmitError> {
        let mut waits = false;
        loop {
            let directory = self.prepare_directory(request, configuration, waits)?;
            let result = job(self.ordinary_run(request, configuration, &directory));
            if !directory.is_rejected() {
                return Ok(result);
            }
            waits = true;
        }
    }

    fn prepare_directory<'a>(
        &self,
        request: &ConfigurationRequest<'a>,
        configuration: &'a v1::Configuration,
        waits: bool,
    ) -> Result<WorkingDirectory<'a>, SubmitError> {
        let host_directory = &self.settings.host_directory;
        request
            .sandbox
            .user()
            .map_err(|failure| SubmitError::Argument(failure.message))?;
        if configuration.local_directory.is_empty() {
            return WorkingDirectory::uploaded(host_directory, request, configuration, waits);
        }
        if !self.settings.allows_local_directory {
            let reason = "this member does not accept `local_directory`; upload the files";
            return Err(SubmitError::Argument(reason.to_owned()));
        }
        request
            .policy
            .check_host_access("a directory on the member's host")?;
        WorkingDirectory::local(configuration)
    }

    fn ordinary_run<'a>(
        &'a self,
        request: &'a ConfigurationRequest<'a>,
        configuration: &'a v1::Configuration,
        directory: &'a WorkingDirectory<'a>,
    ) -> run::Run<'a> {
        let host_directory = &self.settings.host_directory;
        let roots = [&*directory.plan_root, directory.apply_root.as_ref()];
        run::Run {
            files: FileAccess::new(request.sandbox.clone(), host_directory, &roots),
            request,
            configuration,
            directory,
            host_directory,
            pool: &self.pool,
            late: self.late.as_deref(),
            peers: self.peers.clone(),
            is_display_only: false,
            import: None,
            reads_planned_outputs: std::cell::Cell::default(),
            conflicts: std::cell::RefCell::default(),
        }
    }
}

impl ConfigurationPlanner for Configurations {
    fn plan(
        &self,
        request: &ConfigurationRequest<'_>,
    ) -> Result<Attempt<ConfigurationPlan>, SubmitError> {
        let sandbox = match &self.late {
            Some(late) => &late.runs().for_plan(request)?,
            None if request.credentials.is_none() => request.sandbox,
            None => return Err(takes_no_credentials()),
        };
        let request = &ConfigurationRequest {
            sandbox,
            ..request.clone()
        };
        let planned = on_large_stack(request.limits, request.policy.is_set(), || {
            self.run(request, false)
        })?;
        let on_host = |message| format!("on host {}: {message}", request.host);
        planned.map_err(|error| match error {
            error if self.settings.allows_local_directory => error,
            SubmitError::Internal(message) => SubmitError::Internal(on_host(message)),
            SubmitError::HostDiskFull(message) => SubmitError::HostDiskFull(on_host(message)),
            other => other,
        })
    }

    fn interrupted_calls(&self) -> Option<Box<dyn InterruptedCalls>> {
        let host_directory = self.settings.host_directory.clone();
        Some(Box::new(CallRecords { host_directory }))
    }

    fn share_credentials(
        &self,
        run: &str,
        stack: (&str, &str),
        credentials: &v1::PassedCredentials,
    ) -> Result<(), SubmitError> {
        let late = self.late.as_ref().ok_or_else(takes_no_credentials)?;
        late.runs().share(run, stack, credentials)
    }

    fn with_credentials(
        &self,
        sandbox: &Sandbox,
        stack: (&str, &str),
        passed: Option<&v1::PassedCredentials>,
        requested_by: &str,
    ) -> Result<Sandbox, SubmitError> {
        let late = self.late.as_ref().ok_or_else(takes_no_credentials)?;
        late.runs().for_read(sandbox, stack, passed, requested_by)
    }

    fn generated_files(
        &self,
        store: &DirectoryStore,
        stack: &StoredStack,
        known: &[bytes::Bytes],
    ) -> std::io::Result<v1::GeneratedFilesReply> {
        directory::stored_outputs(store, stack, known)
    }

    fn confirm(
        &self,
        request: &ConfigurationRequest<'_>,
        inputs: &(dyn Any + Send + Sync),
    ) -> bool {
        let (Some(configuration), Some(inputs)) =
            (&request.header.configuration, inputs.downcast_ref())
        else {
            return false;
        };
        // A second plan meets the same error, and reports it.
        let confirm = || self.in_directory(request, configuration, |run| run.confirm(inputs));
        matches!(on_large_stack(request.limits, false, confirm), Ok(Ok(true)))
    }

    fn pinned_host(&self, head: &str) -> Option<String> {
        Some(directory::Pin::stored(head)?.host)
    }
}

fn takes_no_credentials() -> SubmitError {
    SubmitError::Argument("this member does not accept passed credentials".to_owned())
}

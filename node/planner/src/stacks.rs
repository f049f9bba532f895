//! Read access to the stacks that Terraform configurations declare. Used to set up working
//! directories, and to evaluate late inputs: values that are computed just before a provider call
//! because they must not be stored, or because they expire.

use std::sync::Arc;

use anneal_definition::{Files, ParameterValues};
use anneal_issuer::keys::IssuerError;
use anneal_issuer::rules::{CorruptRules, RuleSet};
use anneal_issuer::token::Signer;
use anneal_model::{
    command::StackOptions,
    digest::Digest,
    id::{Revision, StackId},
    row::StopReason,
};
use anneal_policy::Policy;
use anneal_provider_core::Sandbox;

use crate::{
    DirectoryStore, FileId, RulesError, RunPhase, RunRecord, StoredStack, SubmitError, TokenChoice,
};

/// The stacks that a member knows.
pub trait StoredStacks: Send + Sync {
    fn member_id(&self) -> u64;

    fn stack(&self, namespace: &str, name: &str) -> Option<CurrentStack>;

    /// Returns the text of the head whose digest is a [`CurrentStack::head`].
    ///
    /// # Errors
    ///
    /// Returns an error if storage cannot be read, or the head does not exist.
    fn head(&self, digest: Digest) -> Result<String, SubmitError>;

    fn sandbox(&self, namespace: &str) -> Sandbox;

    fn namespaces_with_policy(&self) -> Vec<String>;

    /// Returns the policy and the sandbox of a stack's namespace.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack no longer exists.
    fn isolation(&self, id: u64) -> Result<(Policy, Sandbox), SubmitError>;

    /// Returns the id of a stack, if the stack exists.
    fn find(&self, namespace: &str, name: &str) -> Option<u64>;

    /// Returns the stored files of a stack.
    fn directory(&self, id: u64) -> DirectoryStore;

    fn cluster_id(&self) -> &str;

    /// Returns the namespace and the name of a stack, if the stack exists.
    fn name(&self, id: u64) -> Option<(String, String)>;

    /// Returns a value that changes whenever [`Self::parameters`] does.
    fn parameters_digest(&self, id: u64) -> Option<FileId>;

    /// Returns the run of the stack's deletion by name, if that deletion has passed credentials.
    fn deletion_run(&self, id: u64) -> Option<RunRecord>;

    fn run_phase(&self, id: u64) -> RunPhase;

    fn lacks_check_credentials(&self, id: u64) -> bool;

    /// # Errors
    ///
    /// Returns an error if the namespace's credential rules cannot be read.
    fn rules(&self, namespace: &str) -> Result<Arc<RuleSet>, CorruptRules>;

    /// Returns whether a new run of the stack gets tokens. Unreadable rules count, so that the run
    /// does not fall back to other credentials.
    fn has_rules(&self, id: u64) -> bool;

    /// # Errors
    ///
    /// Returns an error if the issuer cannot sign.
    fn signer(&self) -> Result<Signer, IssuerError>;

    /// Returns the log indexes at which the issuer and the rules of `namespace` last changed.
    fn token_versions(&self, namespace: &str) -> [Option<u64>; 2];

    /// Returns the tokens for the stack's current work. `run` is the record of the current revision.
    ///
    /// # Errors
    ///
    /// Like [`Self::later_token_choice`], if the stack has no unfinished run.
    fn token_choice(
        &self,
        id: u64,
        run: &RunRecord,
        is_publication: bool,
    ) -> Result<TokenChoice, RulesError>;

    /// Returns the tokens for work that follows `last_run` without a plan.
    ///
    /// # Errors
    ///
    /// Returns an error if a rule of `last_run` has been removed, or if the rules cannot be read.
    fn later_token_choice(&self, id: u64, last_run: &RunRecord) -> Result<TokenChoice, RulesError>;

    /// Returns whether an action of the stack, which may be a repair, runs or can start.
    fn has_work(&self, id: u64) -> bool;

    /// Returns the idempotency keys of the stack's calls whose engine was lost.
    fn lost_calls(&self, id: u64) -> Vec<String>;

    /// Returns whether this member has applied all that it knows to be committed.
    fn has_caught_up(&self) -> bool;

    fn is_converged(&self, id: u64) -> bool;

    /// Returns the parameters of the current revision. A deleted stack has none.
    ///
    /// # Errors
    ///
    /// Returns an error if storage cannot be read.
    fn parameters(&self, id: u64) -> Result<ParameterValues, SubmitError>;

    /// Returns the current revision of a stack, with its objects and its source files.
    ///
    /// # Errors
    ///
    /// Returns an error if storage cannot be read, or if the stack changes meanwhile.
    fn read(&self, id: u64) -> Result<(StoredStack, Files), SubmitError>;
}

/// A snapshot of a stack's top-level state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CurrentStack {
    /// The stack's id.
    pub id: StackId,
    /// The newest revision.
    pub revision: Revision,
    /// How many of the latest revisions have changed only the stored source.
    pub idle_revisions: u64,
    /// The last revision at which the stack converged. This is the default target of a rollback.
    pub settled_revision: Revision,
    /// The revision that preceded the unfinished change, if that is newer than `settled_revision`.
    pub undo_target: Revision,
    /// The stack's options.
    pub options: StackOptions,
    /// Digest of the head blob, which holds the template without its resources.
    pub head: Option<Digest>,
    /// Digest of the parameter values blob.
    pub parameters: Option<Digest>,
    /// Whether the stack is being deleted.
    pub deleting: bool,
    /// Whether an operator has paused the stack.
    pub paused: bool,
    /// Set if a failure has stopped the stack.
    pub stop: Option<StopReason>,
    /// Whether a large change is committed but only partly applied. In the meantime, the new
    /// declarations can be read, but the resources' status and the change's history are not
    /// available.
    pub has_pending_changes: bool,
}

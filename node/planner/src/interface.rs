//! The interface to the component that plans Terraform configurations.
//!
//! A configuration cannot be compiled without being planned, because its instances depend on data
//! sources and existing objects. A `ConfigurationPlanner` therefore does both. The caller supplies
//! the stored stack and turns the result into log entries, without any knowledge of the Terraform
//! language.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::{Compiled, CompiledResource, Files, Limits, ParameterValues};
use anneal_policy::Policy;
use anneal_proto::v1;
use anneal_provider_core::{ObjectState, Sandbox, Seals};
use bytes::Bytes;

use crate::publication::PublicationRecord;
use crate::{
    DirectoryStore, ModuleRecords, OmittedParts, OutputReader, PlannedHome, RecordedDrift,
    StoredInstance, SubmitError,
};

/// Plans and compiles Terraform configurations.
pub trait ConfigurationPlanner: Send + Sync {
    /// Plans a configuration against the stored stack, without changing any managed object. This
    /// call blocks the current thread.
    ///
    /// # Errors
    ///
    /// Returns an error if the configuration is invalid, or if the reviewed plan is stale.
    fn plan(
        &self,
        request: &ConfigurationRequest<'_>,
    ) -> Result<Attempt<ConfigurationPlan>, SubmitError>;

    /// Returns whether planning `request` again would read the same files as the preview that
    /// returned `inputs` as [`ConfigurationPlan::reusable`]. If so, also does what an apply does
    /// besides planning. `request.stack` has only its id and head. This call blocks.
    fn confirm(&self, request: &ConfigurationRequest<'_>, inputs: &(dyn Any + Send + Sync))
    -> bool;

    /// Returns what this host knows about the interrupted calls of plugins, if it runs any.
    fn interrupted_calls(&self) -> Option<Box<dyn InterruptedCalls>> {
        None
    }

    /// Copies the `credentials` of `run` to the memory of the voters. `stack` is the namespace and
    /// the name of the run's stack. This call blocks.
    ///
    /// # Errors
    ///
    /// Returns an error if no majority of the voters has a copy.
    fn share_credentials(
        &self,
        run: &str,
        stack: (&str, &str),
        credentials: &v1::PassedCredentials,
    ) -> Result<(), SubmitError>;

    /// Returns `sandbox` with the credentials that a plan of `requested_by` would have, for a read
    /// outside a plan. `stack` is the namespace and the name of the stack. This call blocks.
    ///
    /// # Errors
    ///
    /// Returns an error if the files cannot be written, or if the cluster cannot issue a token.
    fn with_credentials(
        &self,
        sandbox: &Sandbox,
        stack: (&str, &str),
        passed: Option<&v1::PassedCredentials>,
        requested_by: &str,
    ) -> Result<Sandbox, SubmitError>;

    /// Reads the files that the resources of `stack` have written, without the content of those
    /// whose digest is `known`. This call blocks.
    ///
    /// # Errors
    ///
    /// Returns an error if the file store cannot be read.
    fn generated_files(
        &self,
        store: &DirectoryStore,
        stack: &StoredStack,
        known: &[Bytes],
    ) -> std::io::Result<v1::GeneratedFilesReply>;

    /// Returns the host that holds the working directory of a stack without a home, or `None` if the
    /// stack needs no such directory. `head` is the stack's stored source, without its resources.
    fn pinned_host(&self, head: &str) -> Option<String>;
}

/// Tells which interrupted calls a plan can have probed at once, and by reads alone.
pub trait InterruptedCalls: Send + Sync {
    /// Returns whether this host still runs the call with the idempotency key `key`.
    fn is_running(&self, key: &str) -> bool;

    /// Returns whether a probe may repeat a create of `type_name` whose record is lost.
    fn probe_may_create(&self, type_name: &str) -> bool;
}

/// The inputs of a plan.
#[derive(Clone)]
pub struct ConfigurationRequest<'a> {
    /// The header of the submission. Its `configuration` field is always set.
    pub header: &'a v1::SubmitHeader,
    pub files: &'a Files,
    pub credentials: Option<&'a v1::PassedCredentials>,
    /// The authenticated caller. Empty if the cluster itself asks.
    pub requested_by: &'a str,
    /// The credential rules by which the plan gets tokens, unless it has `credentials`.
    pub rules: &'a [anneal_issuer::rules::RuleKey],
    /// Whether the run passes other variables than the stack's last apply did.
    pub changes_credentials: bool,
    /// Whether the run would have got tokens, had it not passed `credentials`.
    pub forgoes_tokens: bool,
    /// A Terraform state file whose objects are imported.
    pub terraform_state: Option<&'a [u8]>,
    pub purpose: Purpose<'a>,
    pub cluster_id: &'a str,
    /// The id of this member's host.
    pub host: &'a str,
    /// `None` if the configuration is planned without a cluster.
    pub store: Option<&'a DirectoryStore>,
    /// `None` if the stack does not exist.
    pub stack: Option<&'a StoredStack>,
    /// `None` if the stack does not exist.
    pub publication: Option<Arc<dyn PublicationRecord>>,
    /// If the stack does not exist, the id of the last deleted stack that had its name.
    pub deleted_stack: Option<u64>,
    /// Reads the outputs of other stacks. `None` if the configuration is planned without a cluster.
    pub output_reader: Option<&'a dyn OutputReader>,
    pub limits: &'a Limits,
    pub policy: &'a Policy,
    pub sandbox: &'a Sandbox,
    /// The keys of the call records on this host. See [`StoredInstance::lost_create`].
    pub seals: &'a Seals,
    /// If set, the plan skips [`StoredStack::omitted`], and fills in [`ConfigurationPlan::modules`]
    /// for the next plan.
    pub incremental: Option<Incremental<'a>>,
    /// The record of an earlier plan. If set, this plan reuses that plan's timestamp, random values
    /// and data source results.
    pub repeats: Option<&'a [u8]>,
}

impl<'a> ConfigurationRequest<'a> {
    /// Returns the state file from which the stack starts. A push to an existing stack is no start.
    pub fn initial_state(&self) -> Option<&'a [u8]> {
        let settings = self.header.configuration.as_ref();
        let is_later = self.stack.is_some() && settings.is_some_and(|it| it.pushes_state());
        self.terraform_state.filter(|_| !is_later)
    }
}

/// Whether a member's plans omit unchanged blocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IncrementalPlans {
    #[default]
    On,
    Off,
    /// Plans stacks of any size both incrementally and fully, and fails if the results differ.
    Verify,
}

/// The additional inputs of an incremental plan.
#[derive(Clone, Copy, Default)]
pub struct Incremental<'a> {
    /// The number of resource instances below which module records are not worth storing.
    pub minimum: usize,
    /// Private state that the previous planning attempt returned in [`Retry::progress`], passed
    /// back unchanged. `None` on the first attempt.
    pub progress: Option<&'a (dyn Any + Send + Sync)>,
}

/// The result of an attempt to plan while skipping unchanged modules: either a complete plan, or a
/// request to retry with some of the skipped modules included.
pub enum Attempt<T> {
    Complete(T),
    Incomplete(Retry),
}

impl<T> Attempt<T> {
    /// Unwraps the result of a full plan. Only an incremental plan can be `Incomplete`.
    ///
    /// # Errors
    ///
    /// Returns an error if the attempt is incomplete, which is a bug.
    pub fn complete(self) -> Result<T, SubmitError> {
        match self {
            Self::Complete(result) => Ok(result),
            Self::Incomplete(_) => Err(SubmitError::Internal("the plan is incomplete".to_owned())),
        }
    }
}

/// Returned when an incremental plan has skipped modules that it needs. The caller must plan again
/// with those modules included.
pub struct Retry {
    /// Name prefixes of the modules to include when planning again.
    pub needed: Vec<String>,
    pub progress: Box<dyn Any + Send + Sync>,
}

/// Whether a plan is computed only to be shown, or to be applied.
#[derive(Clone, Copy)]
pub enum Purpose<'a> {
    Preview,
    /// Recompute the plan, and commit the result if it matches the preview that the user reviewed.
    /// `record` is that preview's [`ConfigurationPlan::record`].
    Apply {
        record: &'a [u8],
    },
}

/// The current revision of a stack, and its objects.
#[derive(Clone, Debug, Default)]
pub struct StoredStack {
    pub id: u64,
    pub revision: u64,
    /// How many of the latest revisions have changed only the stored source.
    pub idle_revisions: u64,
    pub is_deleting: bool,
    pub is_converged: bool,
    /// Whether the current revision has never converged. Unlike `is_converged`, this field ignores
    /// drift repairs.
    pub is_applying: bool,
    /// The resources that an incremental plan skips, and that `declared` and `instances` leave out.
    pub omitted: Option<OmittedParts>,
    /// The [`ConfigurationPlan::modules`] of the last apply.
    pub modules: Option<ModuleRecords>,
    /// When drift detection last read all objects, in milliseconds since the Unix epoch. `None` if
    /// that result is missing or older than the stack's drift check interval allows.
    pub observed_ms: Option<u64>,
    /// The stack's head: the part of its stored source that belongs to no resource.
    pub head: String,
    pub parameters: ParameterValues,
    /// The name and encoded body of each output.
    pub outputs: Vec<(String, Bytes)>,
    /// The [`ConfigurationPlan::last_outputs`] of the last apply.
    pub last_outputs: BTreeMap<String, Bytes>,
    /// The names of the resources that have a definition, whether or not they have an object.
    pub declared: BTreeSet<String>,
    /// The exported state of each object whose import has not finished, by resource name.
    pub importing: BTreeMap<String, Bytes>,
    /// Every instance that may have an object, including those of removed resources.
    pub instances: Vec<StoredInstance>,
}

/// A planned and compiled configuration.
#[derive(Debug)]
pub struct ConfigurationPlan {
    /// The plan as its revision keeps it. Absent for a preview that no apply can reuse.
    pub recorded: Option<v1::RecordedPlan>,
    /// The new declaration, or `None` if the plan deletes the whole stack.
    pub compiled: Option<Compiled>,
    /// Declared resources that keep their stored definitions, because the plan defers them or does
    /// not target them.
    pub retained: BTreeSet<String>,
    /// The instances that the plan changes or renames, and those that have drifted or are outdated.
    pub instances: Vec<PlannedInstance>,
    /// The objects to add to the stack before any action, each after its dependencies.
    pub objects: Vec<ObjectRecord>,
    /// The [`StoredInstance::id`]s of the pending deletions that are outside the plan's targets.
    pub postponed: BTreeSet<u64>,
    /// The [`StoredInstance::id`]s of the deposed objects that no longer exist, or that the plan
    /// imports. The apply forgets them, because a delete call could hit the resource's new object.
    pub gone: BTreeSet<u64>,
    /// The drift that a refresh-only plan records. Such a plan permits no action.
    pub refreshed: Vec<RefreshedInstance>,
    pub blocks: BlockGraph,
    /// The constant bodies that outputs fall back to if the apply fails, by name. A body is empty if
    /// the output has never had a value.
    pub last_outputs: BTreeMap<String, Bytes>,
    /// Describes the module instances that plans may skip once this plan has been applied. The
    /// caller sets the revision.
    pub modules: Option<ModuleRecords>,
    /// The host to which the stack's objects move, because its working directory was lost, or
    /// because the plan's deletions need newly uploaded files.
    pub new_host: Option<String>,
    /// The working directory of an apply, if it is stored.
    pub home: Option<PlannedHome>,
    /// Whether the upload changes or drops a file that a running action may be reading.
    pub replaces_files: bool,
    /// The plan's summary. Only the action counts, `plan_id`, `has_changes`, `deferred`,
    /// `refreshed` and the warnings are filled in.
    pub summary: v1::PreviewSummary,
    /// The planned actions as shown in a preview.
    pub resources: Vec<v1::PreviewResource>,
    /// The plan as rendered for a preview, in text or JSON format.
    pub document: Vec<u8>,
    /// The renderings that [`v1::Configuration::extra_documents`] asks for.
    pub extra_documents: Vec<(v1::plan_document::Kind, Vec<u8>)>,
    /// The planned actions and data source results, encoded. Passed back in [`Purpose::Apply`], so
    /// that the apply can be checked against the preview. Empty if the preview cannot be applied.
    pub record: Vec<u8>,
    /// Set if the plan only edits the state. Without `compiled`, the stack then keeps its source.
    pub edit: Option<PlannedEdit>,
    /// Set by a preview whose apply would read nothing but the stack, the request and files. The
    /// value is for [`ConfigurationPlanner::confirm`].
    pub reusable: Option<Box<dyn Any + Send + Sync>>,
    /// Set if the plan read every object and found no drift. No read is older than this time, in
    /// milliseconds since the Unix epoch.
    pub verified_ms: Option<u64>,
    /// Set if the configuration was uploaded, and reads another stack.
    pub source: Option<StorableSource>,
    /// Why a plan of the same files and variables may have actions even after a complete apply of
    /// this plan, and without an outside change.
    pub needs_later_plan: Option<&'static str>,
}

/// The data that a stack's stored source needs besides the upload.
#[derive(Clone, Debug)]
pub struct StorableSource {
    /// The given values of the root module's variables, without those that are ephemeral or that
    /// come from the namespace's secrets.
    pub variables: Vec<v1::VariableSource>,
    /// The names of the variables that are declared as ephemeral.
    pub ephemeral: Vec<String>,
    /// Whether the upload has files that last only for its run, and that no apply has generated.
    pub needs_ignored_files: bool,
}

impl StorableSource {
    /// The name of the variable file with the values that are not sensitive.
    pub const PUBLIC: &str = "stored.tfvars.json";
    /// The name of the variable file with the sensitive values. **This name is persisted.**
    pub const SENSITIVE: &str = "stored-sensitive.tfvars.json";
}

/// The effects of a state edit, besides the imports and removals in the plan's `instances`.
#[derive(Clone, Debug, Default)]
pub struct PlannedEdit {
    /// The new name of each moved resource, by its stored name.
    pub moves: BTreeMap<String, String>,
    /// The resource and the instance to taint (`true`) or to untaint.
    pub taint: Option<(String, u64, bool)>,
    /// A body without references for each output that the edit sets, or that reads a resource which
    /// leaves the stack. `None` removes the output.
    pub outputs: BTreeMap<String, Option<Vec<u8>>>,
    /// The stack's new parameters, if the edit changes the backend or records objects.
    pub parameters: Option<ParameterValues>,
}

/// The dependency graph of the configuration's blocks, used to order the plan's actions. All
/// resources of a block are ordered as a unit. May be empty if the plan deletes nothing.
#[derive(Clone, Debug, Default)]
pub struct BlockGraph {
    /// For each block, the `create_before_destroy` blocks on which it depends in the new
    /// configuration, directly or indirectly.
    pub successors_used: BTreeMap<usize, BTreeSet<usize>>,
    /// The same for each data source that the apply reads, by resource name.
    pub successors_read: BTreeMap<String, BTreeSet<usize>>,
    /// For each data source that the apply reads, the blocks on which it depends directly, and which
    /// lose an instance.
    pub removals_read: BTreeMap<String, BTreeSet<usize>>,
    /// Maps a resource name to the index of its block in `dependencies`. Covers every stored or
    /// planned resource that manages an object.
    pub by_name: BTreeMap<String, usize>,
    /// For each block, the indices of the blocks on which it depended before this plan.
    pub dependencies: Vec<BTreeSet<usize>>,
    /// The blocks with a dependency that their instances do not record. Their deletions are never
    /// postponed.
    pub unlinked: BTreeSet<usize>,
    /// The source address of the provider of each block that creates or deletes an object.
    pub providers: BTreeMap<usize, String>,
    /// For an incremental plan, the [`unkeyed`](super::unkeyed) names of the blocks that have an
    /// action, or lie on a chain of dependencies between two actions. No other block affects the order.
    pub relevant: BTreeSet<String>,
}

/// The planned action on a resource's object.
#[derive(Clone, Debug)]
pub struct PlannedInstance {
    /// The resource's name after the change.
    pub name: String,
    pub type_name: String,
    /// The [`StoredInstance::id`] or the [`ObjectRecord::id`] of the existing object.
    pub instance: Option<u64>,
    pub action: InstanceAction,
    /// Whether the refresh found that the object differs from its stored state, or is gone.
    pub drift: Option<RecordedDrift>,
    /// Whether the stored object is out of date although the object has not drifted, for example
    /// because its provider has upgraded the state.
    pub is_outdated: bool,
    /// The state from which the plan took the values of an unchanged object, if the stored state may
    /// differ. The physical id is empty.
    pub read: Option<ObjectState>,
    /// The id and the exported state of an object to import before the action. An engine imports the
    /// object, unless the plan [records](Self::is_recorded) it.
    pub import: Option<(String, Bytes)>,
    /// Whether an `import` block keeps the stored object, which a lost create has left tainted.
    pub clears_taint: bool,
}

impl PlannedInstance {
    /// Returns whether the object enters the stack through [`ConfigurationPlan::objects`].
    pub fn is_recorded(&self) -> bool {
        self.instance.is_some_and(ObjectRecord::is_provisional)
    }

    /// Returns whether the plan adds an existing object to the stack.
    pub fn is_imported(&self) -> bool {
        let is_ended = matches!(self.action, InstanceAction::Delete | InstanceAction::Forget);
        self.import.is_some() || self.clears_taint || (self.is_recorded() && !is_ended)
    }
}

/// An existing object that a plan adds to the stack without a provider call.
#[derive(Clone, Debug)]
pub struct ObjectRecord {
    /// The [provisional id](Self::provisional_id) by which the rest of the plan refers to the object.
    pub id: u64,
    /// The object's resource, with a definition that has no arguments and counts as applied. Its
    /// `depends_on` names the resources whose recorded objects this object uses.
    pub resource: CompiledResource,
    /// The physical id is the plugin's own, and may be empty.
    pub state: ObjectState,
    /// The secrets that the object's public attributes may quote.
    pub secrets: Vec<String>,
    pub is_deposed: bool,
    pub is_tainted: bool,
}

impl ObjectRecord {
    /// The highest `position` of a provisional id.
    pub const MAX_POSITION: u32 = u32::MAX >> 1;
    /// No cluster assigns enough instance ids to reach this bit.
    const PROVISIONAL: u64 = 1 << 63;

    /// Returns an id that no stored instance has, and whose low half is `key`. Each object of a plan
    /// needs its own `position`.
    pub fn provisional_id(position: u32, key: u32) -> u64 {
        Self::PROVISIONAL | u64::from(position) << 32 | u64::from(key)
    }

    pub fn is_provisional(id: u64) -> bool {
        id & Self::PROVISIONAL != 0
    }
}

/// The state that a refresh-only plan read from an object that has drifted.
#[derive(Clone, Debug)]
pub struct RefreshedInstance {
    pub name: String,
    /// The [`StoredInstance::id`].
    pub instance: u64,
    /// The [`StoredInstance::last_change`] before the read.
    pub last_change: u64,
    /// `None` if the object no longer exists.
    pub object: Option<ObjectState>,
    /// The secrets that the object's public attributes may quote.
    pub secrets: Vec<String>,
}

/// An action in a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InstanceAction {
    Unchanged,
    /// Creates an object, or recreates an object that has vanished.
    Create,
    Update,
    /// Replaces the object. A forced replacement happens even if the provider does not require one.
    Replace {
        is_forced: bool,
    },
    Delete,
    /// Stops managing the object without deleting the object.
    Forget,
}

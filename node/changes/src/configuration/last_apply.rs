//! Records what a configuration was applied from, and decides from that record whether a plan with
//! given inputs is needless.
//!
//! Three parties contribute to that proof. The client's digest covers the files and variables. The
//! plan says whether applying it leaves anything to do. The state machine outdates the record when
//! the stack changes. The outputs of other stacks are left to the caller.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use anneal_policy::Policy;
use anneal_proto::link::LinkTag;
use anneal_proto::stored::v1::{AppliedVariable, AppliedVariables, ApplyRecord};
use anneal_proto::v1;
use anneal_resource::credentials;
use anneal_statemachine::{
    StateMachine,
    id::StackId,
    row::StackRow,
    view::{StackView, Status},
};
use anneal_store::replica::Replica;
use bytes::Bytes;
use prost::Message as _;

use super::{ConfigurationChange, ConfigurationPlan, run};

/// Another release may plan the same inputs differently.
const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// Maximum size of a record in bytes, which fits thousands of variable names. Every change to the
/// stack's row writes the record again.
const MAX_RECORD_BYTES: usize = 128 << 10;

const DEFAULT_WORKSPACE: &str = "default";

/// What a plan contributes to the record of its apply.
#[derive(Clone, Debug, Default)]
pub(crate) struct PlanBasis {
    /// The [`settings_hash`] from before the plan read anything.
    settings: Bytes,
    /// Why a plan with equal inputs may have actions after this plan's apply.
    obstacle: Option<&'static str>,
}

impl PlanBasis {
    pub(super) fn new(settings: Bytes, plan: &ConfigurationPlan) -> Self {
        let is_complete = plan.retained.is_empty()
            && plan.postponed.is_empty()
            && plan.summary.deferred.is_empty();
        let obstacle = if is_complete {
            plan.needs_later_plan
        } else {
            Some("the last apply left work to a later plan")
        };
        Self { settings, obstacle }
    }
}

/// Identifies the current secrets, credential rules and policy of a namespace, by their versions.
pub(super) fn settings_hash(state: &StateMachine, namespace: &str) -> Bytes {
    let credentials = credentials::last_change(state, namespace).map(|record| record.version);
    let policy = Policy::stored(state, namespace).map(|(_, version)| version);
    let versions = [credentials, policy].map(|version| version.unwrap_or(0).to_be_bytes());
    hash("anneal namespace settings 1", versions.as_flattened())
}

fn inputs_hash(digest: &[u8]) -> Bytes {
    hash("anneal applied inputs 1", digest)
}

fn hash(context: &str, bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&blake3::derive_key(context, bytes))
}

fn stored_record(row: &StackRow) -> Option<ApplyRecord> {
    ApplyRecord::decode(row.last_apply.as_ref()?.record.clone()).ok()
}

/// Returns the inputs that mark the request for a plan from the stack's stored source.
pub(super) fn stored_source_inputs() -> v1::RootInputs {
    v1::RootInputs {
        unlisted: "the plan uses the stack's stored source".to_owned(),
        ..v1::RootInputs::default()
    }
}

/// Adds the record of the apply that `header` requests to `change`.
pub(super) fn record(
    replica: &Replica,
    header: &v1::SubmitHeader,
    change: &mut ConfigurationChange,
) {
    if change.deletes_stack {
        return;
    }
    let earlier = replica.read(|state| stored_record(state.stack(change.base?.0)?.row));
    let is_new_stack = change.base.is_none();
    if let Some(settings) = &header.configuration
        && let Some(mut record) = next_record(settings, &change.basis, is_new_stack, earlier)
    {
        // The settings have a commit only if the configuration runs programs.
        if record.commit.is_empty()
            && let Some(note) = &header.note
        {
            record.commit.clone_from(&note.commit);
        }
        change.difference.apply_record = record.encode_to_vec().into();
    }
}

/// Returns `None` if the request applies no checkout. The state machine then keeps the
/// `earlier` record, and marks it as outdated.
fn next_record(
    settings: &v1::Configuration,
    basis: &PlanBasis,
    is_new_stack: bool,
    earlier: Option<ApplyRecord>,
) -> Option<ApplyRecord> {
    let only_edits = settings.destroy || settings.refresh_only || !settings.state_edits.is_empty();
    // A stored source lacks the commit and the directory of later applies that changed nothing.
    let is_stored = settings.inputs == Some(stored_source_inputs());
    if (only_edits || is_stored) && !is_new_stack {
        return None;
    }
    let earlier = earlier.unwrap_or_default();
    let inputs = settings.inputs.as_ref();
    let variables = match (inputs.map(applied_variables), earlier.variables) {
        (Some(new), Some(old)) if settings.is_partial() => Some(merged(old, new)),
        (new, old) => new.or(old),
    };
    let mut record = ApplyRecord {
        release: RELEASE.to_owned(),
        settings_hash: basis.settings.clone(),
        commit: settings.commit.clone(),
        directory: settings.location.clone(),
        workspace: settings.workspace.clone(),
        variables,
        ..ApplyRecord::default()
    };
    if record.directory.is_empty() {
        record.directory = earlier.directory;
    }
    match provable_digest(settings, inputs, basis) {
        Ok(digest) => record.inputs_hash = inputs_hash(digest),
        Err(obstacle) => obstacle.clone_into(&mut record.obstacle),
    }
    if record.encoded_len() > MAX_RECORD_BYTES {
        return Some(ApplyRecord {
            obstacle: "the last apply had too many variables to record".to_owned(),
            ..ApplyRecord::default()
        });
    }
    Some(record)
}

/// Returns the digest of the inputs if a plan with the same digest finds nothing to do once this
/// apply has converged, and otherwise the reason why not.
fn provable_digest<'a>(
    settings: &v1::Configuration,
    inputs: Option<&'a v1::RootInputs>,
    basis: &PlanBasis,
) -> Result<&'a [u8], &'static str> {
    // The client's digest ignores these options.
    if settings.destroy || settings.is_partial() {
        return Err("the last apply covered only a part of the configuration");
    }
    if settings.generated_config.is_some() {
        return Err("the last apply used generated blocks");
    }
    if let Some(obstacle) = basis.obstacle {
        return Err(obstacle);
    }
    match inputs {
        None => Err("the last apply did not send its inputs"),
        Some(inputs) if inputs.digest.is_empty() => {
            Err("the inputs of the last apply could not be listed")
        }
        Some(inputs) => Ok(&inputs.digest),
    }
}

fn applied_variables(inputs: &v1::RootInputs) -> AppliedVariables {
    let set = inputs.variables.iter().map(|variable| AppliedVariable {
        name: variable.name.clone(),
        source: variable.source,
    });
    AppliedVariables {
        files: inputs.variable_files.clone(),
        set: set.collect(),
    }
}

/// Combines the variables of a partial apply with the `old` ones, which the other resources still use.
fn merged(mut old: AppliedVariables, new: AppliedVariables) -> AppliedVariables {
    // The order of the files decides their precedence, so a known file keeps its place.
    for file in new.files {
        if !old.files.contains(&file) {
            old.files.push(file);
        }
    }
    let all = old.set.into_iter().chain(new.set);
    let by_name: BTreeMap<_, _> = all.map(|it| (it.name.clone(), it)).collect();
    AppliedVariables {
        files: old.files,
        set: by_name.into_values().collect(),
    }
}

/// What clients may know about the last apply of a configuration. Empty for a template.
#[derive(Debug, Default, PartialEq)]
pub struct AppliedRoot {
    pub directory: String,
    pub workspace: String,
    pub commit: String,
    /// Never has a digest.
    pub inputs: Option<v1::RootInputs>,
}

impl AppliedRoot {
    /// Describes a stack without reading storage.
    pub fn of(row: &StackRow) -> Self {
        let record = stored_record(row).unwrap_or_default();
        let mut root = if record.directory.is_empty() {
            Self::from_tags(&row.options.tags)
        } else {
            Self::at(record.directory, &record.workspace)
        };
        root.commit = record.commit;
        root.inputs = record.variables.map(|variables| {
            let set = variables.set.into_iter().map(|it| v1::SetVariable {
                name: it.name,
                source: it.source,
            });
            v1::RootInputs {
                variable_files: variables.files,
                variables: set.collect(),
                ..v1::RootInputs::default()
            }
        });
        root
    }

    /// Describes the root module of a request.
    pub fn of_request(settings: &v1::Configuration) -> Self {
        Self::at(settings.location.clone(), &settings.workspace)
    }

    /// Reads the tag `DIRECTORY[@WORKSPACE]`, which has only the end of a long path, and does not
    /// follow a move.
    pub fn from_tags(tags: &[impl AsRef<str>]) -> Self {
        let Some(source) = LinkTag::Source.find(tags) else {
            return Self::default();
        };
        let split = source.rsplit_once('@');
        let split = split.filter(|(_, workspace)| !workspace.contains('/'));
        let (directory, workspace) = split.unwrap_or((source, DEFAULT_WORKSPACE));
        Self::at(directory.to_owned(), workspace)
    }

    fn at(directory: String, workspace: &str) -> Self {
        let workspace = match workspace {
            "" => DEFAULT_WORKSPACE,
            named => named,
        };
        Self {
            directory,
            workspace: workspace.to_owned(),
            ..Self::default()
        }
    }
}

/// Checks that a plan of the stack `id` from inputs with this `digest` would find nothing to do,
/// unless an object, a data source or the output of another stack has changed.
///
/// # Errors
///
/// Returns the reason why the stack needs a plan.
pub fn check_unchanged(state: &StateMachine, id: StackId, digest: &[u8]) -> Result<(), String> {
    let stack = state.stack(id).ok_or("the stack does not exist")?;
    if digest.is_empty() {
        return Err("the inputs cannot be listed".to_owned());
    }
    check_at_rest(state, &stack)?;
    let record = stored_record(stack.row).ok_or("no apply has recorded its inputs yet")?;
    if stack.row.last_apply.iter().any(|last| last.is_outdated) {
        return Err("the stack has changed or failed since its last apply".to_owned());
    }
    check_record(&record, digest, &settings_hash(state, &stack.row.namespace))
}

fn check_record(record: &ApplyRecord, digest: &[u8], settings: &[u8]) -> Result<(), String> {
    let reason = if record.inputs_hash.is_empty() {
        &record.obstacle
    } else if record.inputs_hash != inputs_hash(digest) {
        "the inputs have changed"
    } else if record.release != RELEASE {
        "another release of Anneal made the last apply"
    } else if record.settings_hash != settings {
        "the namespace's secrets, credential rules or policy have changed"
    } else {
        return Ok(());
    };
    Err(reason.to_owned())
}

/// Fails if the stack has work that a plan would show or continue. Reported drift is no such work.
fn check_at_rest(state: &StateMachine, stack: &StackView<'_>) -> Result<(), &'static str> {
    // A mark can arrive between a plan and its commit, so the record alone does not exclude one.
    let has_mark = || {
        let drifted = state.drifted_resources(stack.id);
        let mut drift = drifted.filter_map(|id| state.resource(id)?.current?.row.drift);
        drift.any(|drift| drift.is_mark())
    };
    Err(if stack.row.deleting {
        "the stack is being deleted"
    } else if stack.row.paused {
        "the stack is paused"
    } else if stack.held > 0 {
        "the stack has held work"
    } else if stack.status == Status::Failed {
        "the stack has failed"
    } else if stack.status != Status::Converged || stack.running > 0 {
        "the stack has unfinished work"
    } else if has_mark() {
        "an object is marked for replacement"
    } else if run::is_unpublished(state, stack.id) {
        "the stack's state is not published yet"
    } else if stack.row.home.iter().any(|home| home.origin.is_some()) {
        "the stack's working directory has moved to another host"
    } else {
        return Ok(());
    })
}

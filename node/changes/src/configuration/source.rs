//! Stores the source of a configuration that reads other stacks, so that the stack can be planned
//! without a checkout. These functions block.
//!
//! The source is a [`bundle`] with the uploaded files, the settings that describe them, and the
//! variables. [`StackOptions::source`] names the bundle, and changes without a revision.
//! **This format is persisted.**

use std::{collections::BTreeSet, io, sync::Arc};

use anneal_definition::source_stack::BACKEND;
use anneal_policy::Policy;
use anneal_proto::link::{self, LinkTag};
use anneal_proto::v1::{self, text_part::Kind};
use anneal_statemachine::command::StackOptions;
use anneal_store::files::{Bundle, FileId, FileStore};
use anneal_store::replica::Replica;
use bytes::Bytes;

use super::{ConfigurationChange, ConfigurationPlan, StorableSource, run};
use crate::submission::{
    CurrentStack, ReceivedSubmission, StackReader as _, SubmitError, Unavailable,
    bundle::{self, Parts},
    stored_parameters,
};

/// What applying a plan does to the stack's stored source.
#[derive(Default)]
pub(crate) enum SourceChange {
    #[default]
    Keep,
    Clear,
    Store(StorableSource),
    /// The plan leaves out a part of this source. Nobody has approved that part, or has had the
    /// roles to read its stacks, so only an equal stored source remains.
    KeepIfEqual(StorableSource),
}

impl SourceChange {
    pub(super) fn of(header: &v1::SubmitHeader, plan: &ConfigurationPlan) -> Self {
        let Some(settings) = &header.configuration else {
            return Self::Keep;
        };
        let is_ordinary =
            !(settings.destroy || settings.refresh_only) && settings.state_edits.is_empty();
        if !is_ordinary {
            return Self::Keep;
        }
        match plan.source.clone() {
            None => Self::Clear,
            Some(source) if settings.is_partial() || !plan.retained.is_empty() => {
                Self::KeepIfEqual(source)
            }
            Some(source) => Self::Store(source),
        }
    }

    /// Returns a warning if a plan with `-target` or `-exclude` removes the source of `current`.
    pub(super) fn warning(
        &self,
        replica: &Replica,
        received: &ReceivedSubmission,
        current: &CurrentStack,
    ) -> Option<v1::Problem> {
        let settings = received.header.configuration.as_ref()?;
        let stored = current.options.source.map(FileId::from);
        let stored = stored.filter(|id| settings.is_partial() && *id != incomplete())?;
        let Self::KeepIfEqual(source) = self else {
            return None;
        };
        let submission = to_submission(received, source.variables.clone());
        (!has_content(replica.files(), stored, &submission)).then(|| v1::Problem {
            severity: "warning".to_owned(),
            message:
                "this plan covers only a part of the changed files or variables, so applying it \
                      removes the stack's stored source. Until the next full apply, --stored and \
                      --downstream cannot plan the stack"
                    .to_owned(),
            ..Default::default()
        })
    }
}

/// Returns the id of the empty bundle, which stands for a source that needs files that Git ignores.
fn incomplete() -> FileId {
    FileId::of(&[])
}

/// Stores the source of `received` on a quorum of the voters, and names the source in `change`.
pub(super) fn record(
    replica: &Replica,
    received: &ReceivedSubmission,
    change: &mut ConfigurationChange,
) -> Result<(), SubmitError> {
    let header = &received.header;
    let current = || Some(replica.stack(&header.namespace, &header.name)?.options);
    let Some(options) = change.difference.options.clone().or_else(current) else {
        return Ok(());
    };
    let source = match std::mem::take(&mut change.source) {
        SourceChange::Keep => options.source,
        SourceChange::Clear => None,
        SourceChange::KeepIfEqual(source) => {
            let submission = to_submission(received, source.variables);
            (options.source).filter(|id| has_content(replica.files(), (*id).into(), &submission))
        }
        SourceChange::Store(source) => {
            let difference = &change.difference;
            let is_idle = run::is_empty(difference) && difference.parameters.is_none();
            let stored = options.source.map(FileId::from);
            Some(store(replica, received, source, stored, is_idle)?.into())
        }
    };
    if source != options.source {
        change.difference.options = Some(StackOptions { source, ..options });
    }
    Ok(())
}

/// Returns the id of the source. An apply that changes nothing else keeps a `stored` source with
/// the same content, so that the saved plans of that source stay valid.
fn store(
    replica: &Replica,
    received: &ReceivedSubmission,
    source: StorableSource,
    stored: Option<FileId>,
    is_idle: bool,
) -> Result<FileId, SubmitError> {
    let files = replica.files();
    let submission = to_submission(received, source.variables);
    if let Some(stored) = stored.filter(|id| is_idle && has_content(files, *id, &submission)) {
        return Ok(stored);
    }
    if source.needs_ignored_files {
        return files.commit(&Bundle::default()).map_err(write_error);
    }
    check_quota(replica, &received.header, &submission, stored)?;
    let content = v1::StoredReviewContent {
        submission: Some(submission),
        plan: Some(v1::ReviewedPlan {
            ephemeral_variables: source.ephemeral,
            ..Default::default()
        }),
        ..Default::default()
    };
    Ok(bundle::write(files, content).map_err(write_error)?.id)
}

/// Returns the part of `received` that outlasts its run.
fn to_submission(
    received: &ReceivedSubmission,
    variables: Vec<v1::VariableSource>,
) -> v1::SubmitWhole {
    let given = received.header.configuration.clone().unwrap_or_default();
    let temporary = given.file_metadata.iter().filter(|file| file.is_temporary);
    let temporary = BTreeSet::from_iter(temporary.map(|file| file.name.clone()));
    let mut settings = with_source(v1::Configuration::default(), given);
    settings.variables = variables;
    settings.file_metadata.retain(|file| !file.is_temporary);
    (settings.executables).retain(|name| !temporary.contains(name));
    if let Some(inventory) = &mut settings.inventory {
        inventory.temporary_paths.clear();
    }
    let lasting = (received.files.iter()).filter(|(name, _)| !temporary.contains(*name));
    let texts = lasting.map(|(name, content)| v1::TextPart {
        kind: Kind::File.into(),
        name: name.clone(),
        data: Bytes::from_owner(Arc::clone(content)),
        ..Default::default()
    });
    v1::SubmitWhole {
        header: Some(v1::SubmitHeader {
            configuration: Some(settings),
            ..Default::default()
        }),
        texts: texts.collect(),
    }
}

/// Combines the options of a `run` with the settings that describe a `source`.
fn with_source(run: v1::Configuration, source: v1::Configuration) -> v1::Configuration {
    v1::Configuration {
        root: source.root,
        workspace: source.workspace,
        cwd: source.cwd,
        modules: source.modules,
        generated_config: source.generated_config,
        executables: source.executables,
        inventory: source.inventory,
        file_metadata: source.file_metadata,
        location: source.location,
        commit: source.commit,
        branch: source.branch,
        requires_encryption: source.requires_encryption || run.requires_encryption,
        variables: [source.variables, run.variables].concat(),
        ..run
    }
}

/// Returns whether the bundle `id` is readable, and differs from `submission` at most as two
/// checkouts of the same files do.
fn has_content(files: &FileStore, id: FileId, submission: &v1::SubmitWhole) -> bool {
    let outline = |submission: &v1::SubmitWhole| {
        let settings = submission.header.as_ref()?.configuration.clone()?;
        let names = Vec::from_iter(submission.texts.iter().map(|text| text.name.clone()));
        let parents = settings.inventory.as_ref().map(|it| it.parents.clone());
        let settings = v1::Configuration {
            inventory: None,
            file_metadata: Vec::new(),
            location: String::new(),
            commit: String::new(),
            branch: String::new(),
            ..settings
        };
        Some((settings, parents, names))
    };
    let ids = Vec::from_iter(submission.texts.iter().map(|text| FileId::of(&text.data)));
    bundle::document_ids(files, id).is_ok_and(|stored| stored == ids)
        && bundle::read(files, id, Parts::Plan)
            .is_ok_and(|stored| stored.submission.as_ref().and_then(outline) == outline(submission))
        && files.fetch(&ids).is_ok()
}

/// Checks that the files by which `submission` exceeds the `stored` source fit the namespace's quota.
fn check_quota(
    replica: &Replica,
    header: &v1::SubmitHeader,
    submission: &v1::SubmitWhole,
    stored: Option<FileId>,
) -> Result<(), SubmitError> {
    let policy = replica.read(|state| Policy::of(state, &header.namespace));
    if policy.max_storage_bytes.is_none() {
        return Ok(());
    }
    let files = replica.files();
    let replaced = stored.and_then(|id| files.bundle(id).ok());
    let bytes = submission.texts.iter().map(|text| text.data.len() as u64);
    let growth = (bytes.sum::<u64>()).saturating_sub(replaced.map_or(0, |it| it.bytes()));
    if growth > 0 {
        policy.check_storage(files.usage(&header.namespace).map_err(write_error)? + growth)?;
    }
    Ok(())
}

#[expect(clippy::needless_pass_by_value, reason = "passed to `map_err`")]
fn write_error(error: io::Error) -> SubmitError {
    let message = format!("cannot store the source of the stack: {error}");
    if error.kind() != io::ErrorKind::HostUnreachable {
        return SubmitError::Internal(message);
    }
    SubmitError::Unavailable(Unavailable {
        reason: "no_quorum",
        message,
        ..Unavailable::default()
    })
}

/// Returns the stored source of the configuration `name`. Reads no file. A plan that `is_applicable`
/// may be applied, unlike the preview of another stack's effect.
///
/// # Errors
///
/// Returns the reason why the stack cannot be planned without a checkout.
pub fn find(
    name: &str,
    options: &StackOptions,
    is_applicable: bool,
) -> Result<FileId, SubmitError> {
    let reason = match options.source.map(FileId::from) {
        None => {
            "it has no stored source. A cluster stores the source only of a configuration that \
             reads another stack, at an apply without -target or -exclude: run `anneal apply` in \
             its directory"
        }
        Some(id) if id == incomplete() => {
            "its last apply also sent files that Git ignores, which programs may need and which \
             are never stored. Run `anneal plan` in its directory, which lists those paths. To \
             store the source, list each in .terraformignore, as `PATH` to leave it out or as \
             `!PATH` to store it, and apply again"
        }
        Some(_) if is_applicable && shares_objects_with_terraform(options) => {
            "it was imported, so each plan needs the client's check that Terraform has not changed \
             the backend since. Plan in its directory, or run `anneal apply --publish-state` there once"
        }
        Some(id) => return Ok(id),
    };
    Err(unusable(name, reason))
}

/// Returns whether Terraform's state lists the stack's objects, and only a client can see whether
/// Terraform has gone on managing them.
fn shares_objects_with_terraform(options: &StackOptions) -> bool {
    !options.publishes_state && link::imported_backend_state(&options.tags).is_some()
}

fn unusable(name: &str, reason: &str) -> SubmitError {
    SubmitError::Unsupported(format!(
        "cannot plan stack {name} without a checkout: {reason}"
    ))
}

/// Returns the names of the ephemeral variables that the stored source of a stack declares.
///
/// # Errors
///
/// Returns an error if the stack has no usable source.
pub fn ephemeral_variables(
    replica: &Replica,
    namespace: &str,
    name: &str,
) -> Result<Vec<String>, SubmitError> {
    let current = (replica.stack(namespace, name)).ok_or_else(SubmitError::stack_changed)?;
    let id = find(name, &current.options, true)?;
    let content = bundle::read(replica.files(), id, Parts::Plan).map_err(SubmitError::storage)?;
    Ok(content.plan.unwrap_or_default().ephemeral_variables)
}

/// Adds the stored files and settings of the `current` stack to `received`, which has only the
/// options of its run. Returns whether the source has values of sensitive variables.
///
/// # Errors
///
/// Returns an error if the stack has no usable source.
pub fn restore(
    replica: &Replica,
    current: &CurrentStack,
    received: &mut ReceivedSubmission,
) -> Result<bool, SubmitError> {
    let (header, files) = (&mut received.header, replica.files());
    let id = find(
        &header.name,
        &current.options,
        header.planned_sources.is_empty(),
    )?;
    let unreadable = |error: io::Error| {
        let reason = format!(
            "its stored source is unreadable ({error}). Start the missing members, or run `anneal \
             apply` in its directory"
        );
        unusable(&header.name, &reason)
    };
    let bytes = files.bundle(id).map_err(unreadable)?.bytes();
    (received.memory).allocate(usize::try_from(bytes).unwrap_or(usize::MAX))?;
    let content = bundle::read(files, id, Parts::All).map_err(unreadable)?;
    let stored = content.submission.unwrap_or_default();
    let source = stored.header.and_then(|it| it.configuration);
    let source = source.ok_or_else(|| unreadable(io::ErrorKind::InvalidData.into()))?;
    let has_secrets = (source.variables.iter()).any(|it| it.name == StorableSource::SENSITIVE);
    let parameters = stored_parameters(replica, current)?;
    let backend = parameters.get(BACKEND).and_then(|it| it.value.as_str());
    let mut tags = current.options.tags.iter();
    let identity = tags.find(|tag| LinkTag::of(tag) == Some(LinkTag::Identity));
    header.configuration = Some(v1::Configuration {
        backend: backend.unwrap_or_default().to_owned(),
        identity: identity.map(ToString::to_string).unwrap_or_default(),
        moves_identity: false,
        planned_name: String::new(),
        inputs: Some(super::last_apply::stored_source_inputs()),
        ..with_source(header.configuration.take().unwrap_or_default(), source)
    });
    let texts = stored.texts.into_iter();
    received.files = texts.map(|it| (it.name, Arc::from(&*it.data))).collect();
    Ok(has_secrets)
}

//! Builds the request to plan or apply a directory of `.tf` files, and finds the stack that belongs
//! to the directory.

mod former_remote;
mod publication;
mod start;

use std::path::Path;
use std::time::SystemTime;

use anneal_client::conflict::Conflict;
use anneal_client::{ConfigurationPlan, ConfigurationRequest, StackName, Text, v1};
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::caller_inputs;
use anneal_tf_workdir::identity::{
    Choice, INCOMPLETE_BACKEND, Related, StackIdentity, conflicting_workspace, is_link_tag,
    state_directory,
};
use anneal_tf_workdir::origin::{
    BackendPrecondition, LOCAL_STATE_HINT, Origin, StartMode, is_import_tag,
};
use anneal_tf_workdir::publishing;
use anneal_tf_workdir::run::{RequestOptions, StorableVariables};

use self::start::Start;
use super::applied_commit;
use super::guard::refuse_duplicates;
use super::returned::ReturnedFiles;
use super::settings::{check_flags, run_settings, set_run_options};
use crate::context::Context;
use crate::options::{ChangeOptions, TerraformOptions};
use crate::plan::UnusedState;
use crate::plan::file::SavedPlan;
use crate::roots_file;
use crate::select::configuration::{self, find_stack};
use crate::select::{mistakes, paths};
use crate::session::Session;
use crate::submission::read_document;

const UNUSED_STATE: &str = "The plan therefore proposes to create objects that Terraform may \
    already manage, and shows no deletions. To plan against the Terraform state, pass \
    --import-state, or --import-state FILE.";

/// A request to plan or apply a directory of `.tf` files, with the data needed to find the
/// directory's stack.
pub struct Change {
    pub request: ConfigurationRequest,
    storable_variables: Option<StorableVariables>,
    identity: StackIdentity,
    choice: Choice,
    /// The argument of a deletion, if that argument could also be the name of a stack.
    ambiguous_name: Option<String>,
    /// The arguments of `--tag`, if any.
    tags: Option<Vec<String>>,
    /// An existing Terraform state or local Anneal state in the directory. A new stack would
    /// duplicate the objects recorded in that state.
    other_state: Option<UnusedState>,
    /// Whether a state is imported, or the user passed `--start-empty`.
    is_start_decided: bool,
    /// Whether the request's publishing is the default of a new stack, and not the user's choice.
    publishes_by_default: bool,
    start: Start,
    requires_applied_commit: bool,
    pub origin: Origin,
    pub(crate) precondition: BackendPrecondition,
    /// Set if the change must not create its stack, for example in the existing local state.
    creation_refusal: Option<Failure>,
    pub stack_exists: bool,
    pub usage: anneal_tf_workdir::usage::Usage,
    pub(crate) files: ReturnedFiles,
    /// The setting that rules out a plan file, which Anneal cannot encrypt.
    pub(crate) encryption: Option<&'static str>,
    /// If the stack does not exist, another stack that was applied from this directory.
    related: Option<Related>,
    /// If the stack does not exist, its names in case another stack takes the selected one.
    pub(crate) other_names: Vec<String>,
    /// The name for a new stack if it is free, because another new stack will take an earlier one.
    pub(crate) preferred_name: Option<String>,
    /// The conflicts that [`Self::select_stack`] has found.
    pub(crate) conflicts: Vec<Conflict>,
}

/// Adjusts [`Change::load_with`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LoadOptions<'a> {
    /// Replaces the selected workspace.
    pub(crate) workspace: Option<&'a str>,
    /// Whether the plan is saved, so that any member may come to apply it.
    pub(crate) is_saved: bool,
}

impl<'a> LoadOptions<'a> {
    pub(crate) fn of_workspace(workspace: &'a str) -> Self {
        Self {
            workspace: Some(workspace),
            is_saved: false,
        }
    }
}

impl Change {
    /// Loads the Terraform configuration. If no cluster endpoints are set, also selects the local
    /// state in the configuration's directory.
    pub fn load(
        ctx: &Context<'_>,
        directory: &Path,
        args: &ChangeOptions,
        flags: &TerraformOptions,
    ) -> Outcome<Self> {
        Self::load_with(ctx, directory, args, flags, LoadOptions::default())
    }

    pub(crate) fn load_with(
        ctx: &Context<'_>,
        directory: &Path,
        args: &ChangeOptions,
        flags: &TerraformOptions,
        LoadOptions {
            workspace,
            is_saved,
        }: LoadOptions<'_>,
    ) -> Outcome<Self> {
        check_flags(args)?;
        ctx.change_note.set_message(args.message.as_deref());
        ctx.change_note.set_source(ctx.environment, directory);
        args.state.reject_directory(ctx.environment)?;
        let (state_file, limits) = (args.state.file(), &ctx.limits);
        let state = state_file.map(|path| read_document(ctx, path, limits));
        let targets = flags.read_targets(ctx.environment)?;
        let (passed, started) = (flags.credentials.collect(ctx)?, SystemTime::now());
        let dangling = passed.as_ref().map(|it| it.dangling.clone());
        let (credentials, paths) = passed.map(|it| (it.credentials, it.paths)).unzip();
        let mut private_files = paths.unwrap_or_default();
        private_files.extend_from_slice(&flags.credentials.withheld_files);
        private_files.extend(state_file.map(|path| ctx.absolute(path)).transpose()?);
        let options = RequestOptions {
            is_upload: ctx.has_endpoints(),
            has_other_member: !ctx.has_endpoints()
                && (is_saved || ctx.local_state.is_served(directory)),
            is_destroy: args.destroy,
            targets: &targets,
            replace: &args.replace,
            private_files,
            workspace,
        };
        let state = state.transpose()?;
        let prepared = configuration::prepare(ctx, directory, &flags.variables, &options)?;
        let mode = args.state.publish_state;
        let publishing =
            mode.map(|mode| publishing::request(ctx.environment, &prepared.state_location, mode));
        let mut source = v1::Configuration {
            accept_changes: args.state.accept_changes,
            publishing: publishing.transpose().map_err(Failure::new)?,
            ..prepared.configuration
        };
        let dangling = dangling.unwrap_or_default();
        caller_inputs::add_named_files(ctx.environment, &dangling, &mut source.caller_inputs);
        let settings = run_settings(ctx, args, flags, credentials.as_ref(), source)?;
        configuration::enter(ctx, directory)?;
        if flags.move_identity && !ctx.has_state() {
            let message = "cannot move the identity: this directory has no local state";
            return Err(Failure::with_hint(
                message,
                "select a cluster with --endpoints",
            ));
        }
        let files = if ctx.has_endpoints() {
            ReturnedFiles::new(
                ctx,
                prepared.state_location.directory(),
                started,
                prepared.usage.writes_files,
            )
        } else {
            ReturnedFiles::default()
        };
        let mut identity = prepared.stack;
        // An existing stack is found by its identity, so a broken file stops only a new stack.
        let mut naming_refusal = None;
        if ctx.has_endpoints() && args.stack.is_none() {
            naming_refusal = roots_file::name_new_stack(ctx, &mut identity).err();
        }
        let (mut location, is_compatible) = (prepared.state_location, ctx.compatible.is_some());
        location.lock_timeout = flags.lock_timeout;
        let origin = Origin::new(
            ctx.environment,
            &identity,
            location,
            ctx.endpoints,
            is_compatible,
        );
        let is_start_decided = state_file.is_some() || args.state.start_empty;
        let elsewhere = origin.check_place(args.stack.as_ref()).err();
        let elsewhere = elsewhere.filter(|_| !is_start_decided);
        let lasting_state = configuration::require_lasting_state(ctx, &identity)
            .map_err(|refusal| elsewhere.clone().map_or(refusal, configuration::refused));
        let creation_refusal = match lasting_state {
            Err(refusal) if !ctx.local_state.exists() => return Err(refusal),
            result => result.err().or(naming_refusal),
        };
        let choice = match args.stack.clone() {
            None => Choice::ByIdentity,
            Some(name) if flags.move_identity => Choice::Move(name),
            Some(name) => Choice::Named(name),
        };
        let is_positional = args.file.is_none() && choice.name().is_none();
        let ambiguous_name = (directory.to_str())
            .filter(|name| args.destroy && is_positional && paths::could_be_stack_name(name))
            .filter(|_| ctx.has_endpoints());
        let stack = ctx.stack(
            choice
                .name()
                .map_or(identity.default_name(), String::as_str),
        );
        let mut request = ConfigurationRequest::new(&stack, settings);
        let upload = prepared.files.into_iter();
        request.files = upload.map(|(name, data)| Text::new(name, data)).collect();
        request.credentials = credentials;
        request.terraform_state = state;
        set_run_options(ctx, args, flags, &mut request.header);
        let has_local_state = if ctx.has_endpoints() {
            ctx.local_state.exists_in(directory)
        } else {
            state_directory(ctx.environment).is_some() && ctx.local_state.exists_in(Path::new("."))
        };
        let local_state = has_local_state.then(UnusedState::local);
        let start = match args.state.import_state {
            Some(Some(_)) => StartMode::File,
            Some(None) if args.state.accept_changes => StartMode::BackendWithChanges,
            Some(None) => StartMode::Backend,
            None if args.state.start_empty => StartMode::Empty,
            None => StartMode::Unspecified,
        };
        Ok(Self {
            request,
            storable_variables: prepared.storable_variables,
            identity,
            choice,
            ambiguous_name: ambiguous_name.map(str::to_owned),
            tags: args.tags.clone(),
            other_state: local_state
                .clone()
                .or(prepared.terraform_state.map(UnusedState::other)),
            is_start_decided,
            publishes_by_default: false,
            start: Start {
                elsewhere,
                local_state,
                destroyed: None,
            },
            requires_applied_commit: flags.require_applied_commit,
            precondition: origin.precondition(start),
            origin,
            creation_refusal,
            stack_exists: false,
            usage: prepared.usage,
            files,
            encryption: prepared.encryption,
            related: None,
            other_names: Vec::new(),
            preferred_name: None,
            conflicts: Vec::new(),
        })
    }

    /// Makes [`Self::select_stack`] fail with `refusal` if the stack does not exist.
    pub(crate) fn refuse_creation(&mut self, refusal: Failure) {
        self.creation_refusal = Some(refusal);
    }

    /// Finds the stack for this configuration, sets `stack_exists`, and consults the backend.
    ///
    /// An existing stack without an identity receives one if `is_applicable` is set, and a stack
    /// whose root module has moved receives the new directory. A plan that is only displayed omits
    /// both, which would otherwise count as a change.
    pub async fn select_stack(
        &mut self,
        ctx: &Context<'_>,
        session: &dyn Session,
        is_applicable: bool,
    ) -> Outcome {
        self.conflicts.clear();
        let (client, header) = (session.cluster(), &mut self.request.header);
        let found =
            configuration::select_stack(client, &header.namespace, &self.identity, &self.choice);
        let mut found = found.await?;
        let is_preferred = |name: &String| Some(name) == self.preferred_name.as_ref();
        if let Some(position) = found.other_names.iter().position(is_preferred) {
            found.name = found.other_names.remove(position);
            found.other_names.drain(..position);
        }
        if let Some(refusal) = self.creation_refusal.take_if(|_| !found.exists) {
            return Err(refusal);
        }
        if let Some(name) = &self.ambiguous_name
            && found.exists
            && found.name != *name
            && let Some(other) = find_stack(client, &StackName::within(&header.namespace, name)).await?
            // Selecting another workspace shows that the user does not mean the other stack.
            && conflicting_workspace(ctx.environment, &other).is_none()
        {
            return Err(mistakes::ambiguous_directory(name));
        }
        let checkout = applied_commit::Checkout {
            directory: self.origin.location.directory(),
            head: header.note.as_ref().map_or("", |note| &note.commit),
        };
        checkout.check(ctx, &found, self.requires_applied_commit)?;
        let settings = header.configuration.get_or_insert_default();
        settings.identity = found.identity;
        settings.has_derived_name =
            !found.exists && self.choice.name().is_none() && self.identity.has_derived_name();
        let is_move = matches!(self.choice, Choice::Move(_));
        settings.moves_identity = is_move || found.gains_repository;
        let is_adopted = is_applicable && !settings.destroy;
        let links = found.gains_identity && (!found.exists || is_move || is_adopted);
        if links && found.exists {
            ctx.note(&format!(
                "note: applying links stack {} to this configuration and its backend\n",
                found.name
            ));
        }
        let follows_move = found.has_moved && is_adopted;
        let import_tag = found
            .user_tags
            .iter()
            .find(|tag| is_import_tag(tag))
            .cloned();
        let imports = self.request.terraform_state.is_some();
        header.tags = (links || follows_move || imports || self.tags.is_some()).then(|| {
            let mut tags = self.tags.clone().unwrap_or(found.user_tags);
            tags.retain(|tag| !is_link_tag(tag) && !is_import_tag(tag));
            tags.extend(found.link_tags.into_iter().chain(import_tag));
            v1::Tags { tags }
        });
        header.name = found.name;
        self.stack_exists = found.exists;
        self.related = found.related.into_iter().next();
        self.other_names = found.other_names;
        self.origin.cluster_id = crate::plan::cluster_id(session).await?;
        self.consult_record(ctx, client).await?;
        self.consult_history(ctx, client).await?;
        self.continue_publishing(ctx, client).await?;
        self.consult_backend(ctx, Some(client)).await?;
        if is_adopted {
            self.check_unpublished(ctx)?;
        }
        if let Some(stack) = self.related.as_ref().filter(|stack| !stack.is_recorded)
            && !self.is_start_decided
        {
            let hint = configuration::related_hint(stack);
            ctx.warn(&format!("this configuration has no stack yet\n  {hint}"));
        }
        Ok(())
    }

    /// Adds the conflicts that the client has found to those that the member has found for `plan`.
    pub(crate) fn add_conflicts(&self, plan: &mut ConfigurationPlan) {
        let conflicts = self.conflicts.iter().cloned().map(v1::Problem::from);
        plan.summary.warnings.extend(conflicts);
    }

    /// Returns the other stack that this directory last applied with this backend and workspace.
    pub(crate) fn recorded_stack(&self) -> Option<&Related> {
        self.related.as_ref().filter(|stack| stack.is_recorded)
    }

    /// Returns a Terraform state, local Anneal state or recorded stack that the
    /// plan does not use. A new stack would create that state's objects a second time.
    ///
    /// Returns `None` if the stack already exists, in which case the other state is considered
    /// obsolete.
    pub(crate) fn unused_state(&self) -> Option<UnusedState> {
        if self.stack_exists || self.is_start_decided {
            return None;
        }
        let Some(Related { name, .. }) = self.recorded_stack() else {
            return self.other_state.clone();
        };
        Some(match &self.other_state {
            Some(state) => UnusedState {
                description: format!("{state} or in stack {name}"),
                is_local: state.is_local,
            },
            None => UnusedState::other(format!("stack {name}")),
        })
    }

    /// Returns what the reader of a plan must know if an apply would be refused, because the plan
    /// may duplicate objects.
    pub(crate) fn duplicates_note(&self) -> Option<String> {
        let refusal = self.refuse_other_place().and(self.refuse_destroyed_state());
        if let Err(Failure::General { message, hint }) = refusal {
            return Some(format!("{message}\n  {hint}"));
        }
        let state = self.unused_state()?;
        let advice = match (self.related_advice(), self.selection_hint()) {
            (Some(hint), _) => {
                format!("The plan may therefore duplicate that stack's objects.\n  {hint}")
            }
            _ if state.is_local => {
                format!("The plan may therefore duplicate its objects.\n  {LOCAL_STATE_HINT}")
            }
            (None, Some(hint)) => format!("{UNUSED_STATE}\n  {hint}"),
            (None, None) => UNUSED_STATE.to_owned(),
        };
        Some(format!("the plan does not use {state}.\n{advice}"))
    }

    /// Fails if creating the stack could duplicate existing objects.
    pub(crate) fn refuse_duplicates(&self) -> Outcome {
        self.refuse_other_place()?;
        self.refuse_destroyed_state()?;
        refuse_duplicates(self.unused_state()).map_err(|failure| {
            match (failure, self.related_advice()) {
                (Failure::General { message, .. }, Some(hint)) => Failure::with_hint(message, hint),
                (failure, _) => self.add_hint(failure),
            }
        })
    }

    /// Returns how to continue if the recorded stack, and no state that could be imported, may have
    /// the objects.
    pub(super) fn related_advice(&self) -> Option<String> {
        let stack = self
            .recorded_stack()
            .filter(|_| self.other_state.is_none())?;
        let hint = configuration::related_hint(stack);
        Some(format!(
            "{hint}\n  if this is a new stack, pass --start-empty"
        ))
    }

    /// Returns how to find an existing stack that the user may have meant.
    pub(super) fn selection_hint(&self) -> Option<String> {
        let related = self.related.as_ref().map(configuration::related_hint);
        related.or_else(|| (self.identity.is_incomplete()).then(|| INCOMPLETE_BACKEND.to_owned()))
    }

    /// Adds the [`Self::selection_hint`] to `failure`.
    pub(crate) fn add_hint(&self, mut failure: Failure) -> Failure {
        if let (Failure::General { hint, .. }, Some(more)) = (&mut failure, self.selection_hint()) {
            *hint = format!("{hint}\n  {more}");
        }
        failure
    }

    /// Returns whether a saved plan holds every input that repeating the plan needs.
    pub(crate) fn is_repeatable(&self) -> bool {
        self.request.credentials.is_none()
            && (self.storable_variables.iter()).all(|storable| storable.ephemeral.is_empty())
    }

    pub fn saved(&self, cluster_id: String, plan: &ConfigurationPlan) -> SavedPlan {
        let mut saved = SavedPlan::of_configuration(cluster_id, &self.request, plan);
        saved.set_state_at_risk(self.unused_state());
        saved.other_names.clone_from(&self.other_names);
        saved.backend_precondition = self.precondition.to_json();
        saved.writes_files = self.usage.writes_files;
        saved.checks.clone_from(&self.usage.checks);
        let settings = saved.header.configuration.as_mut();
        if let Some((settings, storable)) = settings.zip(self.storable_variables.clone()) {
            settings.variables = vec![storable.source];
            saved.ephemeral_variables = storable.ephemeral;
        }
        saved
    }
}

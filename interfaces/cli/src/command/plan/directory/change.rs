//! Builds the request to plan or apply a directory of `.tf` files, and finds the stack that belongs
//! to the directory.

use std::path::Path;

use anneal_client::{ConfigurationPlan, ConfigurationRequest, Text, v1};
use anneal_tfconfig::identity::{Identity, SOURCE_TAG};
use anneal_tfconfig::run::{RequestOptions, StorableVariables};

use super::{absolute, running};
use crate::cli::OutputChoice;
use crate::command::change::Imports;
use crate::command::configuration::{self, PlanFlags};
use crate::command::plan::args::ChangeArgs;
use crate::command::plan::file::SavedPlan;
use crate::context::{CliContext, Session};
use crate::embedded::Embedded;
use crate::exit::{Failure, Outcome};
use crate::submission::read_document;

/// A request to plan or apply a directory of `.tf` files, with the data needed to find the
/// directory's stack.
pub(super) struct Change {
    pub(super) request: ConfigurationRequest,
    storable_variables: Option<StorableVariables>,
    identity: Identity,
    is_name_derived: bool,
    /// The arguments of `--tag`, if any.
    tags: Option<Vec<String>>,
    /// Description of an existing Terraform state or local Anneal state in the directory, for use
    /// in warnings. A new stack would duplicate the objects recorded in that state.
    other_state: Option<String>,
    pub(super) stack_exists: bool,
}

impl Change {
    /// Loads the Terraform configuration. If no cluster endpoints are set, also makes the
    /// configuration's directory the working directory, because the local state is stored there.
    pub(super) fn load(
        ctx: &CliContext,
        directory: &Path,
        args: &ChangeArgs,
        flags: &PlanFlags,
    ) -> Outcome<Self> {
        check_flags(args)?;
        let (state_file, limits) = (args.state.import_state.as_deref(), ctx.template_limits());
        let state = state_file.map(|path| read_document(path, &limits));
        let options = RequestOptions {
            is_upload: ctx.has_endpoints(),
            targets: &flags.targets,
            replace: &args.replace,
            state_file: state_file.map(absolute).transpose()?,
        };
        let state = state.transpose()?;
        let prepared = configuration::prepare(ctx, directory, &flags.variables, &options)?;
        let settings = v1::Configuration {
            destroy: args.destroy,
            skip_refresh: args.refresh == Some(false),
            accept_changes: args.state.accept_changes,
            color: flags.color() && ctx.output_choice() == OutputChoice::Table,
            terraform_json: ctx.output_choice() == OutputChoice::TerraformJson,
            ..prepared.configuration
        };
        let identity = configuration::enter(ctx, directory)?;
        let name = args.selection.stack.clone();
        let stack = ctx.stack(&name.unwrap_or_else(|| identity.stack_name()));
        let mut request = ConfigurationRequest::new(&stack, settings);
        let files = prepared.files.into_iter();
        request.files = files.map(|(name, data)| Text::new(name, data)).collect();
        request.terraform_state = state;
        request.header.options = Some(args.options.clone().into());
        request.header.replace.clone_from(&args.replace);
        // Without cluster endpoints, the command uses the local state in `.anneal`, and no server
        // checks for drift between commands. In that case, read every object before planning by
        // default.
        request.header.refresh = args.refresh.unwrap_or(!ctx.has_endpoints());
        let has_local_state = ctx.has_endpoints() && Embedded::exists_in(directory);
        let local_state = has_local_state.then(|| "the local state in .anneal".to_owned());
        let is_decided = state_file.is_some() || args.state.start_empty;
        Ok(Self {
            request,
            storable_variables: prepared.storable_variables,
            identity,
            is_name_derived: args.selection.stack.is_none(),
            tags: args.options.tags(),
            other_state: local_state
                .or(prepared.terraform_state)
                .filter(|_| !is_decided),
            stack_exists: false,
        })
    }

    /// Finds the stack for this directory, and sets `stack_exists`.
    ///
    /// A stack records its source directory in a tag. For a new stack, this method adds that tag to
    /// `self.request`. The tag is also added if `--tag` was given, because `--tag` replaces all
    /// existing tags.
    pub(super) async fn select_stack(&mut self, session: &Session) -> Outcome {
        let (name, identity) = (self.request.stack(), &self.identity);
        let stack = match self.is_name_derived {
            true => configuration::stack_of_directory(session, &name, identity).await?,
            false => configuration::find_stack(&session.client, &name).await?,
        };
        self.stack_exists = stack.is_some();
        let header = &mut self.request.header;
        header.tags = (self.tags.is_some() || stack.is_none()).then(|| {
            let mut tags = self.tags.clone().unwrap_or_default();
            tags.retain(|tag| !tag.starts_with(SOURCE_TAG));
            tags.push(configuration::source_tag(session, identity));
            v1::Tags { tags }
        });
        if let Some(stack) = stack {
            header.name = stack.name;
        }
        Ok(())
    }

    /// Returns a description of a Terraform state or local Anneal state that exists in the
    /// directory but is not used. A new stack would create that state's objects a second time.
    ///
    /// Returns `None` if the stack already exists, in which case the other state is considered
    /// obsolete.
    pub(super) fn unused_state(&self) -> Option<&str> {
        self.other_state.as_deref().filter(|_| !self.stack_exists)
    }

    pub(super) fn saved(&self, cluster_id: String, plan: &ConfigurationPlan) -> SavedPlan {
        let mut saved = SavedPlan::of_configuration(cluster_id, &self.request, plan);
        saved.unused_state = self.unused_state().map(str::to_owned);
        // A plan in Terraform's JSON format contains secrets, and `anneal apply FILE` would print
        // them. Save a one-line summary as the plan's text instead.
        if has_setting(&self.request, |it| it.terraform_json) {
            let (counts, replaced) = (&plan.summary, plan.summary.replace);
            let (added, deleted) = (counts.create + replaced, counts.delete + replaced);
            let changed = counts.update;
            let text =
                format!("Plan: {added} to add, {changed} to change, {deleted} to destroy.\n");
            saved.text = text.into();
        }
        let settings = saved.header.configuration.as_mut();
        if let Some((settings, storable)) = settings.zip(self.storable_variables.clone()) {
            settings.variables = vec![storable.source];
            saved.ephemeral_variables = storable.ephemeral;
        }
        saved
    }

    /// Requests the plan, and prints any errors.
    pub(super) async fn plan(&self, session: &Session) -> Outcome<ConfigurationPlan> {
        running::plan(session, &self.request).await
    }
}

fn check_flags(args: &ChangeArgs) -> Outcome {
    let problem = if !args.selection.inputs.is_empty() {
        configuration::TEMPLATE_INPUTS_ERROR
    } else if args.imports != Imports::default() {
        "--import and --adopt do not apply to a Terraform configuration\n  to import objects, \
         write an `import` block or pass --import-state FILE"
    } else if args.destroy && !args.replace.is_empty() {
        "--destroy cannot be combined with --replace"
    } else if args.destroy && args.state.import_state.is_some() {
        "--destroy cannot be combined with --import-state"
    } else {
        return Ok(());
    };
    Err(Failure::Usage(problem.into()))
}

/// Reads a boolean from the Terraform settings of `request`, using the accessor `is_set`. Returns
/// `false` if the request has no such settings.
pub(super) fn has_setting(
    request: &ConfigurationRequest,
    is_set: impl FnOnce(&v1::Configuration) -> bool,
) -> bool {
    request.header.configuration.as_ref().is_some_and(is_set)
}

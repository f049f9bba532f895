//! The arguments that `plan`, `apply` and `destroy` share, and their conversion to a request.

use std::path::{Path, PathBuf};

use anneal_client::{Submission, SubmitOptions, v1};
use clap::Args;

use super::protection::ProtectedResources;
use super::request::PlanRequest;
use crate::cli::TemplateInputs;
use crate::command::change::{Imports, StackOptions};
use crate::command::configuration::{self, StateFlags};
use crate::command::target::{self, DEFAULT_TEMPLATE, Target};
use crate::context::{CliContext, Session};
use crate::embedded::{Embedded, Purpose};
use crate::exit::{Failure, Outcome};
use crate::submission::TemplateBundle;

/// Flags that select the stack and its template.
#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// Template file, or `-` for standard input [default: anneal.yaml]. Included files are resolved
    /// relative to the template
    #[arg(
        short,
        long,
        value_name = "FILE",
        short_alias = 't',
        alias = "template"
    )]
    pub(super) file: Option<PathBuf>,

    /// Name of the stack [default: derived from the template or the directory]. Without a template,
    /// the stack keeps its template and every input that is not specified
    #[arg(long, value_name = "NAME")]
    pub(super) stack: Option<String>,

    /// Print JSON, like --output json
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) inputs: TemplateInputs,
}

/// Flags that describe the change to plan.
#[derive(Debug, Args)]
pub(crate) struct ChangeArgs {
    #[command(flatten)]
    pub(crate) selection: Selection,

    /// Plan to delete the stack and its resources
    #[arg(long)]
    pub(super) destroy: bool,

    /// Replace RESOURCE even if its definition is unchanged. May be repeated
    #[arg(long, value_name = "RESOURCE")]
    pub(super) replace: Vec<String>,

    /// Read every object, not only the objects that would change. This is the default if no member
    /// has been checking the stack for drift, as with local state
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub(super) refresh: Option<bool>,

    #[command(flatten)]
    pub(super) imports: Imports,

    #[command(flatten)]
    pub(super) state: StateFlags,

    #[command(flatten)]
    pub(super) options: StackOptions,
}

impl Selection {
    /// Returns the directory of `.tf` files that the command's arguments refer to. Returns `None`
    /// if the arguments refer to a template file or a stack name instead.
    pub(super) async fn directory(
        &self,
        ctx: &CliContext,
        argument: Option<&str>,
        is_deletion: bool,
    ) -> Outcome<Option<PathBuf>> {
        let file = self.file.as_deref();
        let stack = self.stack.as_deref();
        if let (Some(path), None) = (argument, file) {
            configuration::reject_missing(ctx, path).await?;
            if stack.is_some() {
                return configuration::select(ctx, None, Some(Path::new(path))).await;
            }
        }
        let directory = configuration::select(ctx, argument, file).await?;
        if directory.is_none() || argument.is_some() || file.is_some() {
            return Ok(directory);
        }
        // No path was given, and the current directory has `.tf` files. Ignore these files if the
        // command targets an existing stack that was created from a template. The target is the
        // value of `--stack`. For a deletion, the default is the only stack in local state.
        let may_select_stack =
            stack.is_some() || (is_deletion && !ctx.has_endpoints() && Embedded::exists());
        let is_template = may_select_stack && configuration::selects_template(ctx, stack).await?;
        Ok(directory.filter(|_| !is_template))
    }

    /// Returns the positional argument or the value of `--stack`, whichever was given.
    ///
    /// Passing both is an error unless the argument is a template, as in `web.yaml --stack prod`.
    /// The argument is then treated as `--file`, and the stack name is returned.
    fn merge_argument(&mut self, argument: Option<String>) -> Outcome<Option<String>> {
        match (argument, &self.stack) {
            (argument, None) => Ok(argument),
            (None, Some(stack)) => Ok(Some(stack.clone())),
            (Some(path), Some(stack)) if self.file.is_none() && target::is_template(&path) => {
                self.file = Some(path.into());
                Ok(Some(stack.clone()))
            }
            (Some(argument), Some(_)) => Err(Failure::Usage(format!(
                "unexpected argument {argument}: --stack already names the stack, so pass only \
                 the path of one existing template file"
            ))),
        }
    }

    /// Opens a session and builds the request to delete the selected stack.
    pub(super) async fn open_deletion(
        mut self,
        ctx: &CliContext,
        argument: Option<String>,
        purpose: Purpose,
    ) -> Outcome<(Session, PlanRequest)> {
        let argument = self.merge_argument(argument)?;
        let session = ctx.open(purpose).await?;
        match self.deletion_request(ctx, &session, argument).await {
            Ok(request) => Ok((session, request)),
            Err(failure) => {
                session.close().await;
                Err(failure)
            }
        }
    }

    async fn deletion_request(
        &self,
        ctx: &CliContext,
        session: &Session,
        argument: Option<String>,
    ) -> Outcome<PlanRequest> {
        let (name, named_after) = self.stack_to_delete(ctx, session, argument).await?;
        configuration::check_deletion_by_name(&session.client, &ctx.stack(&name)).await?;
        let template = named_after.as_ref().or(self.file.as_ref());
        let read = |file: &PathBuf| ProtectedResources::read(file, &ctx.template_limits());
        let submission = Submission::delete(ctx.stack(&name));
        Ok(PlanRequest {
            protected: template.map(read).transpose()?,
            named_after,
            ..PlanRequest::new(submission, SubmitOptions::default())
        })
    }

    /// Returns the name of the stack to delete, and the template from which the name was derived.
    async fn stack_to_delete(
        &self,
        ctx: &CliContext,
        session: &Session,
        argument: Option<String>,
    ) -> Outcome<(String, Option<PathBuf>)> {
        let client = &session.client;
        let default_template = Some(Path::new(DEFAULT_TEMPLATE)).filter(|path| path.exists());
        match (argument, self.file.as_deref().or(default_template)) {
            (Some(name), _) if self.stack.is_some() => Ok((name, None)),
            (Some(argument), _) => {
                let name = target::existing_stack_name(ctx, client, argument.clone()).await?;
                let file = (name != argument).then(|| argument.into());
                Ok((name, file))
            }
            (None, Some(file)) => Ok((target::default_stack_name(file)?, Some(file.into()))),
            // No stack was named. The local state in `.anneal` belongs to this directory, so its
            // only stack is a safe default. A remote cluster gets no such default, because its only
            // stack may be unrelated to this directory.
            (None, None) if session.is_embedded() => {
                Ok((target::only_stack_name(ctx, client).await?, None))
            }
            (None, None) => Err(Failure::Usage(format!(
                "no stack specified and no {DEFAULT_TEMPLATE} in this directory; pass a template \
                 or --stack NAME"
            ))),
        }
    }
}

impl ChangeArgs {
    /// Returns `true` if the flags force a replacement, import objects or set a stack option.
    fn adjusts_change(&self) -> bool {
        !self.replace.is_empty()
            || self.imports != Imports::default()
            || self.options != StackOptions::default()
    }

    /// Returns `true` if any flag was given that influences planning, such as `--file` or
    /// `--destroy`. Such flags are not allowed when applying a saved plan.
    pub(super) fn has_inputs(&self) -> bool {
        self.adjusts_change()
            || self.destroy
            || self.state.import_state.is_some()
            || self.refresh.is_some()
            || self.selection.file.is_some()
            || !self.selection.inputs.is_empty()
    }

    /// Reads the inputs, opens a session and builds the request. `argument` is a template path or a
    /// stack name.
    pub(super) async fn open(
        self,
        ctx: &CliContext,
        argument: Option<String>,
        purpose: Purpose,
    ) -> Outcome<(Session, PlanRequest)> {
        self.state.reject_for_template()?;
        let refresh = self.refresh;
        let (session, mut request) = match self.destroy {
            true if self.adjusts_change() => {
                return Err(Failure::Usage(
                    "--destroy cannot be combined with --replace, --import, --adopt or stack options"
                        .into(),
                ));
            }
            true => self.selection.open_deletion(ctx, argument, purpose).await?,
            false => {
                let request = self.into_request(ctx, argument).await?;
                match request.submission.verb {
                    v1::Verb::Up => (ctx.open_or_create(purpose).await?, request),
                    _ => (ctx.open(purpose).await?, request),
                }
            }
        };
        request.choose_refresh(&session, refresh).await;
        Ok((session, request))
    }

    async fn into_request(
        mut self,
        ctx: &CliContext,
        argument: Option<String>,
    ) -> Outcome<PlanRequest> {
        let argument = self.selection.merge_argument(argument)?;
        let selection = self.selection;
        let only_name = argument
            .as_ref()
            .filter(|it| target::is_stack_without_template(it));
        let stack = selection.stack.as_ref().or(only_name).cloned();
        let mut named_after = None;
        let mut submission = match (&stack, selection.file) {
            (Some(stack), None) => TemplateBundle::without_template(&selection.inputs)?
                .submission(v1::Verb::Update, ctx.stack(stack)),
            (_, file) => {
                let target = Target::resolve(ctx, argument, file).await?;
                named_after = target.named_after();
                TemplateBundle::read(&target.file, &selection.inputs)?
                    .submission(v1::Verb::Up, target.stack)
            }
        };
        let options = SubmitOptions {
            tags: self.options.tags(),
            keep_absent: submission.verb == v1::Verb::Update,
            ..self.imports.into()
        };
        submission.options = self.options.into();
        let mut request = PlanRequest::new(submission, options);
        request.options.replace = self.replace;
        request.named_after = named_after;
        Ok(request)
    }
}

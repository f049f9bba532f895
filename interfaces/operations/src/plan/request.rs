//! Requests the plan of a template from the cluster.

use std::path::PathBuf;

use anneal_client::conflict::Conflict;
use anneal_client::{Error, PlanOptions, StackName, Submission, SubmitOptions, v1};
use anneal_report::exit::Outcome;
use anneal_report::problems::{self, Sources};
use anneal_tf_workdir::identity::Choice;

use super::protection::ProtectedResources;
use crate::client_error::with_sources;
use crate::cluster::Cluster;
use crate::computed::ComputedPlan;
use crate::context::Context;
use crate::options::{ChangeOptions, check_cleared_parameters};
use crate::select::target::Target;
use crate::select::{mistakes, stack_name, template_link};
use crate::session::{Purpose, Session};
use crate::status::PlanStatus;
use crate::submission::TemplateBundle;

/// The inputs of a plan. Applying the plan sends the same inputs again, with the plan's id.
#[derive(Debug)]
pub struct PlanRequest {
    pub submission: Submission,
    pub options: PlanOptions,
    /// The template from whose path the stack name was derived, if any.
    pub(crate) named_after: Option<PathBuf>,
    /// The template whose path gives the stack's name, even if the user has named the stack too.
    pub(super) link: Option<(PathBuf, Choice)>,
    /// The resources that the local template file marks with `protect: true`. Set only if the
    /// request destroys the stack.
    pub(crate) protected: Option<ProtectedResources>,
    /// Empty with local state, and until the session is open.
    pub(crate) cluster_id: String,
    /// The conflicts that [`Self::open`] has found.
    pub(crate) conflicts: Vec<Conflict>,
}

impl PlanRequest {
    pub fn new(submission: Submission, options: impl Into<PlanOptions>) -> Self {
        Self {
            submission,
            options: options.into(),
            named_after: None,
            link: None,
            protected: None,
            cluster_id: String::new(),
            conflicts: Vec::new(),
        }
    }

    /// Reads the template and its inputs. A named stack keeps its template, and every input that is
    /// not specified.
    pub(crate) fn of_target(
        ctx: &Context<'_>,
        target: Target,
        change: &ChangeOptions,
    ) -> Outcome<Self> {
        let inputs = &change.inputs;
        let mut options = SubmitOptions {
            keep_absent: change.keep,
            clear_parameters: change.clear_parameters.clone(),
            imports: change.imports.clone(),
            adopt: change.adopt,
            tags: change.tags.clone(),
            ..SubmitOptions::default()
        };
        let file = match &target {
            Target::Template { file, .. } => Some(file.clone()),
            _ => None,
        };
        file.iter()
            .for_each(|file| ctx.change_note.set_source(ctx.environment, file));
        let (bundle, name, named_after) = match target {
            Target::Template {
                file,
                stack: Some(name),
            } => (TemplateBundle::read(ctx, &file, inputs)?, name, None),
            Target::Template { file, stack: None } => {
                let name = stack_name::default_stack_name(ctx.environment, &file)?;
                (TemplateBundle::read(ctx, &file, inputs)?, name, Some(file))
            }
            Target::Stack(name) => {
                options.keep_absent = true;
                (TemplateBundle::without_template(ctx, inputs)?, name, None)
            }
            Target::Directory(_) | Target::Unspecified => return Err(mistakes::no_template()),
        };
        check_cleared_parameters(&options)?;
        let verb = if options.keep_absent {
            v1::Verb::Update
        } else {
            v1::Verb::Up
        };
        let mut submission = bundle.submission(verb, ctx.stack(&name));
        submission.options = change.stack_options;
        let mut request = Self::new(submission, options);
        request.named_after = named_after;
        request.options.replace.clone_from(&change.replace);
        request.options.stored_source = change.stored;
        Ok(request.with_template(ctx, file))
    }

    /// Links the stack to `file`, if that template selects the stack without `--stack`.
    fn with_template(mut self, ctx: &Context<'_>, file: Option<PathBuf>) -> Self {
        let name = self.stack().name.clone();
        let file = file.filter(|file| {
            stack_name::default_stack_name(ctx.environment, file).is_ok_and(|own| own == name)
        });
        let choice =
            (self.named_after.as_ref()).map_or(Choice::Named(name), |_| Choice::ByIdentity);
        self.link = file.map(|file| (file, choice));
        self
    }

    /// Opens a session. Creates local state only for a request that can create a stack.
    pub async fn open(&mut self, ctx: &Context<'_>, purpose: Purpose) -> Outcome<Box<dyn Session>> {
        let inputs = self.inputs();
        if let Some((file, _)) = &mut self.link {
            ctx.local_state
                .follow_template(file, &self.submission.stack, inputs, true)?;
        }
        let session = match self.submission.verb {
            v1::Verb::Up | v1::Verb::Create => {
                self.check_cluster_record(ctx).await?;
                ctx.connector.open_or_create(purpose).await?
            }
            _ => ctx.connector.open(purpose).await?,
        };
        self.warn_about_local_state(ctx, &*session).await;
        self.check_last_apply(ctx, &*session).await?;
        if let Some((file, choice)) = &self.link {
            let stack = &self.submission.stack;
            let conflicts = &mut self.conflicts;
            match template_link::to_submit(ctx, &*session, stack, file, choice, conflicts).await {
                Ok(link) => self.options.template_link = link,
                Err(failure) => {
                    session.close().await;
                    return Err(failure);
                }
            }
        }
        Ok(session)
    }

    pub fn stack(&self) -> &StackName {
        &self.submission.stack
    }

    pub(crate) fn destroys_stack(&self) -> bool {
        self.submission.verb == v1::Verb::Delete
    }

    /// Returns the source text for excerpts in error messages. Omits the environments, which may hold
    /// the values of hidden parameters.
    pub fn sources(&self) -> Sources {
        let mut sources = Sources::default();
        let document = &self.submission.document;
        sources.add(&document.name, &document.data);
        sources
    }

    /// Decides whether to refresh every object before planning. `choice` is the value of
    /// `--refresh`. By default, objects are refreshed unless a member already checks the stack for
    /// drift in the background.
    pub async fn choose_refresh(&mut self, session: &dyn Session, choice: Option<bool>) {
        self.options.refresh = match choice {
            Some(refresh) => refresh,
            // A deletion needs no refresh, because every object is deleted regardless of drift.
            None if self.destroys_stack() => false,
            None if session.is_embedded() => true,
            None => {
                // Ignore errors here. If the cluster is unavailable, the plan request that follows
                // reports the error.
                let stack = session.cluster().stack_status(self.stack());
                let options = stack.await.ok().and_then(|stack| stack.options);
                options.is_some_and(|options| options.observe_interval_ms == Some(0))
            }
        };
    }

    /// Requests the plan, and reports any template errors with source excerpts.
    pub async fn compute(&self, ctx: &Context<'_>, session: &dyn Session) -> Outcome<ComputedPlan> {
        let plan = session.unless_interrupted(self.fetch(ctx, session.cluster()));
        let plan = plan.await?;
        let plan = plan.map_err(|error| with_sources(ctx, error, &self.sources()))?;
        if let Some(protected) = &self.protected {
            protected.check(session.cluster(), &plan).await?;
        }
        Ok(plan)
    }

    /// Requests the plan, and reports only its progress.
    pub async fn fetch(
        &self,
        ctx: &Context<'_>,
        client: &dyn Cluster,
    ) -> Result<ComputedPlan, Error> {
        let status = PlanStatus::start(ctx);
        let planned = client.plan(&self.submission, &self.options, status.sender());
        let (mut summary, resources) = planned.await?;
        let conflicts = self.conflicts.iter().cloned().map(v1::Problem::from);
        summary.warnings.extend(conflicts);
        Ok(ComputedPlan {
            stack: self.stack().clone(),
            name_origin: self.named_after.as_deref().map(stack_name::name_origin),
            summary,
            resources,
        })
    }

    /// Reports template warnings, with source excerpts.
    pub fn warn(&self, ctx: &Context<'_>, warnings: &[v1::Problem]) {
        if !warnings.is_empty() {
            ctx.note(problems::show(warnings, &self.sources()).trim_end());
        }
    }
}

//! Computes the plan that a user asks to see, and saves it or requests its review.

mod directory;

use std::path::PathBuf;

use anneal_client::conflict::Conflict;
use anneal_client::{ConfigurationPlan, ConfigurationRequest, v1};
use anneal_report::exit::{Failure, Outcome, unsupported_terraform_json};

use super::directory::change::Change;
use super::directory::running;
use super::file::{self, SavedPlan};
use super::request::PlanRequest;
use super::review::{self, Terms};
use super::stored::Source;
use super::{cluster_id, unnamed};
use crate::client_error::with_sources;
use crate::computed::ComputedPlan;
use crate::conflicts;
use crate::context::{Context, Format};
use crate::diagnostics::rejection;
use crate::options::{ChangeOptions, TerraformOptions, needs_configuration};
use crate::select::target::Target;
use crate::session::{Purpose, Session};

/// A request to plan a change without applying it.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// A template, a directory of `.tf` files or the name of a stack.
    pub argument: Option<String>,
    pub change: ChangeOptions,
    pub terraform: TerraformOptions,
    /// Where to save the plan.
    pub out: Option<PathBuf>,
    /// Where to write the `resource` blocks that `import` blocks lack.
    pub generate_config_out: Option<PathBuf>,
    /// Set to store the plan in the cluster for a review.
    pub review: Option<Terms>,
    /// Set to also plan the stacks that read the changed outputs.
    pub downstream: Option<v1::Downstream>,
}

/// The result of a [`Plan`].
#[derive(Debug)]
pub enum Planned {
    Template {
        request: Box<PlanRequest>,
        plan: Box<ComputedPlan>,
        /// Set if the plan deletes every resource, because the template declares none.
        warning: Option<String>,
    },
    Configuration {
        request: Box<ConfigurationRequest>,
        plan: Box<ConfigurationPlan>,
        /// Set if the plan ignores a state that may already have its objects.
        note: Option<String>,
    },
    Review(Box<v1::ReviewDetails>),
}

impl Planned {
    pub fn has_changes(&self) -> bool {
        match self {
            Self::Template { plan, .. } => plan.has_changes(),
            Self::Configuration { plan, .. } => plan.summary.has_changes,
            Self::Review(details) => {
                let summary = details.plan.as_ref().and_then(|it| it.summary.as_ref());
                summary.is_none_or(|it| it.has_changes)
            }
        }
    }
}

impl Plan {
    pub async fn run(&self, ctx: &Context<'_>) -> Outcome<Planned> {
        if self.passes_credentials_downstream() && !ctx.has_endpoints() {
            return Err(Failure::Usage(
                "--pass-to needs a cluster: pass --endpoints".into(),
            ));
        }
        if self.downstream.is_some() && !ctx.has_endpoints() {
            ctx.warn(
                "without a cluster, --downstream finds only the readers in this local state, and \
                 none in other directories",
            );
        }
        let source = self
            .change
            .source(ctx, self.argument.as_deref(), &self.terraform);
        match (source.await?, &self.review) {
            (Source::Stored(request), _) => Box::pin(self.plan_stored(ctx, request)).await,
            (Source::Target(Target::Directory(path)), Some(terms)) => {
                let change = Change::load(ctx, &path, &self.change, &self.terraform)?;
                let details = Box::pin(review::request_change(ctx, change, terms)).await?;
                Ok(Planned::Review(Box::new(details)))
            }
            (Source::Target(Target::Directory(path)), None) => {
                Box::pin(directory::plan(ctx, &path, self)).await
            }
            (Source::Target(target), _) => Box::pin(self.plan_template(ctx, target)).await,
        }
    }

    fn passes_credentials_downstream(&self) -> bool {
        (self.downstream.as_ref()).is_some_and(|it| !it.credentials_for.is_empty())
    }

    /// Returns the absolute path at which the plan is to be saved.
    fn destination(&self, ctx: &Context<'_>) -> Outcome<Option<PathBuf>> {
        let Some(path) = &self.out else {
            return Ok(None);
        };
        file::check_destination(ctx.environment, path)?;
        ctx.absolute(path).map(Some)
    }

    /// Plans the source that the cluster keeps for a stack.
    async fn plan_stored(
        &self,
        ctx: &Context<'_>,
        mut request: Box<ConfigurationRequest>,
    ) -> Outcome<Planned> {
        // Only the source says which variables are ephemeral, and whether plans must be encrypted.
        if self.out.is_some() {
            let problem = "--out cannot save the plan of stored .tf files\n  to keep the plan in \
                           the cluster, pass --request-review instead";
            return Err(Failure::Usage(problem.into()));
        }
        if self.review.is_some() && ctx.format == Format::TerraformJson {
            let problem = "--request-review cannot be combined with -o terraform-json";
            return Err(Failure::Usage(problem.into()));
        }
        request.header.downstream.clone_from(&self.downstream);
        let session = ctx.connector.open(Purpose::ReadObjects).await?;
        let outcome = async {
            if let Some(terms) = &self.review {
                // The member leaves the ephemeral variables out of the review.
                let message = request.review_request();
                let explain = |error| rejection(ctx, error);
                let details = review::request(ctx, &*session, message, terms, explain).await?;
                return Ok(Planned::Review(Box::new(details)));
            }
            let plan = Box::new(running::plan(ctx, &*session, &request).await?);
            Ok(Planned::Configuration {
                request,
                plan,
                note: None,
            })
        }
        .await;
        session.close().await;
        outcome
    }

    /// Plans a template, or a stack that is selected by its name.
    async fn plan_template(&self, ctx: &Context<'_>, target: Target) -> Outcome<Planned> {
        if self.passes_credentials_downstream() {
            let problem = "--pass-to needs .tf files, because the plan of a template carries no \
                           credentials\n  to plan that reader, apply this plan and then run: \
                           anneal plan --stored --stack NAME --pass-env PATTERNS";
            return Err(Failure::Usage(problem.into()));
        }
        self.terraform.reject_for_stack(self.change.destroy)?;
        if self.generate_config_out.is_some() {
            return Err(needs_configuration("--generate-config-out"));
        }
        if ctx.format == Format::TerraformJson {
            return Err(unsupported_terraform_json());
        }
        let destination = self.destination(ctx)?;
        let opened = self
            .change
            .open(ctx, target, &self.terraform, Purpose::ReadObjects);
        let (session, mut request) = opened.await?;
        request.options.is_for_viewers = ctx.format == Format::Markdown;
        request.options.downstream.clone_from(&self.downstream);
        let outcome = match &self.review {
            Some(terms) => review_template(ctx, &*session, &request, terms).await,
            None => compute_and_save(ctx, &*session, request, destination).await,
        };
        session.close().await;
        outcome
    }
}

async fn review_template(
    ctx: &Context<'_>,
    session: &dyn Session,
    request: &PlanRequest,
    terms: &Terms,
) -> Outcome<Planned> {
    conflicts::refuse(&request.conflicts)?;
    // The local template may protect resources from deletion. A delete request does not include the
    // template, so the cluster cannot enforce that protection. Check here instead: `compute` fails
    // if the plan deletes a protected resource.
    if request.protected.is_some() {
        request.compute(ctx, session).await?;
    }
    let message = request.submission.review_request(&request.options);
    let explain = |error| with_sources(ctx, error, &request.sources());
    let details = review::request(ctx, session, message, terms, explain).await?;
    Ok(Planned::Review(Box::new(details)))
}

async fn compute_and_save(
    ctx: &Context<'_>,
    session: &dyn Session,
    request: PlanRequest,
    destination: Option<PathBuf>,
) -> Outcome<Planned> {
    let plan = request.compute(ctx, session).await?;
    if let Some(path) = destination {
        conflicts::refuse(&Conflict::among(&plan.summary.warnings))?;
        let cluster_id = cluster_id(session).await?;
        let mut saved = SavedPlan::of_template(ctx, cluster_id, &plan, &request);
        saved.header.note = ctx.change_note.get();
        file::write(&path, &saved)?;
    }
    let deleted = plan.summary.delete;
    let warning = unnamed::warning_about_template(ctx, session.cluster(), &request, deleted).await;
    Ok(Planned::Template {
        request: Box::new(request),
        plan: Box::new(plan),
        warning,
    })
}

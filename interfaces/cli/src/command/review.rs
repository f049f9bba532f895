//! `anneal review`: manages plans that someone other than their author must approve before they are
//! applied.

mod key;

use std::time::Duration;

use anneal_client::{Error, PlanOptions, RequestId, Submission, v1};
use anneal_operations::apply::review::apply;
use anneal_operations::plan::review::{fetch, request};
use anneal_operations::repository::reviews::ApplyOptions;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use self::key::Selector;
use super::stack::StackArgs;
use crate::cli::{OutputChoice, OutputFormat, RequestTimeout, WaitLimitArgs};
use crate::client_error::failure;
use crate::confirm::Confirmation;
use crate::context::{CliContext, Session};
use crate::duration;
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::flags::credentials::CredentialFlags;
use crate::flags::terraform::Variables;
use crate::output::listing::Listing;
use crate::output::{self, Out, review};
use crate::terminal::{readers, saved};

/// Subcommands of `anneal review`.
#[derive(Debug, Subcommand)]
pub(crate) enum Review {
    /// Request a review of a stack's rollback
    Rollback {
        #[command(flatten)]
        target: StackArgs,
        /// Revision to restore [default: the last settled revision]
        #[arg(long, value_name = "REVISION")]
        to: Option<u64>,
        #[command(flatten)]
        terms: Terms,
    },
    /// List the plans that wait to be approved or applied
    List {
        /// Also list closed reviews
        #[arg(long)]
        all: bool,
        /// List the reviews of every namespace that you may view
        #[arg(short = 'A', long)]
        all_namespaces: bool,
        #[command(flatten)]
        limit: RequestTimeout,
    },
    /// Show a review and its plan
    #[command(
        after_help = "For .tf files, -o terraform-json prints only the plan, in the format that policy \
                      tools read. That format contains secrets, and requires the operator role."
    )]
    Show {
        #[command(flatten)]
        target: Target,
        /// Also print the submitted files and inputs, including secrets. Requires the operator role
        #[arg(long)]
        sources: bool,
    },
    /// Show another user's plan, ask for confirmation, and approve the plan
    Approve {
        #[command(flatten)]
        target: Selector,
        /// Explain the decision to the plan's author
        #[arg(long, value_name = "TEXT")]
        comment: Option<String>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Reject a plan, or withdraw your own
    Reject(Decision),
    /// Apply an approved plan and wait for the result
    #[command(
        after_help = "-p and --var-file can set only ephemeral variables, which are not saved \
                      with the plan."
    )]
    Apply {
        #[command(flatten)]
        target: Selector,
        /// With --key, also give the passed credentials to this stack of another namespace
        #[arg(
            long,
            value_name = "NAMESPACE/NAME",
            requires = "all_namespaces",
            conflicts_with = "id"
        )]
        pass_to: Vec<String>,
        #[command(flatten)]
        wait: WaitLimitArgs,
        #[command(flatten)]
        variables: Variables,
        #[command(flatten)]
        credentials: CredentialFlags,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Target {
    /// Id of the review
    id: String,
    #[command(flatten)]
    limit: RequestTimeout,
}

#[derive(Debug, Args)]
pub(crate) struct Decision {
    #[command(flatten)]
    target: Target,
    /// Explain the decision to the plan's author
    #[arg(long, value_name = "TEXT")]
    comment: Option<String>,
}

/// The options of a request for a review.
#[derive(Debug, Clone, Args)]
pub(crate) struct Terms {
    /// Time within which the review must be approved and applied, up to 7 days [default: 24h]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    expires_in: Option<Duration>,

    /// Replace your open review of this stack that has the same key, such as the number of a pull
    /// request
    #[arg(long, value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    review_key: Option<String>,
}

impl Terms {
    pub(super) fn options(&self) -> anneal_operations::plan::review::Terms {
        anneal_operations::plan::review::Terms {
            expires_in: self.expires_in,
            review_key: self.review_key.clone(),
        }
    }

    /// Returns the first of the flags that is given.
    pub(super) fn first_flag(&self) -> Option<&'static str> {
        let expires_in = self.expires_in.map(|_| "--expires-in");
        expires_in.or(self.review_key.as_ref().map(|_| "--review-key"))
    }
}

impl Review {
    /// Returns the request timeout, if `--timeout` was given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Rollback { .. } => None,
            Self::List { limit, .. } => limit.timeout,
            Self::Show { target, .. } | Self::Reject(Decision { target, .. }) => {
                target.limit.timeout
            }
            Self::Approve { target, .. } | Self::Apply { target, .. } => target.limit.timeout,
        }
    }

    pub(crate) async fn run(mut self, ctx: &CliContext) -> Outcome {
        if let Self::Rollback { target, .. } = &mut self {
            target.resolve(ctx).await?;
        }
        if let Some(options) = self.keyed_apply() {
            return key::apply(ctx, &options).await;
        }
        let is_read = matches!(self, Self::List { .. } | Self::Show { .. });
        let session = ctx.open(Purpose::unless_read(is_read)).await?;
        let outcome = self.run_in(ctx, &session).await;
        session.close().await;
        outcome
    }

    /// Returns the options of `apply --key`, which opens its own session.
    fn keyed_apply(&self) -> Option<ApplyOptions> {
        let Self::Apply {
            target,
            pass_to,
            wait,
            variables,
            credentials,
        } = self
        else {
            return None;
        };
        Some(ApplyOptions {
            scope: target.scope()?,
            variables: variables.0.clone(),
            credentials: credentials.options(),
            pass_to: pass_to.clone(),
            wait_mode: wait.mode(),
        })
    }

    async fn run_in(self, ctx: &CliContext, session: &Session) -> Outcome {
        let (client, request_id) = (&session.client, RequestId::fresh());
        let operations = &ctx.operations();
        match self {
            Self::Rollback { target, to, terms } => {
                let mut options = PlanOptions::default();
                options.to_revision = to;
                let message =
                    Submission::rollback(ctx.stack(&target.stack)).review_request(&options);
                let terms = terms.options();
                print(
                    ctx,
                    request(operations, session, message, &terms, failure).await?,
                )
            }
            Self::List {
                all,
                all_namespaces,
                ..
            } => {
                let reviews = client.list_reviews((!all_namespaces).then(|| ctx.namespace()));
                let mut reviews = reviews.await.map_err(failure)?;
                reviews.retain(|it| all || review::is_open(it));
                let mut listing = Listing::open(ctx.format(), review::COLUMNS);
                let json = |it| review::to_json(&it);
                listing.page_with_directories(reviews, review::row, json, 2, review::directory)?;
                listing.close("no reviews")
            }
            Self::Show { target, sources }
                if ctx.output_choice() == OutputChoice::TerraformJson =>
            {
                if sources {
                    let problem = "--sources cannot be combined with -o terraform-json";
                    return Err(Failure::Usage(problem.into()));
                }
                saved::review(ctx, session, &target.id, true, Out::new()).await
            }
            Self::Show { target, sources } => {
                print(ctx, fetch(operations, session, &target.id, sources).await?)
            }
            Self::Approve {
                target,
                comment,
                confirmation,
            } => {
                if let Some(scope) = target.scope() {
                    let comment = comment.unwrap_or_default();
                    return key::approve(ctx, session, &scope, &comment, confirmation).await;
                }
                let decision = Decision {
                    target: target.into_target(),
                    comment,
                };
                let details = fetch(operations, session, &decision.target.id, false).await?;
                // Show the plan and ask for confirmation. A review without a plan cannot be
                // approved. In that case, skip the prompt and send the request, so that the user
                // sees the cluster's explanation.
                if details.plan.is_some() {
                    if !details.cannot_approve.is_empty() {
                        return Err(Failure::new(details.cannot_approve));
                    }
                    confirmation.show(ctx, &review::render(&details))?;
                    confirmation.require(session, "Approve this plan?").await?;
                }
                print_decision(
                    ctx,
                    client
                        .approve_review(&request_id, decision.message(ctx))
                        .await,
                )
            }
            Self::Reject(decision) => print_decision(
                ctx,
                client
                    .reject_review(&request_id, decision.message(ctx))
                    .await,
            ),
            Self::Apply {
                target,
                wait,
                variables,
                credentials,
                ..
            } => {
                let inputs = (&variables.0[..], &credentials.options());
                apply(
                    operations,
                    session,
                    &target.into_target().id,
                    inputs,
                    wait.mode(),
                )
                .await
            }
        }
    }
}

impl Decision {
    fn message(self, ctx: &CliContext) -> v1::DecideReviewRequest {
        v1::DecideReviewRequest {
            namespace: ctx.namespace().to_owned(),
            id: self.target.id,
            comment: self.comment.unwrap_or_default(),
            ..Default::default()
        }
    }
}

fn print_decision(ctx: &CliContext, result: Result<v1::Review, Error>) -> Outcome {
    let review = Some(result.map_err(failure)?);
    print(
        ctx,
        v1::ReviewDetails {
            review,
            ..Default::default()
        },
    )
}

pub(super) fn print(ctx: &CliContext, details: v1::ReviewDetails) -> Outcome {
    let mut out = Out::new();
    match ctx.format() {
        OutputFormat::Json => out.json(&review::details_json(details))?,
        OutputFormat::Table if ctx.output_choice() == OutputChoice::Markdown => {
            out.text(&output::markdown::review(&details))?;
        }
        OutputFormat::Table => {
            readers::print_review(ctx, &mut out, &details)?;
            let step = details.review.as_ref().and_then(review::next_step);
            step.map_or(Ok(()), |step| out.line(&step))?;
        }
    }
    out.finish()
}

//! `anneal stack history`: lists a stack's revisions, or shows what they changed.

use std::collections::VecDeque;

use anneal_client::{Client, StackName, v1};
use clap::{Args, builder::NonEmptyStringValueParser};

use super::{ReadArgs, StackArgs};
use crate::address;
use crate::cli::OutputFormat;
use crate::client_error::failure;
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::output::history::{REVISION_COLUMNS, Revision, render, row};
use crate::output::listing::Listing;
use crate::output::{Out, text::stack_arguments};

/// Arguments of `anneal stack history`.
#[derive(Debug, Args)]
#[command(
    after_help = "A revision's author is the USER@HOST that ran the command, or the value of ANNEAL_BY, \
     which a CI system can set to the user who triggered the job. To roll back to a \
     revision, run `anneal stack rollback STACK --to N`."
)]
pub(crate) struct History {
    #[command(flatten)]
    pub(super) target: StackArgs,

    /// Show only the last N revisions
    #[arg(long, value_name = "N")]
    last: Option<usize>,

    /// Show who changed this resource, when, and from what to what
    #[arg(long, value_name = "RESOURCE", value_parser = NonEmptyStringValueParser::new())]
    resource: Option<String>,

    /// Show the plan of revision N
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    revision: Option<u64>,

    #[command(flatten)]
    pub(crate) read: ReadArgs,
}

impl History {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        ctx.with_session(Purpose::RequestOnly, async |client| {
            let stack = ctx.stack(&self.target.stack);
            if self.resource.is_some() || self.revision.is_some() {
                return self.print_plans(ctx, client, &stack).await;
            }
            let mut pages = client.history(&stack, self.read.options());
            let mut listing = Listing::open(ctx.format(), REVISION_COLUMNS);
            let mut recent = VecDeque::new();
            while let Some(page) = pages.next().await.map_err(failure)? {
                match self.last {
                    None => listing.page(page, row, Revision::from)?,
                    Some(last) => {
                        recent.extend(page);
                        recent.drain(..recent.len().saturating_sub(last));
                    }
                }
            }
            listing.page(recent.into(), row, Revision::from)?;
            listing.close("no revisions")
        })
        .await
    }

    async fn print_plans(&self, ctx: &CliContext, client: &Client, stack: &StackName) -> Outcome {
        let mut filter = v1::HistoryRequest {
            revision: self.revision.unwrap_or_default(),
            ..Default::default()
        };
        if let Some(resource) = &self.resource {
            filter.resource = address::select(client, stack.clone(), resource).await.name;
        }
        let revisions = client.revision_plans(stack, self.read.options(), filter);
        let mut revisions = revisions.await.map_err(failure)?;
        if revisions.is_empty() {
            let revision = self.revision.map(|number| format!(" {number}"));
            let resource = (self.resource.as_ref()).map(|name| format!(" that changed {name}"));
            let selection = String::from_iter(revision.into_iter().chain(resource));
            return Err(Failure::with_hint(
                format!("stack {stack} retains no revision{selection}"),
                format!(
                    "to list them, run: anneal stack history {}",
                    stack_arguments(stack)
                ),
            ));
        }
        revisions.drain(
            ..revisions
                .len()
                .saturating_sub(self.last.unwrap_or(usize::MAX)),
        );
        let mut out = Out::new();
        match ctx.format() {
            OutputFormat::Json => {
                out.json(&Vec::from_iter(revisions.into_iter().map(Revision::from)))?
            }
            OutputFormat::Table => {
                out.text(&Vec::from_iter(revisions.iter().map(render)).join("\n"))?
            }
        }
        out.finish()
    }
}

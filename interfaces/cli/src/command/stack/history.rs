//! `anneal stack history`: lists a stack's revisions and their authors.

use std::collections::VecDeque;

use clap::Args;

use super::{ReadArgs, StackArgs};
use crate::client_error::failure;
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::output::history::{REVISION_COLUMNS, Revision, row};
use crate::output::listing::Listing;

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

    #[command(flatten)]
    pub(crate) read: ReadArgs,
}

impl History {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        ctx.with_session(Purpose::RequestOnly, async |client| {
            let stack = ctx.stack(&self.target.stack);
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
}

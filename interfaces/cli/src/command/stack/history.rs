//! `anneal stack history`: the revisions of a stack, and who made them.

use std::collections::VecDeque;

use clap::Args;

use super::{Named, Reading};
use crate::call::Call;
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::output::history::{REVISIONS, Revision, row};
use crate::output::listing::Listing;
use crate::refusal::failure;

/// Lists revisions.
#[derive(Debug, Args)]
#[command(
    after_help = "Whoever makes a revision is USER@HOST as the command line knows it, or what ANNEAL_BY says: a CI system sets \
it to the person behind a job. To go back to one: anneal stack rollback STACK --to N."
)]
pub(crate) struct History {
    #[command(flatten)]
    named: Named,

    /// Only the last N
    #[arg(long, value_name = "N")]
    last: Option<usize>,

    #[command(flatten)]
    pub(crate) reading: Reading,
}

impl History {
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        call.with(Purpose::Look, async |client| {
            let stack = call.stack(&self.named.stack);
            let mut pages = client.history(&stack, self.reading.read());
            let mut listing = Listing::open(call.form(), REVISIONS);
            let mut kept = VecDeque::new();
            while let Some(page) = pages.next().await.map_err(failure)? {
                match self.last {
                    None => listing.page(page, row, Revision::from)?,
                    Some(last) => {
                        kept.extend(page);
                        kept.drain(..kept.len().saturating_sub(last));
                    }
                }
            }
            listing.page(kept.into(), row, Revision::from)?;
            listing.close("no revisions")
        })
        .await
    }
}

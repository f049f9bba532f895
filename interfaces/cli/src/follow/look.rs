//! Before it is said that the world is as declared, it is looked at: what was made before, and what others have made.

use std::pin::pin;
use std::time::Duration;

use anneal_client::{Client, Read, RequestId, StackName, v1};
use tokio::time::timeout;

use crate::cli::Patience;
use crate::exit::Outcome;
use crate::interrupt::Interrupts;
use crate::output::{self, table, text};

/// Above so many resources the look takes longer than what people wait for; the background has its turn anyway.
const LOOKED_AT: u64 = 10_000;
/// Resources that are named, of those that can't be read and of those that differ.
const NAMED: usize = 5;
/// A look that is not over by then keeps people waiting, and they are told for what.
const SOON: Duration = Duration::from_secs(2);

/// The result of a look.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Looked {
    /// Something is not as declared.
    pub(crate) differs: bool,
    /// Not everything was looked at.
    pub(crate) unread: bool,
}

impl Looked {
    const NOT_AT_ALL: Self = Self {
        differs: false,
        unread: true,
    };
}

/// Reads what a stack has, for as long as somebody waits. What differs is being mended, or only reported, as the stack says.
/// A resource that can't be read is told, and is no failure: the stack is as it was last seen.
pub(crate) async fn look(client: &Client, stack: &StackName, patience: Patience) -> Looked {
    let limit = patience.limit();
    let mut looked = pin!(look_to_the_end(client, stack));
    if let Ok(looked) = timeout(limit.min(SOON), &mut looked).await {
        return looked;
    }
    if limit > SOON {
        output::note("looking at what was made before; --no-look leaves that out");
        if let Ok(looked) = timeout(limit - SOON, looked).await {
            return looked;
        }
    }
    output::note("note: the time was over before everything was looked at");
    Looked::NOT_AT_ALL
}

/// The stack after a look; none if somebody did not want to wait for that.
pub(super) async fn look_anew(
    client: &Client,
    stack: &StackName,
    patience: Patience,
) -> Outcome<Option<v1::Stack>> {
    let mut interrupts = Interrupts::listen()?;
    tokio::select! {
        _ = look(client, stack, patience) => {}
        () = interrupts.next() => return Ok(None),
    }
    Ok(client.show_stack(stack, Read::default()).await.ok())
}

async fn look_to_the_end(client: &Client, stack: &StackName) -> Looked {
    let shown = client.show_stack(stack, Read::default()).await;
    let counts = shown.ok().and_then(|stack| stack.counts);
    let total = counts.map_or(0, |counts| counts.total);
    if total > LOOKED_AT {
        output::note(&format!(
            "note: {total} resources are too many to look at each now; this does: anneal stack check {}",
            stack.name
        ));
        return Looked::NOT_AT_ALL;
    }
    let checked = match client.check(&RequestId::fresh(), stack).await {
        Ok(checked) => checked,
        Err(error) => {
            output::note(&format!(
                "note: what is there could not be looked at: {error}"
            ));
            return Looked::NOT_AT_ALL;
        }
    };
    tell(&checked.failures, |failure| {
        let why = text::indented(&failure.message, 2);
        format!("{} could not be looked at: {why}", failure.resource)
    });
    tell(&checked.drifts, |drift| match drift.vanished {
        true => format!("{} is gone", drift.resource),
        false => {
            let differences = table::differences(drift).join("\n  ");
            format!("{} is not as declared\n  {differences}", drift.resource)
        }
    });
    Looked {
        differs: !checked.drifts.is_empty(),
        unread: !checked.failures.is_empty(),
    }
}

fn tell<T>(found: &[T], words: impl Fn(&T) -> String) {
    for one in found.iter().take(NAMED) {
        output::note(&format!("note: {}", words(one)));
    }
    if let Some(more @ 1..) = found.len().checked_sub(NAMED) {
        output::note(&format!("note: the same of {more} more"));
    }
}

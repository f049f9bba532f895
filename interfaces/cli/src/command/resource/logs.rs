//! `anneal resource logs`: what the commands or the process of a resource have printed.

use std::time::Duration;

use anneal_client::{Client, Error, v1};
use clap::Args;
use serde::Serialize;
use tokio::time::sleep;

use super::Named;
use crate::call::Call;
use crate::cli::Form;
use crate::command::stack::Reading;
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::interrupt::Interrupts;
use crate::output::{self, Out, text};
use crate::refusal::failure;

/// Between two looks for more.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// An answer with so much is followed by another at once.
const MUCH_BYTES: usize = 64 * 1024;

/// Shows output.
#[derive(Debug, Args)]
#[command(
    after_help = "Of a process, the output of the one before it comes first. The output is kept on the host where it was \
printed, up to a bound; what the stack hides is masked. Only Anneal::Command and Anneal::Process have any."
)]
pub(crate) struct Logs {
    #[command(flatten)]
    named: Named,

    /// Only the last N lines of what there is
    #[arg(long, value_name = "N")]
    tail: Option<usize>,

    /// Go on with what is printed from now on, until interrupted
    #[arg(short, long)]
    follow: bool,

    #[command(flatten)]
    pub(super) reading: Reading,
}

/// The answer as JSON.
#[derive(Serialize)]
struct Printed {
    resource: String,
    host: String,
    member: u64,
    last_printed_at: String,
    text: String,
}

impl Logs {
    pub(super) async fn run(self, call: &Call) -> Outcome {
        call.with(Purpose::Look, async |client| {
            let mut reply = self.ask(call, client, "").await.map_err(failure)?;
            if let Some(lines) = self.tail {
                reply.text = last_lines(&reply.text, lines).to_owned();
            }
            let mut out = Out::new();
            if !self.follow {
                self.show(call, &mut out, reply)?;
                return out.done();
            }
            let mut interrupts = Interrupts::listen()?;
            loop {
                let (end, length) = (reply.end.clone(), reply.text.len());
                if length > 0 {
                    self.show(call, &mut out, reply)?;
                    out.flush()?;
                }
                let more = async {
                    if length < MUCH_BYTES {
                        sleep(LOOK_EVERY).await;
                    }
                    self.ask_on(call, client, &end).await
                };
                reply = tokio::select! {
                    more = more => match more? {
                        Some(more) => more,
                        None => break,
                    },
                    () = interrupts.next() => break,
                };
            }
            out.done()
        })
        .await
    }

    async fn ask(&self, call: &Call, client: &Client, after: &str) -> Result<v1::LogsReply, Error> {
        let (resource, read) = (self.named.name(call), self.reading.read());
        client
            .resource_logs(&resource, read, after, self.follow)
            .await
    }

    /// What has come since; none if the resource is gone. Once it has begun, this outlives every member.
    async fn ask_on(
        &self,
        call: &Call,
        client: &Client,
        after: &str,
    ) -> Outcome<Option<v1::LogsReply>> {
        loop {
            match self.ask(call, client, after).await {
                Ok(reply) => return Ok(Some(reply)),
                Err(Error::Unavailable(_)) => output::note("no member answers; trying again"),
                // Its successor has printed nothing yet.
                Err(Error::NotFound(refusal)) if refusal.reason == "no_logs" => {}
                Err(Error::NotFound(_)) => return Ok(None),
                Err(error) => return Err(failure(error)),
            }
            sleep(LOOK_EVERY).await;
        }
    }

    fn show(&self, call: &Call, out: &mut Out, reply: v1::LogsReply) -> Outcome {
        if call.form() == Form::Table {
            out.text(&reply.text)?;
            return match reply.text.is_empty() || reply.text.ends_with('\n') {
                true => Ok(()),
                false => out.line(""),
            };
        }
        let printed = Printed {
            resource: self.named.resource.clone(),
            host: reply.host,
            member: reply.member,
            last_printed_at: text::time(reply.changed_ms),
            text: reply.text,
        };
        match self.follow {
            true => out.json_line(&printed),
            false => out.json(&printed),
        }
    }
}

fn last_lines(text: &str, lines: usize) -> &str {
    let whole = text.strip_suffix('\n').unwrap_or(text);
    let begin = whole.rmatch_indices('\n').nth(lines.saturating_sub(1));
    match (lines, begin) {
        (0, _) => "",
        (_, Some((newline, _))) => &text[newline + 1..],
        (_, None) => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_are_counted_with_and_without_an_end() {
        let text = "one\ntwo\n\nfour\n";
        assert_eq!(last_lines(text, 0), "");
        assert_eq!(last_lines(text, 1), "four\n");
        assert_eq!(last_lines(text, 3), "two\n\nfour\n");
        assert_eq!(last_lines(text, 9), text);
        assert_eq!(last_lines("one\ntwo", 1), "two");
        assert_eq!(last_lines("", 1), "");
    }
}

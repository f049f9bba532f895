//! `anneal resource logs`: shows the output of a resource's commands or process.

use std::time::Duration;

use anneal_client::{Client, Error, v1};
use clap::Args;
use serde::Serialize;
use tokio::time::sleep;

use super::ResourceArgs;
use crate::cli::OutputFormat;
use crate::client_error::failure;
use crate::command::stack::ReadArgs;
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::interrupt::Interrupts;
use crate::output::{self, Out, text};

/// Polling interval with `--follow`.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// If a response contains at least this many bytes of log output, more output is probably waiting.
/// The next request is then sent without the usual polling delay.
const BACKLOG_BYTES: usize = 64 * 1024;

/// Arguments of `anneal resource logs`.
#[derive(Debug, Args)]
#[command(
    after_help = "Only commands, processes and provisioners have logs. If a process was \
        restarted, the output from before the restart is shown first. Logs are stored on the \
        host that produced them, up to a size limit. The stack's hidden values are masked."
)]
pub(crate) struct Logs {
    #[command(flatten)]
    pub(super) target: ResourceArgs,

    /// Show only the last N lines
    #[arg(long, value_name = "N")]
    tail: Option<usize>,

    /// Stream new output until interrupted
    #[arg(short, long)]
    follow: bool,

    #[command(flatten)]
    pub(super) read: ReadArgs,
}

/// JSON output of `anneal resource logs`.
#[derive(Serialize)]
struct LogsJson {
    resource: String,
    host: String,
    member: u64,
    last_printed_at: String,
    text: String,
}

impl Logs {
    pub(super) async fn run(self, ctx: &CliContext) -> Outcome {
        ctx.with_session(Purpose::RequestOnly, async |client| {
            let mut reply = self.fetch(ctx, client, "").await.map_err(failure)?;
            if let Some(lines) = self.tail {
                reply.text = last_lines(&reply.text, lines).to_owned();
            }
            let mut out = Out::new();
            if !self.follow {
                self.show(ctx, &mut out, reply)?;
                return out.finish();
            }
            let mut interrupts = Interrupts::listen()?;
            loop {
                let (end, length) = (reply.end.clone(), reply.text.len());
                if length > 0 {
                    self.show(ctx, &mut out, reply)?;
                    out.flush()?;
                }
                let more = async {
                    if length < BACKLOG_BYTES {
                        sleep(POLL_INTERVAL).await;
                    }
                    self.fetch_more(ctx, client, &end).await
                };
                reply = tokio::select! {
                    more = more => match more? {
                        Some(more) => more,
                        None => break,
                    },
                    () = interrupts.next() => break,
                };
            }
            out.finish()
        })
        .await
    }

    async fn fetch(
        &self,
        ctx: &CliContext,
        client: &Client,
        after: &str,
    ) -> Result<v1::LogsReply, Error> {
        let (resource, read) = (self.target.name(ctx, client).await, self.read.options());
        client
            .resource_logs(&resource, read, after, self.follow)
            .await
    }

    /// Fetches the output after the cursor `after`, retrying while no member is reachable. Returns
    /// `None` if the resource no longer exists.
    async fn fetch_more(
        &self,
        ctx: &CliContext,
        client: &Client,
        after: &str,
    ) -> Outcome<Option<v1::LogsReply>> {
        loop {
            match self.fetch(ctx, client, after).await {
                Ok(reply) => return Ok(Some(reply)),
                Err(Error::Unavailable(_)) => output::note("no member is reachable; retrying"),
                // The resource was replaced, and its new instance has no output yet. Keep polling.
                Err(Error::NotFound(rejection)) if rejection.reason == "no_logs" => {}
                Err(Error::NotFound(_)) => return Ok(None),
                Err(error) => return Err(failure(error)),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn show(&self, ctx: &CliContext, out: &mut Out, reply: v1::LogsReply) -> Outcome {
        if ctx.format() == OutputFormat::Table {
            out.text(&reply.text)?;
            return if reply.text.is_empty() || reply.text.ends_with('\n') {
                Ok(())
            } else {
                out.line("")
            };
        }
        let printed = LogsJson {
            resource: self.target.resource.clone(),
            host: reply.host,
            member: reply.member,
            last_printed_at: text::time(reply.changed_ms),
            text: reply.text,
        };
        if self.follow {
            out.json_line(&printed)
        } else {
            out.json(&printed)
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
    fn last_lines_handles_missing_trailing_newline() {
        let text = "one\ntwo\n\nfour\n";
        assert_eq!(last_lines(text, 0), "");
        assert_eq!(last_lines(text, 1), "four\n");
        assert_eq!(last_lines(text, 3), "two\n\nfour\n");
        assert_eq!(last_lines(text, 9), text);
        assert_eq!(last_lines("one\ntwo", 1), "two");
        assert_eq!(last_lines("", 1), "");
    }
}

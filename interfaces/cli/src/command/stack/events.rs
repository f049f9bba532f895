//! `anneal stack events` and `watch`: list past events and stream new events.

use std::collections::VecDeque;

use anneal_client::{Cursor, Error, From, WatchItem, v1};
use clap::Args;

use super::{ReadArgs, StackArgs};
use crate::address;
use crate::cli::{OutputFormat, RequestTimeout};
use crate::client_error::failure;
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::interrupt::Interrupts;
use crate::output::events::EventColumns;
use crate::output::{self, JsonArray, Out, json, text};

/// Arguments of `anneal stack events`.
#[derive(Debug, Args)]
pub(crate) struct Events {
    #[command(flatten)]
    pub(super) target: StackArgs,

    /// Show only the events of this resource
    #[arg(long, value_name = "NAME")]
    resource: Option<String>,

    /// Show only the last N events
    #[arg(long, value_name = "N")]
    last: Option<usize>,

    #[command(flatten)]
    pub(crate) read: ReadArgs,
}

impl Events {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        ctx.with_session(Purpose::RequestOnly, async |client| {
            let stack = ctx.stack(&self.target.stack);
            let resource = match &self.resource {
                Some(it) => Some(address::select(client, stack.clone(), it).await.name),
                None => None,
            };
            let mut pages = client.list_events(&stack, resource.as_deref(), self.read.options());
            let mut writer = EventWriter::open(ctx.format());
            let mut recent = VecDeque::new();
            while let Some(page) = pages.next().await.map_err(failure)? {
                for event in &page {
                    writer.columns.fit(&event.stack, &event.resource);
                }
                for event in page {
                    match self.last {
                        None => writer.event(event)?,
                        Some(last) => {
                            recent.push_back(event);
                            if recent.len() > last {
                                recent.pop_front();
                            }
                        }
                    }
                }
            }
            for event in recent {
                writer.event(event)?;
            }
            writer.close()
        })
        .await
    }
}

struct EventWriter {
    out: Out,
    array: Option<JsonArray>,
    columns: EventColumns,
    empty: bool,
}

impl EventWriter {
    fn open(format: OutputFormat) -> Self {
        let out = Out::new();
        let array = match format {
            OutputFormat::Json => Some(JsonArray::new()),
            OutputFormat::Table => None,
        };
        Self {
            out,
            array,
            columns: EventColumns::with_stack(),
            empty: true,
        }
    }

    fn event(&mut self, event: v1::Event) -> Outcome {
        self.empty = false;
        match &mut self.array {
            Some(array) => array.push(&mut self.out, &json::Event::from(event)),
            None => self.out.line(&self.columns.line(&event)),
        }
    }

    fn close(mut self) -> Outcome {
        match self.array {
            Some(array) => array.close(&mut self.out)?,
            None if self.empty => self.out.line("no events")?,
            None => {}
        }
        self.out.finish()
    }
}

/// Arguments of `anneal stack watch`.
#[derive(Debug, Args)]
#[command(
    after_help = "Starts at the latest revision. With -o json or --after 0, starts at the oldest retained \
     event. Runs until interrupted or until the stack is deleted, and reconnects \
     automatically if a member becomes unavailable."
)]
pub(crate) struct Watch {
    #[command(flatten)]
    pub(super) target: StackArgs,

    /// Show only events after this log index
    #[arg(long, value_name = "INDEX", conflicts_with = "from_now")]
    after: Option<u64>,

    /// Show only new events
    #[arg(long)]
    from_now: bool,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,
}

impl Watch {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        ctx.with_session(Purpose::RequestOnly, async |client| {
            let stack = ctx.stack(&self.target.stack);
            let from = match self.after {
                Some(index) => From::After(Cursor::through(index)),
                None if self.from_now => From::Now,
                None => From::Oldest,
            };
            let mut watch = client.watch(&stack, from, false);
            let mut out = Out::new();
            // By default, table output omits the events of earlier revisions of the stack, because
            // the full history is rarely of interest.
            let show_all = ctx.format() == OutputFormat::Json || from != From::Oldest;
            let mut backlog = (!show_all).then(EventBacklog::default);
            let mut columns = EventColumns::with_stack();
            let mut established = false;
            let mut interrupts = Interrupts::listen()?;
            loop {
                let next = tokio::select! {
                    next = watch.next() => next,
                    () = interrupts.next() => break,
                };
                if !matches!(next, Ok(Some(WatchItem::Event(_))))
                    && let Some(backlog) = backlog.take()
                {
                    backlog.print(&mut out, &mut columns, &self.target.stack)?;
                }
                match next {
                    Ok(Some(WatchItem::Event(event))) => {
                        established = true;
                        if let Some(backlog) = &mut backlog {
                            backlog.push(event);
                            continue;
                        }
                        match ctx.format() {
                            OutputFormat::Json => out.json_line(&json::Event::from(event))?,
                            OutputFormat::Table => {
                                out.line(&columns.line(&event))?;
                                out.flush()?;
                            }
                        }
                    }
                    Ok(Some(_)) => established = true,
                    Ok(None) => break,
                    // Once the watch is established, keep retrying through member outages.
                    Err(Error::Unavailable(_)) if established => {
                        output::note("no member is reachable; retrying");
                    }
                    Err(error) => return Err(failure(error)),
                }
            }
            out.finish()
        })
        .await
    }
}

/// Collects a stack's past events when a watch starts, so that only the events of the latest
/// revision are printed.
#[derive(Default)]
struct EventBacklog {
    skipped: usize,
    events: Vec<v1::Event>,
}

impl EventBacklog {
    fn push(&mut self, event: v1::Event) {
        if event.kind == "revised" {
            self.skipped += self.events.len();
            self.events.clear();
        }
        self.events.push(event);
    }

    fn print(self, out: &mut Out, columns: &mut EventColumns, stack: &str) -> Outcome {
        if self.skipped > 0 {
            let skipped = text::pluralize(self.skipped as u64, "earlier event");
            out.line(&format!(
                "({skipped} not shown; see `anneal stack events {stack}`)"
            ))?;
        }
        for event in &self.events {
            columns.fit(&event.stack, &event.resource);
        }
        for event in &self.events {
            out.line(&columns.line(event))?;
        }
        out.flush()
    }
}

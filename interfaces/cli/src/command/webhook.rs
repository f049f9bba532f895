//! `anneal webhook` manages the receivers of a namespace's notifications.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anneal_client::{RequestId, v1};
use base64::{Engine, engine::general_purpose::STANDARD};
use clap::{Args, Subcommand, ValueEnum};
use serde_json::{Value, json};

use crate::cli::{OutputFormat, RequestTimeout};
use crate::client_error::failure;
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::output::listing::Listing;
use crate::output::{Out, note, text};

/// Maximum number of bytes to read for a URL or a signing key, because the input may be endless. A
/// truncated value is never used: the server has much lower limits, and rejects the value.
const MAX_INPUT_BYTES: u64 = 64 * 1024;

/// Subcommands of `anneal webhook`.
#[derive(Debug, Subcommand)]
pub(crate) enum Webhook {
    /// Add a webhook, and print its signing key
    #[command(
        after_help = "Example:\n  anneal webhook add chat --namespace web --format slack --url-file url.txt"
    )]
    Add(Add),
    /// List the namespace's webhooks and their delivery state
    List(RequestTimeout),
    /// Remove a webhook, and discard its undelivered notifications
    Remove(WebhookName),
    /// Send a test notification
    Test(WebhookName),
}

#[derive(Debug, Args)]
pub(crate) struct WebhookName {
    /// Name of the webhook
    name: String,

    #[command(flatten)]
    limit: RequestTimeout,
}

#[derive(Debug, Args)]
pub(crate) struct Add {
    /// URL of the receiver
    #[arg(long, required_unless_present = "url_file")]
    url: Option<String>,

    /// Read a secret URL from a file, or from standard input if FILE is -
    #[arg(long, value_name = "FILE", conflicts_with = "url")]
    url_file: Option<PathBuf>,

    /// Format of the request body
    #[arg(long, value_enum, default_value = "json")]
    format: Format,

    /// Send only these events, instead of all
    #[arg(
        long = "event",
        value_name = "EVENT",
        value_enum,
        value_delimiter = ','
    )]
    events: Vec<Event>,

    /// Read the signing key from a file, instead of generating a key
    #[arg(long, value_name = "FILE")]
    signing_key_file: Option<PathBuf>,

    /// If the webhook exists, replace all of its settings and keep its queue
    #[arg(long)]
    replace: bool,

    #[command(flatten)]
    webhook: WebhookName,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Json = v1::WebhookFormat::Json as isize,
    Slack = v1::WebhookFormat::Slack as isize,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Event {
    Failed = v1::WebhookEvent::Failed as isize,
    Drifted = v1::WebhookEvent::Drifted as isize,
    Held = v1::WebhookEvent::Held as isize,
    Unverified = v1::WebhookEvent::Unverified as isize,
    PlanPending = v1::WebhookEvent::PlanPending as isize,
    Converged = v1::WebhookEvent::Converged as isize,
}

impl Webhook {
    /// Returns the request timeout, if `--timeout` was given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Add(Add { webhook, .. }) | Self::Remove(webhook) | Self::Test(webhook) => {
                webhook.limit.timeout
            }
            Self::List(limit) => limit.timeout,
        }
    }

    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        match self {
            Self::Add(add) => add.run(ctx).await,
            Self::List(_) => list(ctx).await,
            Self::Remove(webhook) => remove(ctx, &webhook.name).await,
            Self::Test(webhook) => test(ctx, &webhook.name).await,
        }
    }
}

impl Add {
    async fn run(self, ctx: &CliContext) -> Outcome {
        let url = match &self.url_file {
            Some(path) => read_input(path)?,
            None => self.url.unwrap_or_default(),
        };
        // Generate the signing key here instead of on the server, so that the API never has to
        // return a secret key.
        let signing_key = match &self.signing_key_file {
            Some(path) => read_input(path)?,
            None => format!("whsec_{}", STANDARD.encode(rand::random::<[u8; 32]>())),
        };
        let new_key = self.signing_key_file.is_none().then(|| signing_key.clone());
        let (namespace, name) = (ctx.namespace(), &self.webhook.name);
        let request = v1::AddWebhookRequest {
            namespace: namespace.to_owned(),
            name: name.clone(),
            config: Some(v1::WebhookConfig {
                url,
                signing_key,
                format: self.format as i32,
                events: self.events.iter().map(|event| *event as i32).collect(),
            }),
            replace: self.replace,
            ..Default::default()
        };
        ctx.with_session(Purpose::CommitOnly, async |client| {
            let reply = client.add_webhook(&RequestId::fresh(), request).await;
            reply.map_err(failure)?;
            let Some(key) = new_key else {
                return report(ctx, name, "was saved");
            };
            if matches!(ctx.format(), OutputFormat::Table) {
                note(&format!(
                    "webhook {name} in namespace {namespace} was saved; its new signing key is \
                     shown only once:"
                ));
            }
            print(
                ctx,
                &key,
                &json!({"namespace": namespace, "name": name, "signing_key": key}),
            )
        })
        .await
    }
}

async fn remove(ctx: &CliContext, name: &str) -> Outcome {
    ctx.with_session(Purpose::CommitOnly, async |client| {
        let request = RequestId::fresh();
        let reply = client.remove_webhook(&request, ctx.namespace(), name);
        reply.await.map_err(failure)?;
        report(ctx, name, "was removed")
    })
    .await
}

async fn test(ctx: &CliContext, name: &str) -> Outcome {
    ctx.with_session(Purpose::RequestOnly, async |client| {
        let reply = client.test_webhook(ctx.namespace(), name).await;
        match reply.map_err(failure)?.error.as_str() {
            "" => report(ctx, name, "delivered the test notification"),
            error => Err(Failure::with_hint(
                format!("the test of webhook {name} failed: {error}"),
                "check the receiver, or correct the URL with `anneal webhook add --replace`",
            )),
        }
    })
    .await
}

async fn list(ctx: &CliContext) -> Outcome {
    ctx.with_session(Purpose::RequestOnly, async |client| {
        let webhooks = client.list_webhooks(ctx.namespace()).await;
        let columns = &[
            "name",
            "format",
            "events",
            "delivered",
            "pending",
            "dropped",
            "state",
        ];
        let mut listing = Listing::open(ctx.format(), columns);
        listing.page(webhooks.map_err(failure)?, table_row, json_row)?;
        listing.close("no webhooks")
    })
    .await
}

fn table_row(webhook: &v1::WebhookInfo) -> Vec<String> {
    let status = webhook.status.clone().unwrap_or_default();
    let state = match (status.failed_attempts, status.last_delivered_ms) {
        (0, 0) => "nothing delivered yet".to_owned(),
        (0, time_ms) => format!("delivered at {}", text::time(time_ms)),
        (attempts, _) => format!("attempt {attempts} failed: {}", status.last_error),
    };
    let events = if webhook.events.len() == Event::value_variants().len() {
        "all".to_owned()
    } else {
        event_names(webhook).join(",")
    };
    vec![
        webhook.name.clone(),
        flag_value(webhook.format().as_str_name()),
        events,
        status.delivered.to_string(),
        webhook.pending.to_string(),
        status.dropped.to_string(),
        state,
    ]
}

fn json_row(webhook: v1::WebhookInfo) -> Value {
    let status = webhook.status.clone().unwrap_or_default();
    let is_failing = status.failed_attempts > 0;
    json!({
        "name": webhook.name,
        "format": flag_value(webhook.format().as_str_name()),
        "events": event_names(&webhook),
        "delivered": status.delivered,
        "pending": webhook.pending,
        "dropped": status.dropped,
        "last_delivered_ms": (status.delivered > 0).then_some(status.last_delivered_ms),
        "failed_attempts": status.failed_attempts,
        "last_error": is_failing.then_some(status.last_error),
        "next_attempt_ms": (is_failing && webhook.pending > 0).then_some(status.next_attempt_ms),
    })
}

fn event_names(webhook: &v1::WebhookInfo) -> Vec<String> {
    webhook
        .events()
        .map(|event| flag_value(event.as_str_name()))
        .collect()
}

/// Converts a protocol name such as `WEBHOOK_EVENT_PLAN_PENDING` to `plan-pending`.
fn flag_value(protocol_name: &str) -> String {
    let words: Vec<_> = protocol_name.split('_').skip(2).collect();
    words.join("-").to_lowercase()
}

fn read_input(path: &Path) -> Outcome<String> {
    let input = if path == Path::new("-") {
        io::read_to_string(io::stdin().take(MAX_INPUT_BYTES))
    } else {
        File::open(path).and_then(|file| io::read_to_string(file.take(MAX_INPUT_BYTES)))
    };
    let input =
        input.map_err(|error| Failure::new(format!("cannot read {}: {error}", path.display())))?;
    Ok(input.trim_start_matches('\u{feff}').trim().to_owned())
}

fn report(ctx: &CliContext, name: &str, result: &str) -> Outcome {
    let namespace = ctx.namespace();
    let line = format!("webhook {name} in namespace {namespace} {result}");
    print(ctx, &line, &json!({"namespace": namespace, "name": name}))
}

fn print(ctx: &CliContext, line: &str, json: &Value) -> Outcome {
    let mut out = Out::new();
    match ctx.format() {
        OutputFormat::Table => out.line(line)?,
        OutputFormat::Json => out.json(json)?,
    }
    out.finish()
}

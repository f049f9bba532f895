//! `anneal resource signal`, `metadata` and `clear-hook`: telling a resource something from outside, and what it was told.

use clap::Args;

use super::{Named, ask};
use crate::call::Call;
use crate::cli::{CallLimit, Form, Wait};
use crate::command::stack::Reading;
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::output::Out;
use crate::refusal::failure;

/// Tells a resource something.
#[derive(Debug, Args)]
#[command(
    after_help = "A wait condition goes on once its handle was signalled so often. Servers signal with the handle's own attributes \
(curl_cli, or endpoint and token), and need no access to the cluster. A wait fails at {\"status\": \"FAILURE\", \"reason\": \"no disk\"}."
)]
pub(crate) struct Signal {
    #[command(flatten)]
    named: Named,

    /// What is told: a JSON object, such as {"status": "SUCCESS", "data": "10.0.0.7"}
    #[arg(
        long,
        value_name = "JSON",
        default_value = "{}",
        hide_default_value = true
    )]
    data: String,

    /// Name of the signal: a later one of the same name takes its place [default: the next number]
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    id: String,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    pub(super) limit: CallLimit,
}

/// Shows what it was told.
#[derive(Debug, Args)]
pub(crate) struct Metadata {
    #[command(flatten)]
    named: Named,

    #[command(flatten)]
    pub(super) reading: Reading,
}

/// Lets it go on.
#[derive(Debug, Args)]
#[command(
    after_help = "The environment says where resources wait: resource_registry: {resources: {NAME: {hooks: pre-update}}}. \
`anneal resource show` and the stack's events tell which hook one waits at."
)]
pub(crate) struct ClearHook {
    #[command(flatten)]
    named: Named,

    /// The hook at which it waits
    #[arg(value_name = "HOOK", value_parser = ["pre-create", "pre-update", "pre-delete", "post-create", "post-update", "post-delete"])]
    hook: String,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    pub(super) limit: CallLimit,
}

impl Signal {
    pub(super) async fn run(self, call: &Call) -> Outcome {
        let (named, wait) = (&self.named, &self.wait);
        ask(
            call,
            named,
            wait,
            "signalled",
            async |client, request, resource| {
                let signal = client.signal_resource(request, resource, &self.id, &self.data);
                signal.await
            },
        )
        .await
    }
}

impl ClearHook {
    pub(super) async fn run(self, call: &Call) -> Outcome {
        let (named, wait) = (&self.named, &self.wait);
        ask(
            call,
            named,
            wait,
            "let go on",
            async |client, request, resource| {
                client.clear_hook(request, resource, &self.hook).await
            },
        )
        .await
    }
}

impl Metadata {
    pub(super) async fn run(self, call: &Call) -> Outcome {
        call.with(Purpose::Look, async |client| {
            let resource = self.named.name(call);
            let reply = client.resource_metadata(&resource, self.reading.read());
            let reply = reply.await.map_err(failure)?;
            let said: serde_json::Value = serde_json::from_str(&reply.json).map_err(|error| {
                Failure::refused(format!("the cluster's answer is no JSON: {error}"))
            })?;
            let mut out = Out::new();
            match call.form() {
                Form::Table => out.text(&format!("{said:#}\n"))?,
                Form::Json => out.json(&said)?,
            }
            out.done()
        })
        .await
    }
}

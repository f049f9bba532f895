//! `anneal resource signal`, `metadata` and `clear-hook`: send signals, show received signals and
//! clear hooks.

use clap::Args;

use super::{ResourceArgs, change_resource};
use crate::cli::{OutputFormat, RequestTimeout, WaitArgs};
use crate::client_error::failure;
use crate::command::stack::ReadArgs;
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::output::Out;

/// Arguments of `anneal resource signal`.
#[derive(Debug, Args)]
#[command(
    after_help = "A wait condition completes once its handle has received the required number of signals. \
     Servers send signals using the handle's attributes (curl_cli, or endpoint and token) \
     and need no cluster credentials. To fail a wait condition, send a signal such as \
     {\"status\": \"FAILURE\", \"reason\": \"no disk\"}."
)]
pub(crate) struct Signal {
    #[command(flatten)]
    pub(super) target: ResourceArgs,

    /// Signal payload as a JSON object, such as {"status": "SUCCESS", "data": "10.0.0.7"}
    #[arg(
        long,
        value_name = "JSON",
        default_value = "{}",
        hide_default_value = true
    )]
    data: String,

    /// Signal ID. A later signal with the same ID replaces the earlier signal [default: the next
    /// number]
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    id: String,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    pub(super) limit: RequestTimeout,
}

/// Arguments of `anneal resource metadata`.
#[derive(Debug, Args)]
pub(crate) struct Metadata {
    #[command(flatten)]
    pub(super) target: ResourceArgs,

    #[command(flatten)]
    pub(super) read: ReadArgs,
}

/// Arguments of `anneal resource clear-hook`.
#[derive(Debug, Args)]
#[command(
    after_help = "Hooks are set in the environment, for example `resource_registry: {resources: {NAME: {hooks: pre-update}}}`. \
     To find the hook at which a resource is paused, use `anneal resource show` or `anneal \
     stack events`."
)]
pub(crate) struct ClearHook {
    #[command(flatten)]
    pub(super) target: ResourceArgs,

    /// Hook to clear
    #[arg(value_name = "HOOK", value_parser = ["pre-create", "pre-update", "pre-delete", "post-create", "post-update", "post-delete"])]
    hook: String,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    pub(super) limit: RequestTimeout,
}

impl Signal {
    pub(super) async fn run(self, ctx: &CliContext) -> Outcome {
        let (target, wait) = (&self.target, &self.wait);
        change_resource(
            ctx,
            target,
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
    pub(super) async fn run(self, ctx: &CliContext) -> Outcome {
        let (target, wait) = (&self.target, &self.wait);
        change_resource(
            ctx,
            target,
            wait,
            "hook cleared",
            async |client, request, resource| {
                client.clear_hook(request, resource, &self.hook).await
            },
        )
        .await
    }
}

impl Metadata {
    pub(super) async fn run(self, ctx: &CliContext) -> Outcome {
        ctx.with_session(Purpose::RequestOnly, async |client| {
            let resource = self.target.name(ctx, client).await;
            let reply = client.resource_metadata(&resource, self.read.options());
            let reply = reply.await.map_err(failure)?;
            let metadata: serde_json::Value =
                serde_json::from_str(&reply.json).map_err(|error| {
                    Failure::new(format!("the cluster returned invalid JSON: {error}"))
                })?;
            let mut out = Out::new();
            match ctx.format() {
                OutputFormat::Table => out.text(&format!("{metadata:#}\n"))?,
                OutputFormat::Json => out.json(&metadata)?,
            }
            out.finish()
        })
        .await
    }
}

//! `anneal namespace` manages the policies of namespaces.

mod flags;
mod render;

use std::time::Duration;

use anneal_client::{Client, RequestId, v1};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use self::flags::PolicyFlags;
use crate::cli::RequestTimeout;
use crate::client_error::failure;
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::Outcome;

/// Subcommands of `anneal namespace`.
#[derive(Debug, Subcommand)]
pub(crate) enum Namespace {
    /// Create or change the policy of a namespace
    #[command(
        after_help = "Only the rules that you specify are changed. Once a rule has an allow-list, \
            unlisted names are forbidden. In a pattern, * matches any text. Options that take a \
            pattern may be repeated.\n\n\
            Example:\n  \
            anneal namespace set web --preset restricted --user anneal-web --allow-provider \
            hashicorp/aws"
    )]
    Set(Box<SetArgs>),
    /// Show the policy and the usage of a namespace
    Show(ShowArgs),
    /// List the namespaces that have a policy or a stack
    List(RequestTimeout),
    /// Remove the policy of a namespace, which lifts all restrictions
    Unset(NamespaceName),
}

#[derive(Debug, Args)]
pub(crate) struct NamespaceName {
    /// Name of the namespace
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,

    #[command(flatten)]
    limit: RequestTimeout,
}

#[derive(Debug, Args)]
pub(crate) struct SetArgs {
    #[command(flatten)]
    flags: PolicyFlags,

    /// Show the resulting policy and its warnings without storing the policy
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    target: NamespaceName,
}

#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// Name of the namespace. Defaults to the current namespace
    name: Option<String>,

    #[command(flatten)]
    limit: RequestTimeout,
}

impl Namespace {
    /// Returns the request timeout, if `--timeout` was given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Set(args) => args.target.limit.timeout,
            Self::Show(args) => args.limit.timeout,
            Self::List(limit) => limit.timeout,
            Self::Unset(target) => target.limit.timeout,
        }
    }

    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        ctx.with_session(Purpose::RequestOnly, async |client| match &self {
            Self::Set(args) => set(ctx, client, args).await,
            Self::Show(args) => {
                let info = client.get_namespace(args.name.as_deref().unwrap_or(ctx.namespace()));
                render::namespace(ctx.format(), &info.await.map_err(failure)?)
            }
            Self::List(_) => {
                let namespaces = client.list_namespaces().await;
                render::list(ctx.format(), namespaces.map_err(failure)?)
            }
            Self::Unset(target) => {
                let reply = client.unset_policy(&RequestId::fresh(), &target.name).await;
                render::change(ctx.format(), reply.map_err(failure)?, "Policy removed.")
            }
        })
        .await
    }
}

async fn set(ctx: &CliContext, client: &Client, args: &SetArgs) -> Outcome {
    let current = client.get_namespace(&args.target.name).await;
    let current = current.map_err(failure)?;
    let request = v1::SetPolicyRequest {
        namespace: current.name,
        policy: Some(args.flags.apply_to(current.policy.unwrap_or_default())),
        preset: args.flags.preset.clone().unwrap_or_default(),
        expected_version: Some(current.version),
        dry_run: args.dry_run,
        ..Default::default()
    };
    let reply = client.set_policy(&RequestId::fresh(), request).await;
    let headline = match args.dry_run {
        true => "Dry run: this policy was not stored.",
        false => "Policy set.",
    };
    render::change(ctx.format(), reply.map_err(failure)?, headline)
}

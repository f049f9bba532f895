//! `anneal namespace` manages the policies of namespaces.

mod credentials;
mod flags;
mod render;

use std::time::Duration;

use anneal_client::{Client, RequestId, v1};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use self::credentials::Credentials;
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
    /// Remove the policy of a namespace, which then has the default policy, if any
    Unset(NamespaceName),
    /// Manage how stacks log in with the tokens that the cluster issues
    #[command(subcommand)]
    Credentials(Credentials),
}

#[derive(Debug, Args)]
pub(crate) struct NamespaceName {
    /// Name of the namespace
    #[arg(value_parser = NonEmptyStringValueParser::new(), required_unless_present = "default")]
    name: Option<String>,

    /// Select the default policy, which applies to every namespace that has no policy
    #[arg(long, conflicts_with = "name")]
    default: bool,

    #[command(flatten)]
    limit: RequestTimeout,
}

#[derive(Debug, Args)]
pub(crate) struct SetArgs {
    #[command(flatten)]
    flags: PolicyFlags,

    /// Show the resulting policy and its warnings without storing the policy
    #[arg(long = "preview")]
    dry_run: bool,

    /// Stop the cluster from requesting reviews of that namespace's stacks with this namespace's
    /// outputs, until a user with a role here applies them again
    #[arg(long, value_name = "NAMESPACE", conflicts_with_all = ["PolicyFlags", "dry_run", "default"])]
    end_reads_by: Option<String>,

    #[command(flatten)]
    target: NamespaceName,
}

#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// Name of the namespace. Defaults to the current namespace
    name: Option<String>,

    /// Show the default policy
    #[arg(long, conflicts_with = "name")]
    default: bool,

    #[command(flatten)]
    limit: RequestTimeout,
}

/// The name that selects the default policy in the API.
pub(super) const DEFAULT_POLICY: &str = "*";

impl NamespaceName {
    fn name(&self) -> &str {
        self.name.as_deref().unwrap_or(DEFAULT_POLICY)
    }
}

impl Namespace {
    /// Returns the request timeout, if `--timeout` was given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Set(args) => args.target.limit.timeout,
            Self::Show(args) => args.limit.timeout,
            Self::List(limit) => limit.timeout,
            Self::Unset(target) => target.limit.timeout,
            Self::Credentials(command) => command.call_timeout(),
        }
    }

    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let purpose = Purpose::unless_read(matches!(
            self,
            Self::Show(_) | Self::List(_) | Self::Credentials(Credentials::List(_))
        ));
        ctx.with_session(purpose, async |client| match &self {
            Self::Set(args) => set(ctx, client, args).await,
            Self::Credentials(command) => command.run(ctx, client).await,
            Self::Show(args) => {
                let name = args
                    .name
                    .as_deref()
                    .or(args.default.then_some(DEFAULT_POLICY));
                let info = client.get_namespace(name.unwrap_or(ctx.namespace()));
                render::namespace(ctx.format(), &info.await.map_err(failure)?)
            }
            Self::List(_) => {
                let namespaces = client.list_namespaces().await;
                render::list(ctx.format(), namespaces.map_err(failure)?)
            }
            Self::Unset(target) => {
                let reply = client
                    .unset_policy(&RequestId::fresh(), target.name())
                    .await;
                render::change(ctx.format(), reply.map_err(failure)?, "Policy removed.")
            }
        })
        .await
    }
}

async fn set(ctx: &CliContext, client: &Client, args: &SetArgs) -> Outcome {
    if let Some(reader) = &args.end_reads_by {
        let request_id = RequestId::fresh();
        let info = client.end_reads(&request_id, args.target.name(), reader);
        let reply = v1::PolicyChangeReply {
            namespace: Some(info.await.map_err(failure)?),
            changed: true,
            ..Default::default()
        };
        let headline = format!("The standing reads of namespace {reader} have ended.");
        return render::change(ctx.format(), reply, &headline);
    }
    let current = client.get_namespace(args.target.name()).await;
    let current = current.map_err(failure)?;
    let policy = args.flags.apply_to(current.policy.unwrap_or_default());
    let request = v1::SetPolicyRequest {
        namespace: current.name,
        policy: Some(policy),
        replaces_host_limits: true,
        replaces_plan_user: true,
        preset: args.flags.preset.clone().unwrap_or_default(),
        expected_version: Some(current.version),
        dry_run: args.dry_run,
        ..Default::default()
    };
    let reply = client.set_policy(&RequestId::fresh(), request).await;
    let headline = if args.dry_run {
        "Dry run: this policy was not stored."
    } else {
        "Policy set."
    };
    render::change(ctx.format(), reply.map_err(failure)?, headline)
}

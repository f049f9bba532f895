//! The subcommands. Each module defines the arguments and implementation of one command family.

mod apply;
pub(crate) mod cluster;
pub(crate) mod completion;
#[cfg(feature = "server")]
pub(crate) mod config;
pub(crate) mod configuration;
pub(crate) mod engine;
#[cfg(feature = "failpoints")]
pub(crate) mod failpoints;
#[cfg(feature = "openstack")]
mod heat;
pub(crate) mod help;
mod id_check;
mod login;
pub(crate) mod manual;
mod namespaces;
#[cfg(not(feature = "server"))]
mod no_server;
mod output;
mod plan;
mod policy;
pub(crate) mod provider;
pub(crate) mod resource;
mod review;
mod root;
mod secret;
#[cfg(feature = "server")]
pub(crate) mod serve;
#[cfg(feature = "server")]
pub(crate) mod settings;
pub(crate) mod stack;
pub(crate) mod tls;
pub(crate) mod tofu;
pub(crate) mod token;
pub(crate) mod ui;
pub(crate) mod up;
pub(crate) mod validate;
pub(crate) mod version;
mod webhook;

use std::time::Duration;

use clap::Subcommand;

use crate::context::CliContext;
use crate::exit::Outcome;
use crate::limits::TemplateLimits;

#[cfg(not(feature = "server"))]
pub(crate) use no_server::{config, heat, serve, settings};
pub(crate) use root::Cli;

/// Top-level subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the changes that a template or .tf files require
    Plan(plan::PlanArgs),
    /// Show a plan, ask for confirmation, and apply exactly that plan
    Apply(apply::Apply),
    /// Show the plan to delete a stack, ask for confirmation, and apply it
    Destroy(apply::Destroy),
    /// List, approve, reject and apply the plans that await a review
    #[command(subcommand)]
    Review(review::Review),
    /// Print the outputs of a stack
    Output(output::Output),
    /// Create or update a stack from a template without a plan, and wait
    Up(up::Up),
    /// Run a cluster member
    Serve(Box<serve::Serve>),
    /// Validate or generate a member configuration file
    #[command(subcommand)]
    Config(config::Config),
    /// Validate a template or a directory of .tf files, and report all problems with their line and
    /// column
    Validate(validate::Validate),
    /// Install the modules and providers that a directory of .tf files needs
    Init(configuration::Init),
    /// Evaluate expressions of the Terraform language
    Console(configuration::Console),
    /// List, inspect, check, pause and roll back stacks
    #[command(subcommand)]
    Stack(stack::Stack),
    /// Inspect, retry and signal the resources of a stack
    #[command(subcommand)]
    Resource(resource::Resource),
    /// Manage the cluster and its members
    #[command(subcommand)]
    Cluster(cluster::Cluster),
    /// Open the web UI in a browser
    Ui(ui::Ui),
    /// Manage the engines that execute actions
    #[command(subcommand)]
    Engine(engine::Engine),
    /// Inspect resource types and install providers
    #[command(subcommand)]
    Provider(provider::Provider),
    /// Move live stacks from or to OpenStack Heat
    #[cfg(any(feature = "openstack", not(feature = "server")))]
    #[command(subcommand)]
    Heat(heat::Heat),
    /// Manage the policies of namespaces
    #[command(subcommand)]
    Namespace(policy::Namespace),
    /// Manage the write-only credentials of a namespace
    #[command(subcommand)]
    Secret(secret::Secret),
    /// Manage the webhooks that receive a namespace's notifications
    #[command(subcommand)]
    Webhook(webhook::Webhook),
    /// Manage access tokens
    #[command(subcommand)]
    Token(token::Token),
    /// Sign in through the cluster's identity provider
    Login(login::Login),
    /// Delete the saved login for the cluster, and revoke its refresh token
    Logout(login::Logout),
    /// Show your identity and roles in the cluster
    #[command(name = "whoami")]
    WhoAmI(token::WhoAmI),
    /// Create and inspect TLS certificates for members and clients
    #[command(subcommand, args = tls::hidden_connection_args())]
    Tls(tls::Tls),
    /// Generate a shell completion script
    Completion(completion::Completion),
    /// Write man pages to a directory
    #[command(hide = true)]
    Manual(manual::Manual),
    /// Print the version
    Version(version::Version),
    /// List the failpoints at which a member can be crashed or paused
    #[cfg(feature = "failpoints")]
    #[command(hide = true)]
    Failpoints(failpoints::Failpoints),
}

impl Command {
    /// Returns the request timeout, if `--timeout` was given after the command name.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Up(_) | Self::Serve(_) | Self::Validate(_) | Self::Tls(_) => None,
            Self::Config(_) | Self::Manual(_) | Self::Version(_) => None,
            #[cfg(feature = "failpoints")]
            Self::Failpoints(_) => None,
            Self::Completion(_) => Some(completion::LOOKUP_TIMEOUT),
            Self::Plan(_) | Self::Apply(_) | Self::Init(_) | Self::Console(_) => None,
            Self::Destroy(destroy) => destroy.limit.timeout,
            Self::Review(review) => review.call_timeout(),
            Self::Output(output) => output.limit.timeout,
            Self::Stack(stack) => stack.call_timeout(),
            Self::Resource(resource) => resource.call_timeout(),
            Self::Cluster(cluster) => cluster.call_timeout(),
            Self::Engine(engine) => engine.call_timeout(),
            Self::Provider(provider) => provider.call_timeout(),
            #[cfg(any(feature = "openstack", not(feature = "server")))]
            Self::Heat(heat) => heat.call_timeout(),
            Self::Namespace(namespace) => namespace.call_timeout(),
            Self::Secret(secret) => secret.call_timeout(),
            Self::Webhook(webhook) => webhook.call_timeout(),
            Self::Token(token) => token.call_timeout(),
            Self::Login(login) => login.limit.timeout,
            Self::Logout(_) => None,
            Self::WhoAmI(whoami) => whoami.limit.timeout,
            Self::Ui(ui) => ui.limit.timeout,
        }
    }

    /// Returns the template limits, if the command submits a template.
    pub(crate) fn template_limits(&self) -> Option<TemplateLimits> {
        match self {
            Self::Plan(plan) => Some(plan.change.selection.inputs.limits),
            Self::Apply(apply) => Some(apply.change.selection.inputs.limits),
            Self::Destroy(destroy) => Some(destroy.selection.inputs.limits),
            Self::Up(up) => Some(up.inputs.limits),
            Self::Stack(stack) => stack.template_limits(),
            _ => None,
        }
    }

    /// Returns whether the command accepts `-o terraform-json` and `-o markdown`.
    pub(crate) fn prints_plan(&self) -> bool {
        matches!(
            self,
            Self::Plan(_) | Self::Review(review::Review::Show { .. })
        )
    }

    /// Returns `true` if `--json` was given.
    pub(crate) fn has_json_flag(&self) -> bool {
        match self {
            Self::Plan(plan) => plan.change.selection.json,
            Self::Apply(apply) => apply.change.selection.json,
            Self::Destroy(destroy) => destroy.selection.json,
            Self::Output(output) => output.json,
            Self::Validate(validate) => validate.json,
            _ => false,
        }
    }

    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        match self {
            Self::Plan(plan) => plan.run(ctx).await,
            Self::Apply(apply) => apply.run(ctx).await,
            Self::Destroy(destroy) => destroy.run(ctx).await,
            Self::Review(review) => review.run(ctx).await,
            Self::Output(output) => output.run(ctx).await,
            Self::Up(up) => up.run(ctx).await,
            Self::Serve(serve) => serve.run(ctx).await,
            Self::Config(config) => config.run(ctx).await,
            Self::Validate(validate) => validate.run(ctx),
            Self::Init(init) => init.run(ctx),
            Self::Console(console) => console.run(ctx),
            Self::Stack(stack) => stack.run(ctx).await,
            Self::Resource(resource) => resource.run(ctx).await,
            Self::Cluster(cluster) => cluster.run(ctx).await,
            Self::Engine(engine) => engine.run(ctx).await,
            Self::Provider(provider) => provider.run(ctx).await,
            #[cfg(any(feature = "openstack", not(feature = "server")))]
            Self::Heat(heat) => heat.run(ctx).await,
            Self::Tls(tls) => tls.run(ctx),
            Self::Namespace(namespace) => namespace.run(ctx).await,
            Self::Secret(secret) => secret.run(ctx).await,
            Self::Webhook(webhook) => webhook.run(ctx).await,
            Self::Token(token) => token.run(ctx).await,
            Self::Login(login) => login.run(ctx).await,
            Self::Logout(logout) => logout.run(ctx).await,
            Self::WhoAmI(whoami) => whoami.run(ctx).await,
            Self::Ui(ui) => ui.run(ctx).await,
            Self::Completion(completion) => completion.run(ctx).await,
            Self::Manual(manual) => manual.run(),
            Self::Version(version) => version.run(ctx),
            #[cfg(feature = "failpoints")]
            Self::Failpoints(failpoints) => failpoints.run(),
        }
    }
}

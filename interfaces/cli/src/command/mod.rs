//! The commands, one file per family: what each takes, and what it calls.

pub(crate) mod change;
pub(crate) mod cluster;
pub(crate) mod completion;
pub(crate) mod config;
pub(crate) mod down;
pub(crate) mod engine;
#[cfg(feature = "failpoints")]
pub(crate) mod failpoints;
pub(crate) mod manual;
mod namespaces;
pub(crate) mod provider;
pub(crate) mod resource;
mod root;
pub(crate) mod serve;
pub(crate) mod settings;
pub(crate) mod stack;
pub(crate) mod tls;
pub(crate) mod token;
pub(crate) mod ui;
pub(crate) mod up;
pub(crate) mod validate;
pub(crate) mod version;

use std::time::Duration;

use clap::Subcommand;

use crate::call::Call;
use crate::exit::Outcome;
use crate::limits::TemplateLimits;

pub(crate) use root::Cli;

/// What to do.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create or update a stack, and follow it until the world matches the template
    Up(up::Up),
    /// Delete a stack, and follow it until it is gone
    Down(down::Down),
    /// Run a member of a cluster
    Serve(Box<serve::Serve>),
    /// The configuration file of a member
    #[command(subcommand)]
    Config(config::Config),
    /// Check a template without a cluster: all problems at once, with line and column
    Validate(validate::Validate),
    /// Work with stacks
    #[command(subcommand)]
    Stack(stack::Stack),
    /// Work with single resources of a stack
    #[command(subcommand)]
    Resource(resource::Resource),
    /// Look at and change the members of the cluster
    #[command(subcommand)]
    Cluster(cluster::Cluster),
    /// Look at stacks and the cluster in a browser
    Ui(ui::Ui),
    /// Look at the engines that carry out actions
    #[command(subcommand)]
    Engine(engine::Engine),
    /// Resource types and their properties
    #[command(subcommand)]
    Provider(provider::Provider),
    /// Access tokens: who else may use the cluster, and for what
    #[command(subcommand)]
    Token(token::Token),
    /// Say as whom the cluster takes you, and what you may do
    #[command(name = "whoami")]
    WhoAmI(token::WhoAmI),
    /// Make and explain the certificates with which members and clients know each other
    #[command(subcommand, args = tls::of_calls())]
    Tls(tls::Tls),
    /// Print a completion script for a shell
    Completion(completion::Completion),
    /// Write the man pages into a directory
    #[command(hide = true)]
    Manual(manual::Manual),
    /// Print the version
    Version(version::Version),
    /// Print the names of the points at which a member can be made to die or to wait
    #[cfg(feature = "failpoints")]
    #[command(hide = true)]
    Failpoints(failpoints::Failpoints),
}

impl Command {
    /// The limit of one call, if given after the command's name.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Up(_) | Self::Serve(_) | Self::Validate(_) | Self::Tls(_) => None,
            Self::Config(_) | Self::Manual(_) | Self::Version(_) => None,
            #[cfg(feature = "failpoints")]
            Self::Failpoints(_) => None,
            Self::Completion(_) => Some(completion::PATIENCE),
            Self::Down(down) => down.limit.timeout,
            Self::Stack(stack) => stack.call_timeout(),
            Self::Resource(resource) => resource.call_timeout(),
            Self::Cluster(cluster) => cluster.call_timeout(),
            Self::Engine(engine) => engine.call_timeout(),
            Self::Provider(provider) => provider.call_timeout(),
            Self::Token(token) => token.call_timeout(),
            Self::WhoAmI(whoami) => whoami.limit.timeout,
            Self::Ui(ui) => ui.limit.timeout,
        }
    }

    /// The bounds of the template that it submits, if it does.
    pub(crate) fn template_limits(&self) -> Option<TemplateLimits> {
        match self {
            Self::Up(up) => Some(up.inputs.limits),
            Self::Stack(stack) => stack.template_limits(),
            _ => None,
        }
    }

    /// Does it.
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        match self {
            Self::Up(up) => up.run(call).await,
            Self::Down(down) => down.run(call).await,
            Self::Serve(serve) => serve.run(call).await,
            Self::Config(config) => config.run(call).await,
            Self::Validate(validate) => validate.run(call),
            Self::Stack(stack) => stack.run(call).await,
            Self::Resource(resource) => resource.run(call).await,
            Self::Cluster(cluster) => cluster.run(call).await,
            Self::Engine(engine) => engine.run(call).await,
            Self::Provider(provider) => provider.run(call).await,
            Self::Tls(tls) => tls.run(call),
            Self::Token(token) => token.run(call).await,
            Self::WhoAmI(whoami) => whoami.run(call).await,
            Self::Ui(ui) => ui.run(call).await,
            Self::Completion(completion) => completion.run(call).await,
            Self::Manual(manual) => manual.run(),
            Self::Version(version) => version.run(call),
            #[cfg(feature = "failpoints")]
            Self::Failpoints(failpoints) => failpoints.run(),
        }
    }
}

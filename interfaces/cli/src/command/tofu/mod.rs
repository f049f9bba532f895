//! The OpenTofu-compatible command line. `anneal_tofu` parses the arguments, and this module
//! translates each command to Anneal's own commands.

mod edit;
mod fmt;
mod inspect;

use std::path::Path;

use anneal_client::StackName;
use anneal_tfconfig::identity::Choice;
use anneal_tofu::command::VariableOption;
use anneal_tofu::{Command, Invocation, Mode};
use clap::{CommandFactory as _, FromArgMatches as _};

use super::Cli;
use super::configuration::{self, Variables};
use crate::context::{CliContext, Session};
use crate::embedded::{Embedded, Purpose};
use crate::exit::{Failure, Outcome};
use crate::output::Out;

/// A compatible command that runs in the directory of the root module.
pub(super) struct Tofu<'a> {
    pub(super) ctx: &'a CliContext,
    pub(super) mode: Mode,
    pub(super) variables: Variables,
}

pub(crate) async fn run(ctx: &CliContext, invocation: Invocation) -> Outcome {
    let (mode, variables) = (invocation.mode, Variables(invocation.variables));
    let tofu = Tofu {
        ctx,
        mode,
        variables,
    };
    match invocation.command {
        Command::Help(name) => print(&anneal_tofu::help(mode.program, name.as_deref())),
        Command::Version => print(&anneal_tofu::version::text(mode)),
        Command::Init(init) => tofu.run_native("init", ".", &init.native).await,
        Command::Validate => tofu.run_native("validate", ".", &[]).await,
        Command::Console => tofu.run_native("console", ".", &[]).await,
        Command::Plan(plan) => tofu.run_native("plan", ".", &plan.native).await,
        Command::Apply(apply) => {
            let command = if apply.request_review {
                "plan"
            } else {
                "apply"
            };
            let path = apply.saved_plan.unwrap_or(".".into());
            tofu.run_native(command, &path.to_string_lossy(), &apply.native)
                .await
        }
        Command::Output(_) | Command::Workspace(_) | Command::ForceUnlock => {
            tofu.with_stack(Purpose::RequestOnly, async |_, _| Ok(()))
                .await?;
            Err(Failure::new("this command is not supported"))
        }
        Command::Inspect(command) => inspect::run(&tofu, command).await,
        Command::Edit(edit) => edit::run(&tofu, edit).await,
        Command::Fmt(arguments) => fmt::run(&arguments),
    }
}

/// Parses `words` as Anneal's own command line.
pub(crate) fn parse_native(words: Vec<String>) -> Outcome<Cli> {
    let root = Cli::command().no_binary_name(true);
    let matches = root.try_get_matches_from(words);
    let cli = matches.and_then(|mut matches| Cli::from_arg_matches_mut(&mut matches));
    cli.map_err(|error| {
        // The paragraphs after the first describe the usage of Anneal's own command.
        let text = error.to_string();
        let problem = text.split("\n\n").next().unwrap_or_default();
        Failure::Usage(problem.trim_start_matches("error: ").to_owned())
    })
}

fn print(text: &str) -> Outcome {
    let mut out = Out::new();
    out.text(text).and_then(|()| out.finish())
}

impl Tofu<'_> {
    /// Builds Anneal's own `command` for `path`, with `flags` and this command's variables.
    pub(super) fn native(
        &self,
        command: &str,
        path: &str,
        flags: &[String],
    ) -> Outcome<super::Command> {
        let mut words = vec![command.to_owned()];
        words.extend_from_slice(flags);
        words.extend(self.variables.0.iter().map(|option| match option {
            VariableOption::Assignment(text) => format!("--var={text}"),
            VariableOption::File(path) => format!("--var-file={}", path.display()),
        }));
        words.extend((!self.mode.color).then(|| "--no-color".to_owned()));
        words.extend(["--".to_owned(), path.to_owned()]);
        Ok(parse_native(words)?.command)
    }

    async fn run_native(&self, command: &str, path: &str, flags: &[String]) -> Outcome {
        Box::pin(self.native(command, path, flags)?.run(self.ctx)).await
    }

    /// Runs `operation` on the stack of the configuration. Returns `None` if the stack does not
    /// exist, which corresponds to an empty state.
    pub(super) async fn with_stack<T>(
        &self,
        purpose: Purpose,
        operation: impl AsyncFnOnce(&Session, &StackName) -> Outcome<T>,
    ) -> Outcome<Option<T>> {
        let ctx = self.ctx;
        let identity = configuration::identify(ctx, Path::new("."), &self.variables)?;
        if !ctx.has_endpoints() && !Embedded::exists() {
            return Ok(None);
        }
        let session = ctx.open(purpose).await?;
        let outcome = async {
            let (client, choice) = (&session.client, Choice::ByIdentity);
            let found = configuration::select_stack(client, ctx.namespace(), &identity, &choice);
            let found = found.await?;
            if !found.exists {
                return Ok(None);
            }
            operation(&session, &ctx.stack(&found.name)).await.map(Some)
        }
        .await;
        session.close().await;
        outcome
    }
}

//! Lets other crates run a shell command under the guard, a helper process that kills the command
//! if the engine dies or loses its lease.

use std::path::PathBuf;

use crate::call::CallContext;
use crate::command_log::CommandLog;
use crate::companion::Companion;
use crate::failure::Failure;
use crate::guard::{self, GuardedCommand, Termination};
use crate::process_id::{INSTANCE_VARIABLE, TOKEN_VARIABLE};

/// A command with side effects. The command is killed when the call is cancelled, or when the
/// engine dies or loses its lease.
#[derive(Clone, Debug)]
pub struct ShellCommand {
    /// The program and the arguments that precede `script`. Empty for `sh -c`.
    pub interpreter: Vec<String>,
    /// The script to run, which is passed to the interpreter as the last argument.
    pub script: String,
    /// Variables to add to the engine's environment.
    pub environment: Vec<(String, String)>,
    /// Defaults to the working directory of the engine.
    pub working_directory: Option<PathBuf>,
}

/// The result of a [`ShellCommand`].
#[derive(Clone, Debug)]
pub struct ShellExit {
    /// Describes an unsuccessful exit, as in `exited with status 1`.
    pub error: Option<String>,
    /// The last part of the command's output, with standard output and standard error interleaved.
    pub output: String,
    /// The names of the background processes that were killed when the command exited.
    pub killed: Vec<String>,
}

impl ShellCommand {
    /// Runs the command under a lock, so that only one command runs for this resource instance on
    /// this host at a time.
    pub async fn run(self, companion: &Companion, ctx: &CallContext) -> Result<ShellExit, Failure> {
        self.run_with_log(companion, ctx, None).await
    }

    /// Like [`Self::run`], but also writes the output to `log` while the command runs. The secrets
    /// of `log` are masked in [`ShellExit::output`] too.
    pub async fn run_with_log(
        self,
        companion: &Companion,
        ctx: &CallContext,
        log: Option<&CommandLog>,
    ) -> Result<ShellExit, Failure> {
        // Redirect stdout to stderr, because the guard process returns the tail of stderr only.
        let mut program = vec!["sh".to_owned(), "-c".to_owned()];
        if self.interpreter.is_empty() {
            program.push(format!("exec >&2; {}", self.script));
        } else {
            program.extend(["exec \"$@\" >&2".to_owned(), "sh".to_owned()]);
            program.extend(self.interpreter);
            program.push(self.script);
        }
        let markers = [
            (INSTANCE_VARIABLE, ctx.instance_id.clone()),
            (TOKEN_VARIABLE, ctx.fencing_token.to_string()),
            ("ANNEAL_STACK", ctx.stack.to_string()),
            ("ANNEAL_RESOURCE", ctx.resource.to_string()),
        ];
        let mut environment = self.environment;
        environment.extend(markers.map(|(name, value)| (name.to_owned(), value)));
        let command = GuardedCommand {
            program,
            environment,
            working_directory: self.working_directory,
            timeout: None,
            exclusive: true,
            log: log.map(CommandLog::target),
            failure_marker: None,
        };
        let exit = guard::run(companion, ctx, command).await?;
        Ok(ShellExit {
            error: match exit.termination {
                Termination::Exited(0) => None,
                Termination::Exited(code) => Some(format!("exited with status {code}")),
                Termination::Signalled(signal) => Some(format!("was killed by signal {signal}")),
                Termination::TimedOut { .. } => Some(crate::TIMED_OUT.to_owned()),
            },
            output: exit.error_tail,
            killed: exit.background.into_iter().map(|it| it.name).collect(),
        })
    }
}

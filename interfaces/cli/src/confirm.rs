//! Asks the operator to confirm a change on the terminal.
//!
//! Questions go to standard error, so that standard output stays usable in a pipeline.

use std::io::{self, IsTerminal as _, Write as _};

use anneal_operations::options::{Execution, WaitMode};
use anneal_operations::session::Session;
use clap::Args;
use rustix::process::getpgrp;
use rustix::termios::tcgetpgrp;

use crate::cli::OutputFormat;
use crate::context::CliContext;
use crate::exit::{Failure, Outcome};
use crate::output::{self, Out, text};

/// The `--yes` flag of commands that may ask for confirmation.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Confirmation {
    /// Do not ask for confirmation
    #[arg(short, long, alias = "auto-approve")]
    pub(crate) yes: bool,
}

impl Confirmation {
    /// Returns the options of a command that asks nothing but its confirmation.
    pub(crate) fn execution(self, wait_mode: WaitMode) -> Execution {
        Execution {
            is_approved: self.yes,
            allows_input: false,
            wait_mode,
        }
    }

    /// Prints `description`, which shows the user what they are about to confirm.
    ///
    /// With JSON output, prints to standard error instead, or prints nothing if `--yes` was given.
    pub(crate) fn show(self, ctx: &CliContext, description: &str) -> Outcome {
        if ctx.format() == OutputFormat::Json {
            if !self.yes {
                output::note(description.trim_end());
            }
            return Ok(());
        }
        let mut out = Out::new();
        let separator = if self.yes { "\n" } else { "" };
        let printed = out.text(description).and_then(|()| out.text(separator));
        // Treat a closed pipe as an error here. Elsewhere a closed pipe exits with code 0, which
        // would wrongly signal that the change was applied.
        printed
            .and_then(|()| out.finish())
            .map_err(|_| Failure::new("cannot write to standard output; nothing was changed"))
    }

    /// Succeeds if `--yes` was given, or if the operator answers `question` with `yes`.
    pub(crate) async fn require(self, session: &dyn Session, question: &str) -> Outcome {
        if self.yes {
            return Ok(());
        }
        if !io::stdin().is_terminal() {
            return Err(Failure::with_hint(
                "cannot ask for confirmation without a terminal; nothing was changed",
                "to proceed without confirmation, pass --yes",
            ));
        }
        let prompt = format!("\n{}\nType 'yes' to continue: ", text::printable(question));
        let answer = tokio::task::spawn_blocking(move || read_answer(&prompt));
        let answer = session.unless_interrupted(answer).await;
        // End the line on which the terminal has echoed `^C`.
        match answer.inspect_err(|_| output::note("")) {
            Ok(Ok(Ok(answer))) if answer.trim().eq_ignore_ascii_case("yes") => Ok(()),
            _ => Err(Failure::new("cancelled; nothing was changed")),
        }
    }
}

/// Prints `prompt`, and returns the line that the operator types. Fails on Ctrl-C, and at the end of
/// the input.
pub(crate) async fn read_line(session: &dyn Session, prompt: &str) -> Outcome<String> {
    let prompt = text::printable(prompt).into_owned();
    let line = tokio::task::spawn_blocking(move || read_answer(&prompt));
    let line = session.unless_interrupted(line).await;
    match line.inspect_err(|_| output::note("")) {
        // Without a newline, the input has ended before the operator submitted the line.
        Ok(Ok(Ok(line))) if line.ends_with('\n') => Ok(line),
        _ => Err(Failure::new("cancelled; nothing was changed")),
    }
}

fn read_answer(prompt: &str) -> io::Result<String> {
    io::stderr().write_all(prompt.as_bytes())?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    io::stderr().write_all(b"\n")?;
    Ok(answer)
}

/// Returns `true` if an operator can see and answer a prompt: standard input and standard error are
/// terminals, and the process is in the foreground.
///
/// Checking standard input is not enough. A script may inherit the terminal while capturing the
/// output or running in the background. A command whose prompt is optional must not block such a
/// script.
pub(crate) fn is_attended() -> bool {
    let is_background = tcgetpgrp(io::stdin()).is_ok_and(|group| group != getpgrp());
    io::stdin().is_terminal() && io::stderr().is_terminal() && !is_background
}

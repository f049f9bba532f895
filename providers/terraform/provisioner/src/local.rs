//! The `local-exec` provisioner.

use std::collections::BTreeMap;
use std::path::Path;

use anneal_provider_core::{CallContext, Companion, Failure, ShellCommand};
use serde::Deserialize;

use crate::transcript::Transcript;

#[derive(Deserialize)]
pub(crate) struct LocalExec {
    command: String,
    #[serde(default)]
    interpreter: Vec<Option<String>>,
    #[serde(default)]
    environment: BTreeMap<String, Option<String>>,
    #[serde(default)]
    working_dir: String,
    /// Omits the command from the output.
    #[serde(default)]
    quiet: bool,
}

impl LocalExec {
    pub(crate) async fn run(
        self,
        companion: &Companion,
        ctx: &CallContext,
        directory: &Path,
        transcript: &mut Transcript,
    ) -> Result<(), Failure> {
        if self.command.is_empty() {
            return Err(Failure::refused("`command` is empty"));
        }
        if !self.quiet {
            transcript.push(format!("$ {}\n", self.command.trim_end()).as_bytes());
        }
        let variables = self.environment.into_iter();
        let variables = variables.filter_map(|(name, value)| Some((name, value?)));
        let command = ShellCommand {
            interpreter: self.interpreter.into_iter().flatten().collect(),
            script: self.command,
            environment: variables.collect(),
            working_directory: Some(directory.join(self.working_dir)),
        };
        let exit = (command.run_with_log(companion, ctx, transcript.log())).await?;
        transcript.push_logged(exit.output.as_bytes());
        if !exit.killed.is_empty() {
            ctx.remark(&format!(
                "local-exec: killed background processes when the command exited ({}); start \
                 them with `setsid` to keep them running",
                exit.killed.join(", ")
            ));
        }
        match exit.error {
            Some(error) => Err(Failure::refused(format!("the command {error}"))),
            None => Ok(()),
        }
    }
}

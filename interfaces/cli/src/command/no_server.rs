//! Replaces the commands that need a member's code in the client. Each module has the name of the
//! module that it replaces.
//!
//! The commands stay listed and accept any arguments, so that their error names the real problem.

use crate::context::CliContext;
use crate::exit::Outcome;
use crate::no_server::unavailable;

const HELP: &str = "This build is only a client. The command needs the full build.";

/// Defines a command that fails to do `$task`.
macro_rules! unavailable_command {
    ($name:ident, $task:literal) => {
        #[derive(Debug, clap::Args)]
        #[command(after_help = super::HELP)]
        pub(crate) struct $name {
            #[arg(hide = true, allow_hyphen_values = true)]
            arguments: Vec<std::ffi::OsString>,
        }

        impl $name {
            pub(crate) async fn run(self, _: &super::CliContext) -> super::Outcome {
                Err(super::unavailable($task, None))
            }
        }
    };
}

/// Like `unavailable_command`, for a command with subcommands.
macro_rules! unavailable_group {
    ($name:ident, $task:literal) => {
        #[derive(Debug, clap::Subcommand)]
        #[command(after_help = super::HELP)]
        pub(crate) enum $name {
            #[command(external_subcommand)]
            Any(Vec<String>),
        }

        impl $name {
            pub(crate) async fn run(self, _: &super::CliContext) -> super::Outcome {
                Err(super::unavailable($task, None))
            }
        }
    };
}

pub(crate) mod serve {
    unavailable_command!(Serve, "run a member");
}

pub(crate) mod config {
    unavailable_group!(Config, "work with the configuration of a member");
}

pub(crate) mod heat {
    unavailable_group!(Heat, "move stacks from or to Heat");

    impl Heat {
        pub(crate) fn call_timeout(&self) -> Option<std::time::Duration> {
            None
        }
    }
}

pub(crate) mod settings {
    use std::ffi::OsString;

    pub(crate) fn merge_into_arguments(words: Vec<OsString>) -> Result<Vec<OsString>, String> {
        Ok(words)
    }
}

pub(super) mod backup {
    use super::{CliContext, Outcome, unavailable};

    unavailable_command!(Inspect, "read a backup");
    unavailable_command!(Restore, "restore a backup");
    unavailable_command!(Recover, "recover a member");

    #[derive(Debug, clap::Args)]
    #[command(after_help = super::HELP)]
    pub(crate) struct Backup {
        /// Output file
        file: std::path::PathBuf,

        #[command(flatten)]
        pub(crate) limit: crate::cli::RequestTimeout,
    }

    impl Backup {
        /// Fails, because a backup is kept only after it has been verified.
        pub(crate) async fn run(self, _: &CliContext, _: &anneal_client::Client) -> Outcome {
            Err(unavailable("take and verify a backup", None))
        }
    }
}

pub(super) mod template {
    use super::{CliContext, Outcome, unavailable};
    use crate::cli::TemplateInputs;

    pub(crate) fn validate(_: &CliContext, file: &std::path::Path, _: &TemplateInputs) -> Outcome {
        let plan = format!(
            "have a cluster check the template with `anneal plan {}`",
            file.display()
        );
        Err(unavailable("validate a template", Some(&plan)))
    }
}

//! `anneal manual`: generates a man page for each command, for use in packaging.

use std::path::PathBuf;

use clap::{Args, CommandFactory};

use crate::command::Cli;
use crate::exit::{Failure, Outcome};

/// Arguments of `anneal manual`.
#[derive(Debug, Args)]
pub(crate) struct Manual {
    /// Output directory, created if it does not exist
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

impl Manual {
    pub(crate) fn run(self) -> Outcome {
        let directory = &self.directory;
        let written = std::fs::create_dir_all(directory)
            .and_then(|()| clap_mangen::generate_to(Cli::command(), directory));
        written.map_err(|error| {
            Failure::new(format!("cannot write to {}: {error}", directory.display()))
        })
    }
}

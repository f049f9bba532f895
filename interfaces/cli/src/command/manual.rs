//! `anneal manual`: the man pages, one for each command. For packages.

use std::path::PathBuf;

use clap::{Args, CommandFactory};

use crate::command::Cli;
use crate::exit::{Failure, Outcome};

/// Writes man pages.
#[derive(Debug, Args)]
pub(crate) struct Manual {
    /// Where to; made if it is not there
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

impl Manual {
    /// Does it.
    pub(crate) fn run(self) -> Outcome {
        let directory = &self.directory;
        let written = std::fs::create_dir_all(directory)
            .and_then(|()| clap_mangen::generate_to(Cli::command(), directory));
        written.map_err(|error| {
            Failure::refused(format!("cannot write to {}: {error}", directory.display()))
        })
    }
}

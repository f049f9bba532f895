//! Standalone binary for the command guard and the process supervisor, for programs that embed an
//! engine but do not call `companion_main` from their own `main`.

use std::process::ExitCode;

fn main() -> ExitCode {
    anneal_provider::companion_main().unwrap_or_else(|| {
        eprintln!("anneal-companion is started by an engine and cannot be run directly");
        ExitCode::from(2)
    })
}

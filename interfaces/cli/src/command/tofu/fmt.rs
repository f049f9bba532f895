//! `fmt`.

use std::io::{self, IsTerminal as _};

use anneal_tf_compatible_cli::command::Fmt;

use crate::exit::{Failure, Outcome};
use crate::output::{Out, note};

pub(super) fn run(arguments: &Fmt) -> Outcome {
    let report = anneal_tf_compatible_cli::fmt::run(arguments, io::stdin());
    let mut out = Out::new();
    // Editors and `patch` need the exact bytes.
    if io::stdout().is_terminal() {
        out.text(&report.output.replace("\r\n", "\n"))?;
    } else {
        out.bytes(report.output.as_bytes())?;
    }
    out.finish()?;
    for error in &report.errors {
        note(&error.to_string());
    }
    match report.exit_code() {
        0 => Ok(()),
        code => Err(Failure::Silent(code)),
    }
}

//! Starts the stream of JSON lines of `plan -json`, `apply -json` and `destroy -json`.

use anneal_tf_compatible_cli::{Command, Invocation};

use crate::exit::{Failure, Outcome};
use crate::output::stream;

/// Does nothing if the command prints no stream.
pub(crate) fn start_stream(invocation: &Invocation) -> Outcome {
    let flags = match &invocation.command {
        Command::Plan(plan) if invocation.mode.json => &plan.native,
        Command::Apply(apply) if invocation.mode.json => &apply.native,
        _ => return Ok(()),
    };
    stream::enable()?;
    anneal_tf_workdir::run::report_as_json(stream::diagnostic);
    if flags.iter().any(|flag| flag == "--request-review") {
        return Err(Failure::with_hint(
            "-json cannot be combined with -request-review",
            "request the review without -json, then run `show -json -review=ID`",
        ));
    }
    Ok(())
}

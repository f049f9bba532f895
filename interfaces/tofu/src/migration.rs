//! Notices that a directory's backend has changed since the last `init`.
//!
//! Another backend selects another stack, so an edited `key` would create every object again. As in
//! OpenTofu, the user confirms the change with `init -reconfigure`.
//!
//! Scripts pass `-migrate-state` or `-force-copy` to every `init`, where the flags do nothing unless
//! the backend has changed. Anneal moves a stack only through a plan, so a real move is refused.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use anneal_output::exit::{Failure, Outcome};
use anneal_tfconfig::identity::data_dir;

use crate::Program;
use crate::command::Init;
use crate::workspace::write;

/// The file in the data directory that names the backend of the last `init`.
const RECORD: &str = "anneal-initialized";

/// Fails if the last `init` selected another backend than the one that `backend` returns. An empty
/// digest stands for no backend, or for unknown settings.
pub fn check(program: Program, backend: impl FnOnce() -> String) -> Outcome {
    let path = data_dir().join(RECORD);
    let previous = match fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        read => {
            read.map_err(|error| Failure::new(format!("cannot read {}: {error}", path.display())))?
        }
    };
    if previous.is_empty() || ["", &previous].contains(&&*backend()) {
        return Ok(());
    }
    Err(Failure::with_hint(
        "Backend configuration changed since the last `init`; no stack was changed",
        format!(
            "to select another environment, run `{program} init -reconfigure`\n  if the state has \
             moved, then also run `{program} apply -stack=NAME -move-identity`"
        ),
    ))
}

/// Records that `init` has selected `backend`, or fails if its flags do not allow a change.
pub fn record(program: Program, backend: &str, init: &Init) -> Outcome {
    let path = data_dir().join(RECORD);
    let has_moved = || match fs::read_to_string(&path) {
        Ok(previous) => previous != backend,
        Err(_) => {
            let traces = [".anneal", "terraform.tfstate", "terraform.tfstate.d"].map(Path::new);
            traces.iter().any(|trace| trace.exists())
                || data_dir().join("terraform.tfstate").exists()
        }
    };
    if init.migrate_state && has_moved() {
        return Err(Failure::with_hint(
            "the backend may have changed, but `init` cannot migrate a state; no state was moved",
            format!(
                "run `{program} init -reconfigure`, and then move the stack with `{program} apply \
                 -stack=NAME -move-identity`, or import Terraform's state with `{program} apply \
                 -import-state=FILE`"
            ),
        ));
    }
    if !init.reconfigure {
        check(program, || backend.to_owned())?;
    }
    write(&path, backend)
}

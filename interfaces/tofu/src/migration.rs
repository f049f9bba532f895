//! Decides whether `init -migrate-state` has a state to move.
//!
//! Scripts pass `-migrate-state` or `-force-copy` to every `init`, where the flags do nothing unless
//! the backend has changed. Anneal moves a stack only through a plan, so a real move is refused.

use std::fs;
use std::path::Path;

use anneal_output::exit::{Failure, Outcome};
use anneal_tfconfig::identity::data_dir;

use crate::Program;
use crate::workspace::write;

/// The file in the data directory that names the backend of the last `init`.
const RECORD: &str = "anneal-initialized";

/// Records that `init` has selected `backend`. With `migrate`, fails instead if the directory has
/// used another backend.
pub fn record(program: Program, backend: &str, migrate: bool) -> Outcome {
    let path = data_dir().join(RECORD);
    let has_moved = || match fs::read_to_string(&path) {
        Ok(previous) => previous != backend,
        Err(_) => {
            let traces = [".anneal", "terraform.tfstate", "terraform.tfstate.d"].map(Path::new);
            traces.iter().any(|trace| trace.exists())
                || data_dir().join("terraform.tfstate").exists()
        }
    };
    if migrate && has_moved() {
        return Err(Failure::with_hint(
            "the backend may have changed, but `init` cannot migrate a state; no state was moved",
            format!(
                "run `{program} init -reconfigure`, and then move the stack with `{program} apply \
                 -stack=NAME -move-identity`, or import Terraform's state with `{program} apply \
                 -import-state=FILE`"
            ),
        ));
    }
    write(&path, backend)
}

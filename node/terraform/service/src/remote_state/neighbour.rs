//! Reads the outputs that another directory keeps in its own local state.
//!
//! A process can have only one embedded member, so a second `anneal` opens that state.

use std::path::Path;
use std::process::{Command, Stdio};

use anneal_definition::source_stack::SourceStack;

use super::backends;

/// Returns the directory and the workspace for which `file` is the default state file, if that
/// directory has local state.
pub(super) fn owner(file: &Path) -> Option<(&Path, &str)> {
    let parent = file
        .parent()
        .filter(|_| file.ends_with("terraform.tfstate"))?;
    let (directory, workspace) = match parent.parent() {
        Some(all) if all.ends_with("terraform.tfstate.d") => {
            (all.parent()?, parent.file_name()?.to_str()?)
        }
        _ => (parent, "default"),
    };
    directory
        .join(".anneal")
        .is_dir()
        .then_some((directory, workspace))
}

/// Returns the outputs of the configuration in `directory`, or `None` if it has no stack. Call this
/// only in the embedded member of the command line. Blocks.
pub(super) fn read(directory: &Path, workspace: &str) -> Result<Option<SourceStack>, String> {
    let pulled = std::env::current_exe().and_then(|program| {
        Command::new(program)
            .args(["tofu", "state", "pull"])
            .current_dir(directory)
            .env("TF_WORKSPACE", workspace)
            .env_remove("TF_CLI_ARGS")
            .env_remove("TF_DATA_DIR")
            .stdin(Stdio::null())
            .output()
    });
    let pulled = pulled.map_err(|error| format!("cannot run `anneal state pull`: {error}"))?;
    if !pulled.status.success() {
        return Err(String::from_utf8_lossy(&pulled.stderr).trim().to_owned());
    }
    let has_state = !pulled.stdout.trim_ascii().is_empty();
    has_state
        .then(|| backends::outputs(&pulled.stdout))
        .transpose()
}

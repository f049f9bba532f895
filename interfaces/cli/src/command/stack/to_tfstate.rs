//! `anneal stack export STACK --tfstate`: exports a stack as a Terraform state file. The file
//! contains secrets and is written atomically.

use std::path::Path;

use anneal_atomic_file::{Durability, Options};
use anneal_client::v1;
use anneal_terraform::state_file::StateFile;
use anneal_tf_state_export::{
    ExportedConfiguration, ExportedOutput, ExportedStack, is_configuration,
};
use serde_json::Value as Json;

use crate::exit::{Failure, Outcome};
use crate::output::{self, Out};

const STILL_MANAGED: &str = "note: this stack still manages these objects. After verifying the \
                             state with `terraform plan`, run `anneal stack abandon`";

/// Converts an exported stack to a Terraform state and writes it to `to`. A partial state
/// is never written.
pub(super) fn export(exported: &[u8], outputs: Vec<v1::Output>, to: &Path) -> Outcome {
    if is_configuration(exported) {
        return export_configuration(exported, to);
    }
    let exported: Json = serde_json::from_slice(exported)
        .map_err(|error| Failure::new(format!("cannot parse the member's response: {error}")))?;
    let stack = ExportedStack::read(&exported).map_err(export_failure)?;
    let previous = read_previous(to, |previous| stack.overwrite_conflict(previous))?;
    let has_previous = previous.is_some();
    let outputs = outputs
        .into_iter()
        .filter(|output| output.error.is_empty())
        .map(|output| ExportedOutput {
            name: output.name,
            json: output.json,
            is_hidden: output.hidden,
        });
    let state = stack
        .to_state(outputs.collect(), previous)
        .map_err(export_failure)?;
    write(&state, to, has_previous)?;
    if !stack.skipped.is_empty() {
        output::note(&format!(
            "note: skipped resources that do not belong to a Terraform provider: {}",
            stack.skipped.join(", ")
        ));
    }
    output::note(STILL_MANAGED);
    Ok(())
}

pub(crate) fn export_failure(error: anneal_tf_state_export::Error) -> Failure {
    Failure::with_hint(error.message, error.hint)
}

/// Fails if the stack `name` was created from a Terraform configuration. Such a stack has no
/// template, so it can be exported only with `--tfstate`.
pub(super) fn require_template(exported: &[u8], name: &str) -> Outcome {
    if is_configuration(exported) {
        return Err(Failure::with_hint(
            format!("stack {name} was applied from a Terraform configuration and has no template"),
            "add --tfstate to export its state",
        ));
    }
    Ok(())
}

/// Like [`export`], for a stack that was applied from a Terraform configuration.
fn export_configuration(exported: &[u8], to: &Path) -> Outcome {
    let mut stack = ExportedConfiguration::read(exported).map_err(export_failure)?;
    let previous = read_previous(to, |previous| stack.overwrite_conflict(previous))?;
    let has_previous = previous.is_some();
    let unknown = std::mem::take(&mut stack.unknown_outputs);
    write(&stack.into_state(previous), to, has_previous)?;
    if !unknown.is_empty() {
        let unknown = unknown.join(", ");
        output::note(&format!(
            "note: skipped outputs that have no value yet: {unknown}"
        ));
    }
    output::note(STILL_MANAGED);
    Ok(())
}

/// Reads the Terraform state file that the export is about to overwrite, if the file exists.
///
/// Fails if the callback `conflict` returns a reason why that state must not be overwritten.
fn read_previous(
    to: &Path,
    conflict: impl FnOnce(&StateFile) -> Option<String>,
) -> Result<Option<StateFile>, Failure> {
    if to == Path::new("-") {
        return Ok(None);
    }
    let previous = match std::fs::read(to) {
        Ok(previous) => StateFile::read(&previous).map_err(|other| {
            let message = format!("refusing to overwrite {}: {}", to.display(), other.message);
            Failure::with_hint(message, "choose another file")
        })?,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => {
            let message = format!("cannot write {}: {error}", to.display());
            return Err(Failure::new(message));
        }
    };
    match conflict(&previous) {
        None => Ok(Some(previous)),
        Some(reason) => Err(Failure::with_hint(
            format!("refusing to overwrite {}: {reason}", to.display()),
            format!(
                "choose another file, or remove objects that no longer exist with `terraform \
                 state rm -state={} ADDRESS`",
                to.display()
            ),
        )),
    }
}

fn write(state: &StateFile, to: &Path, has_previous: bool) -> Outcome {
    let text = state.write();
    let text = text.map_err(|error| Failure::new(error.to_string()))?;
    if to == Path::new("-") {
        let mut out = Out::new();
        out.bytes(text.as_bytes())?;
        out.finish()?;
    } else {
        let written = write_atomically(to, &text, has_previous);
        written.map_err(|error| Failure::new(format!("cannot write {}: {error}", to.display())))?;
        output::note(&format!(
            "wrote {} (contains secrets in plain text; readable only by you)",
            to.display()
        ));
        let push = format!(
            "upload this state with: terraform state push {}",
            to.display()
        );
        // A new file has a new `lineage`, which Terraform pushes only over an empty state.
        output::note(&if has_previous {
            format!("note: if Terraform uses a remote backend, {push}")
        } else {
            format!(
                "note: if Terraform uses an empty remote backend, {push}\n  if the backend has a \
                 state, export onto a file from `terraform state pull` instead"
            )
        });
    }
    Ok(())
}

/// Writes `text` to the file `to` atomically, with owner-only permissions. If `has_previous` is
/// set, first copies the existing file to the same path with `.backup` appended.
fn write_atomically(to: &Path, text: &str, has_previous: bool) -> std::io::Result<()> {
    let file = Options::new(Durability::Content).stage(to, text.as_bytes())?;
    if has_previous {
        let mut backup = to.as_os_str().to_owned();
        backup.push(".backup");
        // Copy rather than rename, so that the original stays in place until the new file replaces
        // it.
        std::fs::copy(to, backup)?;
    }
    file.commit()
}

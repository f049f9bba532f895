//! `anneal stack export STACK --tfstate`: what a stack has, as a state file of Terraform. It has secrets, and is never half written.

use std::io::Write as _;
use std::path::Path;

use anneal_client::v1;
use anneal_terraform::state_file::StateFile;
use serde_json::Value as Json;

use crate::exit::{Failure, Outcome};
use crate::output::{self, Out};
use crate::tfstate::export::{Stack, is_of_others, state};

/// Writes an exported stack as a state file: all of it, or nothing.
pub(super) fn export(exported: &[u8], outputs: Vec<v1::Output>, to: &Path) -> Outcome {
    let exported: Json = serde_json::from_slice(exported)
        .map_err(|error| Failure::refused(format!("the member's answer can't be read: {error}")))?;
    let stack = Stack::read(&exported)?;
    let is_piped = to == Path::new("-");
    let before = match std::fs::read(to) {
        _ if is_piped => None,
        Ok(before) => Some(StateFile::read(&before).map_err(|other| {
            let message = format!("{} is not overwritten: {}", to.display(), other.message);
            Failure::refused_with(message, "name another file")
        })?),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        Err(error) => {
            let message = format!("{} can't be written: {error}", to.display());
            return Err(Failure::refused(message));
        }
    };
    let follows = before.is_some();
    if let Some(why) = before.as_ref().and_then(|it| is_of_others(&stack, it)) {
        return Err(Failure::refused_with(
            format!("{} is not overwritten: {why}", to.display()),
            format!(
                "name another file; what is gone for good leaves this one by: terraform state rm -state={} ADDRESS",
                to.display()
            ),
        ));
    }
    let text = state(&stack, outputs, before)?.write();
    let text = text.map_err(|error| Failure::refused(error.to_string()))?;
    if is_piped {
        let mut out = Out::new();
        out.bytes(text.as_bytes())?;
        out.done()?;
    } else {
        let written = replace(to, &text, follows);
        written.map_err(|error| {
            Failure::refused(format!("{} can't be written: {error}", to.display()))
        })?;
        output::note(&format!(
            "wrote {}: it has secrets in clear, and only you can read it",
            to.display()
        ));
        output::note(&format!(
            "note: where Terraform keeps the state elsewhere (a backend), it takes this one by: terraform state push {}{}",
            // A file that follows no other has a lineage of its own.
            if follows { "" } else { "-force " },
            to.display()
        ));
    }
    if !stack.left_out.is_empty() {
        output::note(&format!(
            "note: left out, since no provider of Terraform has them: {}",
            stack.left_out.join(", ")
        ));
    }
    output::note(
        "note: this stack still manages these objects too. Once `terraform plan` says that all is well: anneal stack abandon",
    );
    Ok(())
}

/// Puts a file in its place once it is whole. Only its owner can read it.
fn replace(to: &Path, text: &str, follows: bool) -> std::io::Result<()> {
    let dir = to.parent().filter(|dir| *dir != Path::new(""));
    let mut file = tempfile::NamedTempFile::new_in(dir.unwrap_or(Path::new(".")))?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    if follows {
        let mut backup = to.as_os_str().to_owned();
        backup.push(".backup");
        // The original stays in its place until the new one takes that.
        std::fs::copy(to, backup)?;
    }
    file.persist(to)?;
    Ok(())
}

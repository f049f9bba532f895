//! Reads the text files of a Terraform configuration.

use std::fs;
use std::path::Path;

use anneal_client::Text;

/// Reads a text file, accepting the UTF-16 encoding and byte order marks that are common on
/// Windows.
pub(crate) fn read_text(path: &Path) -> Result<String, String> {
    let bytes = fs::read(path).map_err(|error| error.to_string())?;
    let bytes = Text::decoded(path.to_string_lossy(), bytes).data;
    let text = str::from_utf8(&bytes).map_err(|error| error.to_string())?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

pub(crate) fn skipped_file_note(path: &Path, reason: &str) -> String {
    format!(
        "skipped {} because it cannot be read: {reason}",
        path.display()
    )
}

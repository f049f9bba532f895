//! Implements `ignore_changes` for files and directories. Reads the current value of each ignored
//! property (content, permissions or owner), so that an update of another property does not revert
//! that value.

use std::io::Read;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::fs_util::error_before_effect;
use super::inspect::{PathEntry, inspect_path};
use anneal_provider_core::failure::Failure;
use anneal_provider_core::ignore::IgnoredPaths;
use anneal_provider_core::request::{PropertyDifference, Values};

/// Maximum size of a file whose content `ignore_changes` can preserve. The content becomes part of
/// the stored properties.
const MAX_CONTENT_BYTES: u64 = 8 << 20;

/// Updates the ignored properties in `applied` to their current values on disk. `differences` lists
/// how the file or directory at `path` differs from `applied`.
pub(super) fn current_properties(
    path: &Path,
    mut applied: Values,
    differences: Vec<PropertyDifference>,
    ignored: &IgnoredPaths,
) -> Result<Values, Failure> {
    for difference in differences {
        let name = difference.path.top().unwrap_or_default();
        let value = match name {
            _ if !ignored.touches(name) => continue,
            "mode" | "owner" | "group" => difference.found,
            // Read the file again, because `differences` holds only an excerpt of the content.
            "content" => read_content(path)?,
            _ => continue,
        };
        applied.insert(name.to_owned(), value);
    }
    Ok(applied)
}

fn read_content(path: &Path) -> Result<Value, Failure> {
    let failed = |error| error_before_effect("cannot read", path, &error);
    let mut content = Vec::new();
    let PathEntry::Open(opened) = inspect_path(path).map_err(failed)? else {
        return Err(Failure::refused(format!(
            "{} is not a file",
            path.display()
        )));
    };
    let mut limited = opened.handle.take(MAX_CONTENT_BYTES + 1);
    limited.read_to_end(&mut content).map_err(failed)?;
    if limited.limit() == 0 {
        return Err(Failure::refused(format!(
            "cannot preserve the current content of {} for `ignore_changes`: the file is larger \
             than {} MiB",
            path.display(),
            MAX_CONTENT_BYTES >> 20
        )));
    }
    Ok(match String::from_utf8(content) {
        Ok(text) => text.into(),
        Err(error) => json!({ "base64": STANDARD.encode(error.as_bytes()) }),
    })
}

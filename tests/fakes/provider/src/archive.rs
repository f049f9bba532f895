//! A data source that writes a file in the working directory, as the real `archive_file` does.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anneal_terraform::value::{Value, ValueExt as _};
use anneal_terraform::wire::DynamicValue;

use crate::objects::text;
use crate::schemas::archive_schema;

/// Writes the text of `source_dir` to `output_path`, if that is set. Returns `None` on an error.
pub(crate) fn write(config: Option<&DynamicValue>) -> Option<()> {
    let archive = Value::from_wire(config, &archive_schema().block.implied_type()).ok()?;
    let Some(path) = text(&archive, "output_path") else {
        return Some(());
    };
    fs::create_dir_all(Path::new(".").join(path).parent()?).ok()?;
    fs::write(path, text(&archive, "source_dir")?).ok()?;
    fs::set_permissions(path, Permissions::from_mode(0o640)).ok()
}

//! Files that the provider reads while it plans, as `helm_release` reads a local chart.
//!
//! An object names a file or a directory in the tag `upload`, or in the `action` of a `rule` with
//! that name. The provider then computes `comment` from the contents.

use std::fs;
use std::path::Path;

use anneal_terraform::value::{Type, Value};

use crate::objects::{set, text};

const NAME: &str = "upload";

pub(crate) fn plan_comment(planned: &mut Value) {
    let rules = planned.get("rule").map_or(&[][..], Value::items);
    let rule = rules.iter().find(|rule| text(rule, "name") == Some(NAME));
    let tag = planned.get("tags").and_then(|tags| tags.get(NAME));
    let Some(path) = tag.or_else(|| rule?.get("action")) else {
        return;
    };
    let comment = match path.as_str() {
        Some(path) => Value::string(describe(Path::new(path))),
        None => Value::unknown(Type::String),
    };
    set(planned, "comment", comment);
}

fn describe(path: &Path) -> String {
    let Ok(entries) = fs::read_dir(path) else {
        return fs::read_to_string(path).unwrap_or_else(|_| "missing".to_owned());
    };
    let entries = entries.flatten();
    let mut parts = Vec::from_iter(entries.map(|entry| {
        format!(
            "{}={}",
            entry.file_name().display(),
            describe(&entry.path())
        )
    }));
    parts.sort();
    format!("[{}]", parts.join(" "))
}

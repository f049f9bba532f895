//! Finds the resources that cannot follow their stack to another host.
//!
//! A provider's state is never rewritten. A resource therefore stays if it stores an absolute path
//! that the new home lacks, or if its object is a file outside the working directory.

use std::io;

use anneal_statemachine::id::{ResourceId, StackId};
use anneal_store::replica::Replica;
use serde_json::Value as Json;

/// The types whose object is a file, with the argument that names the file.
const FILE_TYPES: [(&str, &str); 3] = [
    ("archive_file", "output_path"),
    ("local_file", "filename"),
    ("local_sensitive_file", "filename"),
];

/// Number of resources that are listed under one lock of the replica.
const PAGE: usize = 1_024;

/// `host_directory` is the path with which the stack was planned. This function blocks.
pub(super) fn find(
    replica: &Replica,
    stack: StackId,
    host_directory: &str,
    changes_path: bool,
) -> io::Result<Vec<ResourceId>> {
    let working = format!("{}/configurations/", host_directory.trim_end_matches('/'));
    let (mut staying, mut after) = (Vec::new(), None);
    loop {
        let page = replica.read(|machine| {
            let ids = machine.resources_after(stack, after.as_ref()).take(PAGE);
            let resources = ids.filter_map(|id| machine.resource(id)).map(|resource| {
                let type_name = resource.type_name.map(|name| &**name);
                let file_type = FILE_TYPES.iter().find(|it| Some(it.0) == type_name);
                let definition = resource.desired.and_then(|desired| desired.definition);
                let instance = resource.current.map(|current| current.id);
                let name = resource.name.clone();
                (name, resource.id, file_type, definition, instance)
            });
            Vec::from_iter(resources)
        });
        let Some((last, ..)) = page.last() else {
            return Ok(staying);
        };
        after = Some(last.clone());
        let reader = replica.rows();
        let rows = reader.newest();
        for (_, id, file_type, definition, instance) in page {
            if !changes_path && file_type.is_none() {
                continue;
            }
            let properties = instance.map(|id| rows.properties(id)).transpose()?;
            let properties = properties.flatten().unwrap_or_default();
            let declared = definition
                .map(|digest| rows.definition(digest))
                .transpose()?;
            let body = declared.flatten().map(|row| row.body).unwrap_or_default();
            let has_path = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(&working);
            if (changes_path && (has_path(&properties) || has_path(&body)))
                || file_type.is_some_and(|(_, key)| is_outside(&properties, key, &working))
            {
                staying.push(id);
            }
        }
    }
}

/// Returns whether the argument `key` is an absolute path that is not below `working`.
fn is_outside(properties: &[u8], key: &str, working: &str) -> bool {
    let properties: Json = serde_json::from_slice(properties).unwrap_or_default();
    (properties[key].as_str())
        .is_some_and(|path| path.starts_with('/') && !path.starts_with(working))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_absolute_path_elsewhere_is_outside() {
        let outside = |path: &str| {
            let properties = serde_json::json!({ "filename": path }).to_string();
            is_outside(properties.as_bytes(), "filename", "/host/configurations/")
        };
        assert!(outside("/etc/motd"));
        assert!(!outside("./out/motd") && !outside("/host/configurations/c/n/s/apply/motd"));
    }
}

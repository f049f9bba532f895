//! The conditions under which a `.tf` stack was last planned.
//!
//! OpenTofu plans and applies in one process. Here, an action may run on another member, or much
//! later as a repair or a deletion by name, so each action checks that the conditions still hold.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use anneal_provider_core::{CallContext, Failure, Sandbox, Values};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::digest::digest;
use crate::file_access::FileAccess;
use crate::reserved::{self, PLAN_CONDITIONS};

/// What the actions of a stack need to know about its last plan. **This format is persisted.**
///
/// All string values are digests, because the strings of a hidden parameter get masked elsewhere.
/// Release 0.3.0 also wrote the fields `accounts` and `hides_sensitive_output`, which are ignored.
#[derive(Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct PlanConditions {
    /// The contents of the archives that other plans on the host can overwrite, by path.
    archives: BTreeMap<String, String>,
}

impl PlanConditions {
    /// Reads the conditions from a provider configuration. A template has none.
    pub(crate) fn of(config: &Json) -> Result<Self, Failure> {
        let decoded = config
            .get(PLAN_CONDITIONS)
            .map(Self::deserialize)
            .transpose();
        decoded.map(Option::unwrap_or_default).map_err(|error| {
            Failure::refused(format!("cannot decode the conditions of the plan: {error}"))
        })
    }

    /// Records the path and the hexadecimal SHA-256 digest of each shared archive.
    pub fn set_archives<'a>(&mut self, archives: impl Iterator<Item = (&'a str, &'a str)>) {
        let digests = archives.map(|(path, sum)| (path.to_owned(), digest([sum.as_bytes()])));
        self.archives = digests.collect();
    }

    /// Fails if `properties` name an archive that has been overwritten since the plan.
    pub(crate) fn check_archives(
        &self,
        ctx: &CallContext,
        properties: &Values,
    ) -> Result<(), Failure> {
        let directory = reserved::directory(&ctx.config, &ctx.host_dir);
        let directory = directory.as_deref().unwrap_or(Path::new("/"));
        for (path, planned) in &self.archives {
            if properties.values().any(|value| mentions(value, path)) {
                let files = FileAccess::new(Sandbox::current(), &ctx.host_dir, &[directory]);
                check_archive(&files, &directory.join(path), planned)?;
            }
        }
        Ok(())
    }
}

fn mentions(value: &Json, path: &str) -> bool {
    match value {
        Json::String(text) => text.contains(path),
        Json::Array(items) => items.iter().any(|item| mentions(item, path)),
        Json::Object(entries) => entries.values().any(|item| mentions(item, path)),
        _ => false,
    }
}

/// A deleted archive passes, because its reader cannot deploy the wrong contents.
fn check_archive(files: &FileAccess, path: &Path, planned: &str) -> Result<(), Failure> {
    let problem = match files.sha256(path) {
        Ok(found) if digest([found.as_bytes()]) == planned => return Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Ok(_) => "was overwritten".to_owned(),
        Err(error) => format!("has become unreadable ({error})"),
    };
    Err(Failure::refused(format!(
        "the archive {} {problem} since the plan. All plans on this host share that path, so move \
         `output_path` below `path.module`, and apply again",
        path.display()
    )))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_of_an_earlier_release_are_ignored() {
        let account =
            json!({"selectors": {"AWS_PROFILE": "a"}, "verified": "b", "is_complete": true});
        let stored = json!({"hides_sensitive_output": true, "accounts": {"aws": account}});
        let conditions = PlanConditions::of(&json!({ PLAN_CONDITIONS: stored })).unwrap();
        assert_eq!(conditions, PlanConditions::default());
    }

    #[test]
    fn overwritten_archive_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("code.zip");
        let files = FileAccess::new(Sandbox::default(), directory.path(), &[directory.path()]);
        std::fs::write(&path, "reviewed").unwrap();
        let planned = digest([files.sha256(&path).unwrap().as_bytes()]);
        assert!(check_archive(&files, &path, &planned).is_ok());
        std::fs::write(&path, "unmerged").unwrap();
        let failure = check_archive(&files, &path, &planned).unwrap_err();
        assert!(failure.message.contains("was overwritten"), "{failure}");
    }
}

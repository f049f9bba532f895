//! Records where a stack's working directory is (a host) and which files it should contain (an
//! upload id).
//!
//! Both values are saved in the stack's *head*, the stored JSON document that describes everything
//! except the resources.

use serde::Deserialize;
use serde_json::Value as Json;

/// Records where a revision's actions must run, and with which files. `host` is the placement of
/// the stack's resources: its home, or the machine with the directory if the revision is older than
/// the file store.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Pin {
    pub(crate) host: String,
    /// Identifies the set of uploaded files that must be installed before this revision's actions
    /// run.
    pub(crate) upload: String,
}

impl Pin {
    /// Reads the `host` and `upload` fields from the stack's `head` JSON. Returns `None` if they
    /// are missing, which means that the stack has no working directory.
    pub(crate) fn stored(head: &str) -> Option<Self> {
        serde_json::from_str(head).ok()
    }

    pub(crate) fn store(self, head: &mut String) {
        if let Ok(Json::Object(mut fields)) = serde_json::from_str(head) {
            fields.insert("host".to_owned(), self.host.into());
            fields.insert("upload".to_owned(), self.upload.into());
            *head = Json::Object(fields).to_string();
        }
    }
}

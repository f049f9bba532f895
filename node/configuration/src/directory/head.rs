//! Records which host has a stack's working directory, and which set of uploaded files belongs in
//! that directory. Both are saved in the stack's *head*: its declaration without the resources.

use serde::Deserialize;
use serde_json::Value as Json;

/// Records where a revision's actions must run, and with which files. `host` is the machine that
/// has the stack's working directory.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Pin {
    pub(crate) host: String,
    /// Identifies the set of uploaded files that must be installed before this revision's actions
    /// run.
    pub(crate) upload: String,
}

impl Pin {
    /// Parses the pin from `head`, the JSON of a stack's declaration without its resources. Returns
    /// `None` if the stack has no working directory.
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

//! Stores the host and the upload of the working directory in a stack's head, the part of its
//! declaration that is not a resource.

use serde::Deserialize;
use serde_json::Value as Json;

/// Ties a revision to its working directory: the host that stores the directory, and the upload
/// that the directory must contain.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Pin {
    pub(crate) host: String,
    /// The id of the upload that the revision's actions need.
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

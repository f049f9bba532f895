//! Decides where the root module lies in a stack's working directory.
//!
//! The root module has the same path as in its repository, such as `apply/envs/prod/iam`, because
//! configurations derive names from `abspath(path.root)`. The stack's head records that path.
//!
//! A stack without that record was created with only the directories that its upload needed, such
//! as `apply/iam`. Its objects may contain that path, so the stack keeps the short path until an
//! upload needs more directories.

use std::path::{Path, PathBuf};

use anneal_proto::v1;
use serde_json::Value as Json;

/// The field of a stack's head that holds the path of the root module.
const FIELD: &str = "root_module";

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Layout {
    /// The directory that receives the uploaded files, relative to the top of the copy.
    pub(super) prefix: PathBuf,
    /// The directory of the root module, relative to the top of the copy.
    pub(super) root: PathBuf,
    is_short: bool,
}

impl Layout {
    /// `root` is the root module's path in the upload. `head` is `None` for a new stack.
    pub(super) fn new(
        root: Option<&str>,
        inventory: Option<&v1::Inventory>,
        head: Option<&str>,
    ) -> Self {
        let root = Path::new(root.unwrap_or_default());
        let recorded = head.and_then(|head| {
            let head: Json = serde_json::from_str(head).ok()?;
            Some(PathBuf::from(head.get(FIELD)?.as_str()?))
        });
        let parents = inventory.map(|inventory| Path::new(&inventory.parents));
        let prefix = match (parents, &recorded) {
            (Some(parents), None) if head.is_some() && parents != Path::new("") => None,
            (Some(parents), _) => Some(parents),
            // Only a submission with an inventory names the parents.
            (None, Some(recorded)) if recorded.ends_with(root) => {
                recorded.ancestors().nth(root.iter().count())
            }
            (None, _) => None,
        };
        let is_short = prefix.is_none();
        let prefix = prefix.map(Path::to_owned).unwrap_or_default();
        Self {
            root: prefix.iter().chain(root).collect(),
            prefix,
            is_short,
        }
    }

    pub(super) fn store(&self, head: &mut String) {
        if !self.is_short
            && let Ok(Json::Object(mut fields)) = serde_json::from_str(head)
        {
            fields.insert(FIELD.to_owned(), self.root.display().to_string().into());
            *head = Json::Object(fields).to_string();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the root module's path, and the head that an apply stores.
    fn apply(parents: Option<&str>, root: &str, head: Option<&str>) -> (String, String) {
        let inventory = parents.map(|parents| v1::Inventory {
            parents: parents.to_owned(),
            ..Default::default()
        });
        let layout = Layout::new(Some(root), inventory.as_ref(), head);
        let mut head = "{}".to_owned();
        layout.store(&mut head);
        (layout.root.display().to_string(), head)
    }

    #[test]
    fn new_stack_has_its_real_path_with_any_client() {
        let first = apply(Some("envs/prod"), "iam", None);
        assert_eq!(first.0, "envs/prod/iam");
        assert_eq!(apply(Some("envs/prod"), "iam", Some(&first.1)), first);
        assert_eq!(apply(None, "iam", Some(&first.1)), first);
    }

    #[test]
    fn older_stack_keeps_its_path_until_the_upload_outgrows_it() {
        let old = apply(None, "iam", None);
        assert_eq!(old, ("iam".to_owned(), "{}".to_owned()));
        assert_eq!(apply(Some("envs/prod"), "iam", Some(&old.1)), old);
        let moved = apply(Some(""), "envs/prod/iam", Some(&old.1));
        assert_eq!(apply(Some("envs/prod"), "iam", Some(&moved.1)), moved);
    }
}

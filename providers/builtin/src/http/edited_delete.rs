//! Decides whether an edited `delete` request applies to an object that gets no more updates.

use anneal_provider_core::provider::{DeleteEditor, EditedDelete};
use anneal_provider_core::read_values::to_private;
use anneal_provider_core::request::Values;

use super::HttpProvider;
use super::spec::{HttpSpec, RequestSpec};

impl DeleteEditor for HttpProvider {
    fn edit(&self, private: &[u8], is_tainted: bool, declared: &Values) -> Option<EditedDelete> {
        let mut applied = HttpSpec::from_stored(private)?;
        let declared = HttpSpec::parse(declared).ok()?;
        let is_edited = declared.delete.is_some() && declared.delete != applied.delete;
        if !is_edited || (is_tainted && applied.delete.is_none()) {
            return None;
        }
        let is_same_object = applied.names_same_object(&declared);
        if is_same_object {
            applied.delete = declared.delete;
        }
        Some(EditedDelete::new(
            to_private(&applied),
            Some(is_same_object),
        ))
    }
}

impl HttpSpec {
    /// Returns whether the `delete` request of `declared` addresses the object of this spec.
    fn names_same_object(&self, declared: &Self) -> bool {
        let has_same_service = (&self.url, &self.headers, &self.create, &self.id)
            == (
                &declared.url,
                &declared.headers,
                &declared.create,
                &declared.id,
            );
        // A path without `{id}` contains the object's name, which any other edit may have changed.
        let has_same_name = (&self.body, &self.read, &self.update, &self.find)
            == (
                &declared.body,
                &declared.read,
                &declared.update,
                &declared.find,
            );
        has_same_service
            && (has_same_name || declared.delete.as_ref().is_some_and(RequestSpec::needs_id))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn properties(edits: &Value) -> Values {
        let base = json!({
            "url": "http://127.0.0.1",
            "create": { "path": "/things" },
            "delete": { "path": "/typo/{id}" },
        });
        let mut properties = base.as_object().unwrap().clone();
        properties.extend(edits.as_object().unwrap().clone());
        properties
    }

    #[test]
    fn edit_applies_only_if_the_declaration_names_the_same_object() {
        let applied = to_private(&HttpSpec::parse(&properties(&json!({}))).unwrap());
        let path = |edits| {
            let edited = HttpProvider::default().edit(&applied, false, &properties(&edits))?;
            Some(HttpSpec::from_stored(&edited.private)?.delete?.path)
        };
        let delete = json!({ "path": "/things/{id}" });
        assert_eq!(path(json!({})), None);
        let named = json!({ "path": "/things/a" });
        let body = json!({ "name": "a" });
        let by_id = path(json!({ "delete": delete, "body": body }));
        assert_eq!(by_id.unwrap(), "/things/{id}");
        assert_eq!(path(json!({ "delete": named })).unwrap(), "/things/a");
        for edits in [
            json!({ "delete": delete, "url": "http://127.0.0.2" }),
            json!({ "delete": delete, "headers": { "tenant": "other" } }),
            json!({ "delete": named, "body": body }),
            json!({ "delete": named, "read": named }),
        ] {
            assert_eq!(path(edits).unwrap(), "/typo/{id}");
        }
    }
}
